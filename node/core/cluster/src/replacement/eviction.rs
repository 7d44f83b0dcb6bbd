//! Replaces the serving tasks of a node that is drained, no longer meets their constraints, or has a faulty disk or data path.

use super::pair::{can_stage, is_serving};
use super::{confirm, lost, overlap, request, shut_down, version};
use crate::draft::Draft;
use crate::orchestrator::{Scene, Slot, replica_tasks, update};
use crate::scheduler::filter::disk;
use crate::scheduler::fit;
use crate::step::earliest;
use crate::task::{self, ended_by_itself, is_assigned, is_on_lost_node, is_over, is_wanted};
use crate::{broken_paths, enforcer};
use shoal_node_core_host::task::restart_rules;
use shoal_raft_objects::{Availability, NodeId, Service, StopReason, Task, TaskState, Time};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::time::Duration;

/// A drain stops a task after this long if no node takes its successor.
const UNPLACED_TIMEOUT: Duration = Duration::from_secs(10);
/// A drain stops every task after this long.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5 * 60);

/// Since when this leader knows that a node is drained.
#[derive(Clone, Default, Debug)]
pub(crate) struct Drains(BTreeMap<NodeId, Time>);

impl Drains {
    pub fn observe(&mut self, state: &State, id: &NodeId, now: Time) {
        if state
            .node(id)
            .is_some_and(|node| node.spec.availability == Availability::Drain)
        {
            self.0.entry(id.clone()).or_insert(now);
        } else {
            self.0.remove(id);
        }
    }
}

/// The reason why `old` has to leave its node, if it keeps serving until a successor is prepared.
pub(crate) fn awaits_successor(state: &State, service: &Service, old: &Task) -> Option<StopReason> {
    enforcer::must_leave(state, service, old).filter(|reason| {
        matches!(
            reason,
            StopReason::NodeDrained | StopReason::Constraints | StopReason::NodeCondition
        ) && can_await_successor(state, old)
    })
}

fn can_await_successor(state: &State, old: &Task) -> bool {
    is_serving(old)
        && old.slot != 0
        && old.job_iteration.is_none()
        && !is_on_lost_node(state, old)
        && !enforcer::is_off_its_data(state, old)
        && can_stage(state, old, old)
}

/// Whether a serving task leaves its hung or full disk, because its service serves from no other. It may be unharmed, so it only
/// leaves for a successor that serves.
pub(crate) fn leaves_faulty_disk(state: &State, old: &Task) -> bool {
    let is_faulty = |task: &Task| {
        state
            .node(&task.node_id)
            .is_some_and(|node| disk::fault(node).is_some())
    };
    let serves_elsewhere = |task: &Task| {
        is_serving(task)
            && !is_faulty(task)
            && state.node(&task.node_id).is_some_and(|node| node.is_in_service())
    };
    // A replacement that has begun is completed, although its successor or another replica's now serves.
    let is_successor =
        |new: &Task| new.id != old.id && is_wanted(new) && new.spec_version == old.spec_version;
    let is_needed = || {
        !state
            .tasks_of_service(&old.service_id)
            .any(|task| serves_elsewhere(task))
            && enforcer::should_avoid_disk(state, old)
    };
    is_faulty(old)
        && overlap::may_run_beside(state, old)
        && can_await_successor(state, old)
        && (replica_tasks(state, old).any(|new| is_successor(new)) || is_needed())
}

/// Whether a task leaves for a node without a broken path, because one cuts it off. A task that serves waits for its successor.
pub(crate) fn leaves_broken_path(state: &State, old: &Task) -> bool {
    // It may be waiting for a service that it cannot reach.
    let is_starting = old.status.state == TaskState::Starting && is_wanted(old) && old.move_id.is_empty();
    // A replacement that has begun is completed, although its successor may end the reason for it.
    let is_successor = |new: &Task| {
        is_wanted(new)
            && is_assigned(new)
            && new.move_id.is_empty()
            && new.spec_version == old.spec_version
            && !broken_paths::has_any(state, &new.node_id)
    };
    let is_needed = || {
        broken_paths::cuts_off(state, old)
            && fit::elsewhere_among(state, old, |node| broken_paths::is_refuge(state, node))
    };
    broken_paths::has_any(state, &old.node_id)
        && (is_starting || can_await_successor(state, old))
        && overlap::may_run_beside(state, old)
        && ((!is_starting && replica_tasks(state, old).any(|new| is_successor(new))) || is_needed())
}

