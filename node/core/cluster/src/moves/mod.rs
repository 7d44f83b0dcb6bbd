//! A replica's move to another node with its volumes.
//!
//! ```text
//!     the replica runs on the source    │     it runs nowhere              │  it runs on the target
//! ┌▶ Preparing → Fetching → Copying ────┼▶ Stopping → Syncing → Activating ┼▶ Starting → Cleaning → Done
//! │      └──────────┴──────────┤        │     └──────────┼──────────┘      │      └──────────┴─▶ Failed (both copies stay)
//! │        Failed ← Discarding ◀────────┼─────────── Resuming              │
//! └─────────────────────────────────────┼────────────────┘ another attempt │
//! ```
//!
//! Only the leader's step changes a phase, and it acts on tasks only for a phase that is stored. Steps run one after the other,
//! so no decision about a task outlives the phase that it was made for. Users [`request`] and [`cancel`]; the manager does
//! each phase's work on the nodes while [`has_work`], and stores its outcome with [`report`].
//!
//! The task on the target, the standby, is created early so that it holds its resources, image and container. The orchestrator
//! does not see it, and so cannot start it, before `Starting`. From there only a user who has removed the target can go back.
//! As a second guard the nodes lock the volumes: the source's from `Syncing` on, the target's until `Activating`.

mod machine;
mod plan;
mod replica;
mod status;

pub(crate) use machine::advance;
pub use plan::{cancel, evacuate, request};
pub use status::{status, statuses};

use crate::task::is_wanted;
use shoal_raft_objects::{
    Cluster, Event, MoveOutcome, MovePhase, NodeId, Object, ReplicaMove, ServiceId, Task, Write,
};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// In nanoseconds: between the first health probes of a moved replica, and Docker's default between all probes.
const FIRST_PROBES_INTERVAL: i64 = 250_000_000;
const DEFAULT_PROBE_INTERVAL: i64 = 30_000_000_000;

/// Oldest first.
pub fn all(state: &State) -> &[ReplicaMove] {
    state.cluster().map_or(&[], |cluster| &cluster.moves)
}

/// The write that replaces the moves. It is refused if they have changed since `state`.
pub fn store(state: &State, moves: Vec<ReplicaMove>) -> Option<Write> {
    let cluster = state.cluster().filter(|cluster| cluster.moves != moves)?;
    Some(Write::Update {
        touched: cluster.meta.touched,
        object: Cluster {
            moves,
            ..Cluster::clone(cluster)
        }
        .into(),
    })
}

/// Whether the event comes from [`store`], which changes nothing that nodes are sent.
pub fn is_progress(event: &Event) -> bool {
    matches!((event.old(), event.object()), (Some(Object::Cluster(old)), Object::Cluster(new)) if old.moves != new.moves)
}

/// Whether the phase waits for work on the nodes.
pub fn has_work(state: &State, moving: &ReplicaMove) -> bool {
    use MovePhase::*;
    moving.outcome.is_none()
        && match moving.phase {
            Preparing | Copying | Syncing | Activating | Cleaning | Resuming => true,
            // A container that is still being created would create the volume again.
            Discarding => replica::Replica::of(state, moving).standbys.is_empty(),
            Fetching | Stopping | Starting | Done | Failed => false,
        }
}

/// Stores the outcome of the work for `worked`, and its byte counts. None if the move has left that phase.
pub fn report(state: &State, worked: &ReplicaMove, outcome: MoveOutcome) -> Option<Write> {
    let mut moves = all(state).to_vec();
    let stored = moves
        .iter_mut()
        .find(|m| m.id == worked.id && m.epoch == worked.epoch && m.outcome.is_none())?;
    stored.outcome = Some(outcome);
    (stored.copied_bytes, stored.total_bytes) = (worked.copied_bytes, worked.total_bytes);
    store(state, moves)
}

/// The container that the replica has on the source.
pub fn source_container(state: &State, moving: &ReplicaMove) -> Option<String> {
    let mut tasks = state.tasks_of_slot(&moving.service, moving.slot);
    let task = tasks.find(|task| is_wanted(task) && task.node_id == moving.source)?;
    Some(task.status.container.as_ref()?.container_id.clone())
}

/// The node that the replica is tied to while it moves. Afterwards its history shows the node again.
fn home(moving: &ReplicaMove) -> Option<&NodeId> {
    use MovePhase::*;
    match moving.phase {
        Preparing | Fetching | Copying | Stopping | Syncing | Activating | Resuming => Some(&moving.source),
        Starting => Some(&moving.target),
        Cleaning | Done | Discarding | Failed => None,
    }
}

fn current<'a>(moves: &'a [ReplicaMove], service: &ServiceId, slot: u64) -> Option<&'a ReplicaMove> {
    moves
        .iter()
        .rfind(|m| m.service == *service && m.slot == slot && home(m).is_some())
}

/// The only node with the current data of the task's replica, if that is moving.
pub(crate) fn pinned_node<'a>(state: &'a State, task: &Task) -> Option<&'a NodeId> {
    current(all(state), &task.service_id, task.slot)
        .filter(|m| !m.volumes.is_empty())
        .and_then(home)
}

/// The part of a service that the orchestrator must leave alone.
#[derive(Default)]
pub(crate) struct Reserved {
    /// Slots in which nothing may start.
    pub slots: BTreeSet<u64>,
    /// Moves whose standby may not start.
    moves: Vec<String>,
}

impl Reserved {
    pub fn of(state: &State, service: &ServiceId) -> Self {
        use MovePhase::*;
        let mut reserved = Self::default();
        for moving in all(state).iter().filter(|m| m.service == *service) {
            if matches!(moving.phase, Stopping | Syncing | Activating | Resuming) {
                reserved.slots.insert(moving.slot);
            }
            if !matches!(moving.phase, Starting | Cleaning | Done | Failed) {
                reserved.moves.push(moving.id.clone());
            }
        }
        reserved
    }

    pub fn others(&self, mut tasks: Vec<Arc<Task>>) -> Vec<Arc<Task>> {
        tasks.retain(|task| !self.slots.contains(&task.slot) && !self.moves.contains(&task.move_id));
        tasks
    }
}

/// The node's copy of a task. A moved replica is down until its first successful probe, so that must not take a whole interval.
pub(crate) fn with_early_probes(mut task: Arc<Task>) -> Arc<Task> {
    if !task.move_id.is_empty()
        && let Some(container) = &mut Arc::make_mut(&mut Arc::make_mut(&mut task).spec).container_spec
        && let Some(check) = container
            .healthcheck
            .as_mut()
            .filter(|check| check.test.len() > 1)
    {
        let interval = if check.interval > 0 {
            check.interval
        } else {
            DEFAULT_PROBE_INTERVAL
        };
        check.start_period = check.start_period.max(interval);
        check.start_interval = FIRST_PROBES_INTERVAL;
    }
    task
}
