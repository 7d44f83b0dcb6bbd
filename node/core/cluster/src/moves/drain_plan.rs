//! The preview of a drain: the scheduler and the planner of moves run on a copy of the state, which is then dropped.

use super::drain::bound_members;
use super::{all, evacuate, includes_replica};
use crate::data::{Member, Site};
use crate::draft::Draft;
use crate::memory::Memory;
use crate::orchestrator::{replica_tasks, restart};
use crate::scheduler;
use crate::task::{self, is_assigned, is_wanted, occupies};
use crate::volumes::{Affinity, pins};
use shoal_api_types::swarm::{DrainOutcome, DrainPlan, DrainedReplica};
use shoal_raft_objects::{Availability, IdSource, Node, NodeId, Now, ReplicaMove, Task, TaskState};
use shoal_raft_store::State;
use std::sync::Arc;

/// A round places a bounded number of tasks, and no task before the owner of its network.
const ROUNDS_MAX: usize = 16;

/// `move_volumes` and `force` are those of `shoal node drain`.
pub fn plan_drain(
    state: &State,
    node: &Node,
    move_volumes: bool,
    force: bool,
    now: Now,
    ids: &mut dyn IdSource,
) -> DrainPlan {
    let evacuation = move_volumes.then(|| evacuate(state, &mut all(state).to_vec(), node, force, ids));
    let (moves, refusal) = match evacuation.transpose() {
        Ok(moves) => (moves, String::new()),
        Err(why) => (None, why),
    };
    let mut members = Site::of(state, node).members;
    members.retain(|member| member.is_here || !member.data.is_empty());

    let mut draft = Draft::new(state, now);
    let mut drained = node.clone();
    drained.spec.availability = Availability::Drain;
    draft.update_node(drained);
    let mut replicas = Vec::new();
    for task in state.tasks_of_node(&node.id).filter(|task| occupies(task)) {
        let mut ended = Task::clone(task);
        (ended.desired, ended.status.state) = (task.desired.max(TaskState::Shutdown), TaskState::Shutdown);
        draft.update_task(ended);
        if task.slot == 0 && is_wanted(task) && !task.service_id.is_empty() {
            replicas.push(DrainedReplica {
                name: format!("{}.{}", task.service.name, node.display_name()),
                service_id: task.service_id.to_string(),
                outcome: DrainOutcome::Stops,
                reason: "it is a global service".into(),
                ..Default::default()
            });
        }
    }
    let mut successors = Vec::new();
    for member in &members {
        let target = target_of(member, moves.as_deref());
        successors.push(member.is_here.then(|| {
            let mut next = task::new(
                &member.service,
                member.next.slot,
                target.cloned().unwrap_or_default(),
                now.wall,
                ids,
            );
            if moves.is_some() && pins::port_pin(&member.service.spec).is_some() {
                pins::replace(Arc::make_mut(&mut next.spec), &node.id, None);
            }
            next.node_networks.clone_from(&member.next.node_networks);
            next.status.state = target.map_or(TaskState::Pending, |_| TaskState::Assigned);
            // A drain that has begun has a successor already, whose constraints the scheduler would apply to both.
            let waiting = replica_tasks(state, &next).filter(|task| is_wanted(task) && !is_assigned(task));
            waiting.for_each(|task| draft.delete_task(task));
            let id = next.id.clone();
            draft.create_task(next);
            id
        }));
    }
    let after = schedule(draft.state().clone(), now);
    let bound = bound_members(&after, node, |_| true);
    for (member, successor) in members.iter().zip(successors) {
        let successor = successor.and_then(|id| after.task(&id).cloned());
        let mut volumes: Vec<String> = member
            .data
            .iter()
            .map(|name| name.on(node).into_owned())
            .collect();
        let path = member.host_path(state, node);
        volumes.extend(path.clone().filter(|path| !volumes.contains(path)));
        let target = target_of(member, moves.as_deref());
        // One request begins a limited number of moves, so some have no target yet.
        let is_moved =
            moves.is_some() && !member.data.is_empty() && member.options().affinity != Affinity::None;
        let is_last_attempt = member.is_job()
            && member
                .wanted
                .as_deref()
                .is_some_and(|task| !restart::allowed(task));
        let (outcome, reason) = match &successor {
            _ if is_moved || target.is_some() => match path.filter(|_| force) {
                Some(path) => (
                    DrainOutcome::MovesWithoutData,
                    format!("its volumes move, but {path} stays"),
                ),
                None => (DrainOutcome::MovesWithData, String::new()),
            },
            Some(task) if !is_assigned(task) => (DrainOutcome::Waits, task::waits_for(&after, task)),
            Some(_) if is_last_attempt => (
                DrainOutcome::Stops,
                "the job's run is interrupted, and is not repeated".into(),
            ),
            None if bound.contains(&member.name()) => (
                DrainOutcome::Waits,
                "its next task needs the data on this node".into(),
            ),
            _ if !volumes.is_empty() => (
                DrainOutcome::MovesWithoutData,
                "its data stays on this node".into(),
            ),
            _ if has_anonymous_volume(member) => (
                DrainOutcome::MovesWithoutData,
                "it gets a new anonymous volume".into(),
            ),
            _ => (DrainOutcome::Moves, String::new()),
        };
        let placed = successor
            .as_ref()
            .filter(|task| is_assigned(task) && !is_moved && !is_last_attempt);
        let target = target
            .or(placed.map(|task| &task.node_id))
            .and_then(|id| state.node(id));
        let is_running_here =
            |task: &Task| task.node_id == node.id && task.status.state == TaskState::Running;
        let runs = node.is_in_service() && member.wanted.as_deref().is_some_and(is_running_here);
        replicas.push(DrainedReplica {
            name: member.name(),
            service_id: member.service.id.to_string(),
            outcome,
            goes_down: outcome == DrainOutcome::Waits && runs,
            target: target
                .map(|node| node.display_name().to_owned())
                .unwrap_or_default(),
            reason,
            volumes,
        });
    }
    replicas.sort_by(|a, b| (a.outcome, &a.name).cmp(&(b.outcome, &b.name)));
    DrainPlan { replicas, refusal }
}

fn target_of<'a>(member: &Member, moves: Option<&'a [ReplicaMove]>) -> Option<&'a NodeId> {
    let own = moves?
        .iter()
        .find(|moving| includes_replica(moving, &member.service.id, member.next.slot));
    own.map(|moving| &moving.target)
}

/// The node reports only that the container writes to some volume, which may be one that the spec names.
fn has_anonymous_volume(member: &Member) -> bool {
    let container = member
        .wanted
        .as_ref()
        .and_then(|task| task.status.container.as_ref());
    container.is_some_and(|status| status.writes_volume)
        && member
            .next
            .spec
            .mounts()
            .all(|mount| mount.source.is_empty() || mount.read_only)
}

fn schedule(mut state: State, now: Now) -> State {
    let services = state
        .services()
        .iter()
        .map(|service| service.id.clone())
        .collect();
    for _ in 0..ROUNDS_MAX {
        let mut memory = Memory::new(now.clock);
        memory.scan(&state);
        state
            .nodes()
            .iter()
            .for_each(|node| memory.fleet.forget(&node.id));
        let mut draft = Draft::new(&state, now);
        scheduler::place(&mut draft, &mut memory, &services);
        if draft.changes() == 0 {
            break;
        }
        let next = draft.state().clone();
        drop(draft);
        state = next;
    }
    state
}