pub(crate) enum Departure {
    AwaitsSuccessor(StopReason),
    /// Its replica waits for its lost node.
    AwaitsNode,
    Done,
}

/// Gives up a task that has ended, is lost or must leave its node, unless its replica still relies on it.
pub(crate) fn depart(draft: &mut Draft<'_>, service: &Service, old: &Task) -> Departure {
    if let Some(reason) = awaits_successor(draft.state(), service, old) {
        return Departure::AwaitsSuccessor(reason);
    }
    if let Some(reason) = enforcer::must_leave(draft.state(), service, old) {
        shut_down(draft, old, TaskState::Shutdown, reason);
    } else if !lost::is_out_of_reach(draft.state(), service, old) {
        draft.desire(old, TaskState::Shutdown, None);
    } else if !lost::set_aside(draft, service, old) {
        return Departure::AwaitsNode;
    }
    Departure::Done
}

/// Requests and confirms the successor of `old`. Returns when to look again.
pub(crate) fn evict(
    scene: &mut Scene<'_, '_>,
    service: &Service,
    slot: &Slot,
    old: &Task,
    reason: StopReason,
) -> Option<Time> {
    let state = scene.draft.state();
    let others = slot.wanted().filter(|task| task.id != old.id);
    let mut others = others.filter_map(|task| state.task(&task.id));
    let Some(new) = others.find(|task| is_wanted(task)).cloned() else {
        // A successor that has ended in this step is followed in the next.
        if slot.wanted().count() == 1 {
            let new = successor(scene, service, slot, old);
            request(scene.draft, slot, new, reason);
        }
        return None;
    };
    let timeout = match is_assigned(&new) || new.status.err.is_empty() {
        true => DRAIN_TIMEOUT,
        false => UNPLACED_TIMEOUT,
    };
    let deadline = scene.drains.0.get(&old.node_id).map(|since| since.after(timeout));
    let has_taken_over = is_serving(&new) && !is_on_lost_node(state, &new);
    let due = earliest(
        deadline,
        has_taken_over.then(|| proven_at(state, service)).flatten(),
    );
    if due.is_some_and(|at| at <= scene.now()) {
        confirm(scene.draft, slot, &new.id, reason);
        return None;
    }
    due
}

/// From when a task that may stay on its node shows that the service works there. A successor has to serve for the monitor time.
pub(super) fn proven_at(state: &State, service: &Service) -> Option<Time> {
    let staying = state.tasks_of_service(&service.id).filter(|task| {
        is_serving(task)
            && !is_on_lost_node(state, task)
            && enforcer::must_leave(state, service, task).is_none()
    });
    let proof = |task: &Task| match task.restarts == 0 && replica_tasks(state, task).count() == 1 {
        true => task.meta.entered,
        false => task.meta.entered.after(update::monitor(service)),
    };
    staying.map(|task| proof(task)).min()
}

fn successor(scene: &mut Scene<'_, '_>, service: &Service, slot: &Slot, old: &Task) -> Task {
    let own = version::after(scene.draft.state(), service, old);
    let mut new = task::new(
        own.as_ref().unwrap_or(service),
        old.slot,
        NodeId::default(),
        scene.wall(),
        scene.ids,
    );
    new.by_update = own.is_none() && update::watches_successor(scene, service, old);
    (new.restarts, new.restarts_since) = (old.restarts, old.restarts_since);
    if slot.newest().is_some_and(|last| ended_by_itself(last)) {
        new.start_after = Some(scene.now().after(restart_rules::DELAY));
    }
    new
}

/// How many evicted tasks may stop now: all if a replica is [proven](proven_at) elsewhere, and otherwise as many as in an update.
pub(super) fn free_lanes(state: &State, service: &Service, now: Time) -> usize {
    if proven_at(state, service).is_some_and(|at| at <= now) {
        return usize::MAX;
    }
    let has_no_node = |task: &Task| !is_assigned(task) && !is_over(task) && !task.status.err.is_empty();
    let unproven = state.tasks_of_service(&service.id).filter(|task| {
        is_wanted(task)
            && !is_on_lost_node(state, task)
            && !has_no_node(task)
            && super::outgoing(state, task).is_none()
            && enforcer::must_leave(state, service, task).is_none()
    });
    update::UpdatePolicy::of(service)
        .lanes
        .saturating_sub(unproven.count())
}
