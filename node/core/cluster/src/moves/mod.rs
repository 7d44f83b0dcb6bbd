//! The move of a replica, or of a whole group, to another node with its volumes.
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
//! does not see it, and so cannot start it, before `Starting`. From there only a user can go back, if the target is lost.
//! As a second guard the nodes lock the volumes: the source's from `Syncing` on, the target's until `Activating`. They also note
//! the end of that phase. An undo that finds the note fails, and the move continues with `Starting`.
//!
//! A group has one move, with the volumes of all members. One replica leads it as above, and the others are its `companions`.
//! If no member can have a standby, none leads, and the phases only pass the volumes on.

mod cargo;
mod companions;
mod drain;
mod drain_plan;
mod folders;
mod handover;
mod machine;
mod outage;
mod plan;
mod replica;
mod status;
mod target;

pub(crate) use companions::{evicts, hold};
pub use drain::{bound_replicas, containers_with_volumes, evacuate};
pub use drain_plan::plan_drain;
pub use folders::enclosing;
pub(crate) use machine::advance;
pub(crate) use outage::{advice, gives_up_target, is_given_up};
pub use outage::{kept_original, remedy, way_out};
pub use plan::{cancel, cancel_volume, request, request_volume, source_of, survey_query};
pub use status::{status, statuses};
pub(crate) use target::{check_external, check_fit};

use crate::task::is_wanted;
use crate::volumes::records;
use shoal_raft_objects::{
    Cluster, CopyState, Event, FeatureLevel, MoveOutcome, MovePhase, MovedVolume, NodeId, Object,
    ReplicaMove, ServiceId, Task, Write,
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

/// The level that all managers need to store these moves.
pub fn required_level(moves: &[ReplicaMove]) -> FeatureLevel {
    let is_single = |m: &ReplicaMove| m.slot != 0 && m.companions.is_empty() && m.uncopied.is_empty();
    match moves.iter().all(is_single) {
        _ if moves.iter().flat_map(|m| &m.volumes).any(folders::is_path) => FeatureLevel::V8,
        true => FeatureLevel::V3,
        false => FeatureLevel::V5,
    }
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
            // The downtime is set once the new tasks have been watched.
            Starting => moving.downtime > 0,
            Fetching | Stopping | Done | Failed => false,
        }
}

/// Whether an undo has to ask the nodes first, since the managers may have forgotten that the target was used. It need not if a
/// user has given the target up, or if a promotion has replaced the original.
pub fn is_undo_in_doubt(state: &State, moving: &ReplicaMove) -> bool {
    let is_replaced = |volume: &MovedVolume| {
        let original = records::get(state, &volume.source, &moving.source);
        original.is_some_and(|copy| !matches!(copy.state, CopyState::Current | CopyState::Found))
    };
    matches!(moving.phase, MovePhase::Resuming | MovePhase::Discarding)
        && !gives_up_target(state, moving)
        && !moving.volumes.iter().any(is_replaced)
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

/// The containers that the move's members have on the source.
pub fn source_containers(state: &State, moving: &ReplicaMove) -> Vec<String> {
    let replica = replica::Replica::of(state, moving);
    let tasks = replica.others.iter().chain(companions::tasks(state, moving));
    let tasks =
        tasks.filter(|task| is_wanted(task) && task.job_iteration.is_none() && task.node_id == moving.source);
    let containers = tasks.filter_map(|task| task.status.container.as_ref());
    containers.map(|status| status.container_id.clone()).collect()
}

/// The id of the standby record whose new copy the move's original can seed.
pub fn seeded_standby(state: &State, moving: &ReplicaMove) -> Option<String> {
    let record = crate::standby::of_volume(state, &moving.volumes.first()?.target, &moving.target)?;
    (record.copy.as_ref()?.node == moving.source).then(|| record.id.to_string())
}

/// Whether the replica leads the move or accompanies it.
fn includes_replica(moving: &ReplicaMove, service: &ServiceId, slot: u64) -> bool {
    let mut companions = moving.companions.iter();
    (&moving.service, moving.slot) == (service, slot)
        || companions.any(|companion| (&companion.service, companion.slot) == (service, slot))
}

/// The latest move in progress that has a volume or path of this name on either node.
pub(crate) fn of_volume<'a>(state: &'a State, name: &str) -> Option<&'a ReplicaMove> {
    all(state).iter().rfind(|moving| {
        let mut volumes = moving.volumes.iter().chain(&moving.uncopied);
        !moving.phase.is_over() && volumes.any(|volume| volume.source == name || volume.target == name)
    })
}

pub(crate) fn is_moving(state: &State, service: &ServiceId) -> bool {
    all(state)
        .iter()
        .any(|moving| home(moving).is_some() && includes_service(moving, service))
}

/// The moves that keep a replica of the service from running anywhere.
pub fn stopping<'a>(state: &'a State, service: &'a ServiceId) -> impl Iterator<Item = &'a ReplicaMove> {
    all(state)
        .iter()
        .filter(move |moving| runs_nowhere(moving) && includes_service(moving, service))
}

fn runs_nowhere(moving: &ReplicaMove) -> bool {
    use MovePhase::*;
    matches!(moving.phase, Stopping | Syncing | Activating | Resuming)
}

fn includes_service(moving: &ReplicaMove, service: &ServiceId) -> bool {
    moving.service == *service
        || moving
            .companions
            .iter()
            .any(|companion| companion.service == *service)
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

/// The only node with the current data of the task's replica, if that leads a move. A later move as a companion ends the tie.
pub(crate) fn pinned_node<'a>(state: &'a State, task: &Task) -> Option<&'a NodeId> {
    let mut own = all(state)
        .iter()
        .filter(|m| includes_replica(m, &task.service_id, task.slot));
    own.rfind(|m| home(m).is_some())
        .filter(|m| (&m.service, m.slot) == (&task.service_id, task.slot))
        .filter(|m| !m.volumes.is_empty() || !m.uncopied.is_empty())
        .and_then(home)
}

/// The part of a service that the orchestrator must leave alone.
#[derive(Default)]
pub(crate) struct Reserved {
    /// Slots in which nothing may start.
    pub slots: BTreeSet<u64>,
    /// Moves whose standby may not start.
    pub moves: Vec<String>,
}

impl Reserved {
    pub fn of(state: &State, service: &ServiceId) -> Self {
        use MovePhase::*;
        let mut reserved = Self::default();
        for moving in all(state).iter().filter(|m| m.service == *service) {
            if runs_nowhere(moving) {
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
