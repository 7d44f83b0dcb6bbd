//! What ended is started again, as the restart policy says.

use super::slot::Slot;
use super::{Scene, update};
use crate::node_loss::Policy;
use crate::replacement::{self, Departure, lost, order, version};
use crate::step::earliest;
use crate::task::{self, is_over};
use crate::{constraint, enforcer};
use shoal_node_core_host::task::restart_rules::RestartRules;
use shoal_node_core_host::task::shared_network;
use shoal_node_core_schedule::cron;
use shoal_raft_objects::{Service, StopReason, Task, TaskState, Time};
use std::sync::Arc;
use std::time::Duration;

/// Replaces the restart delay after a fault of the node. Such attempts are unlimited, so they must not follow at once.
const NODE_FAULT_DELAY: Duration = Duration::from_secs(1);
/// The end of a task of a removed service wakes no other service, so its successor polls for it.
const RIVAL_POLL: Duration = Duration::from_secs(1);

/// Whether the policy lets this task be followed by another. Depends on the task alone, so the answer for a task that
/// has ended never changes.
pub(crate) fn allowed(task: &Task) -> bool {
    // The program never ran, or a service's task was lost with its node or with the owner of its network.
    let is_lost =
        (task.lease.is_some() || shared_network::owner(&task.spec).is_some()) && task.job_iteration.is_none();
    if task.status.node_fault && (task.status.state == TaskState::Rejected || is_lost) {
        return true;
    }
    // Docker's default would retry a scheduled run for ever, and so skip all later ones.
    if task.job_iteration.is_some()
        && task.spec.restart_policy.is_none()
        && task.service.labels.contains_key(cron::LABEL)
    {
        return false;
    }
    // A job that has completed is done, whatever the policy is.
    if task.job_iteration.is_some() && task.status.state == TaskState::Complete {
        return false;
    }
    let rules = RestartRules::of(&task.spec);
    rules.restarts(task.status.state)
        && (task.status.node_fault
            || rules.has_attempt(task.restarts)
            || window_is_over(task, task.meta.entered))
}

/// Replaces every task of the slot that has ended, and every one that may not stay where it is. Returns a drain's deadline.
pub(crate) fn replace_ended(scene: &mut Scene<'_, '_>, service: &Service, slot: &Slot) -> Option<Time> {
    if scene.draft.is_full() {
        return None;
    }
    let mut evicted = None;
    for old in slot.wanted() {
        let lost = lost::is_out_of_reach(scene.draft.state(), service, old);
        let leaves = enforcer::must_leave(scene.draft.state(), service, old);
        let done = old.job_iteration.is_some() && old.status.state == TaskState::Complete;
        if done || !(is_over(old) || lost || leaves.is_some()) {
            continue;
        }
        if is_over(old) && !lost && leaves.is_none() && waits(old, scene.now()) {
            // It ended before its turn (its image cannot be had): the delay is sat out all the same.
            continue;
        }
        match replacement::depart(scene.draft, service, old) {
            Departure::AwaitsSuccessor(reason) => evicted = evicted.or(Some((old, reason))),
            Departure::AwaitsNode => continue,
            Departure::Done => {}
        }
        let state = scene.draft.state();
        let interim = version::before_its_turn(state, service, old).filter(|_| allowed(old));
        if evicted.is_some() || (interim.is_none() && has_stand_in(scene, service, slot, old)) {
            continue;
        }
        let has_started =
            |new: &Arc<Task>| new.id != old.id && new.desired == TaskState::Running && !is_over(new);
        let overlaps = interim.is_some() && slot.wanted().any(has_started);
        if let Some(earlier) = interim.or_else(|| version::after_failed_start(state, service, old)) {
            // A delay belongs to a version that failed, and would let a staged successor take the replica.
            let mut new = task::new(&earlier, old.slot, global_node(old), scene.wall(), scene.ids);
            // The other half of a start-first pair would hold it back for ever.
            if !overlaps {
                order::hold_back(scene.draft.state(), &mut new);
            }
            scene.draft.create_task(new);
            continue;
        }
        // A task that only changes its node needs no attempt. A job that may have begun is repeated only by its policy.
        let moves =
            !is_over(old) && (old.job_iteration.is_none() || leaves == Some(StopReason::NodeCondition));
        if (moves || allowed(old)) && slot.wanted().filter(|other| is_same_version(old, other)).count() < 2 {
            let node = scene.draft.state().node(&old.node_id);
            let follows_constraints = matches!(leaves, Some(StopReason::Constraints | StopReason::Moved))
                && node.is_some_and(|node| !constraint::satisfies(node, &service.spec.task_template));
            let own = version::after(scene.draft.state(), service, old).filter(|_| !follows_constraints);
            let new = replacement(scene, own.as_ref().unwrap_or(service), slot, old, lost);
            scene.draft.create_task(new);
        }
    }
    let (old, reason) = evicted?;
    replacement::evict(scene, service, slot, old, reason)
}

/// During an update a slot may have a task of either version. The old one is not replaced, as the new one is its replacement.
/// While the old one runs, the new one is not replaced if the update is paused, or if a later update takes the slot in hand.
fn has_stand_in(scene: &Scene<'_, '_>, service: &Service, slot: &Slot, ended: &Task) -> bool {
    let mut others = slot
        .wanted()
        .filter(|other| other.id != ended.id && !is_over(other));
    others.any(|other| {
        !scene.is_dirty(service, other)
            || (other.status.state == TaskState::Running
                && (update::is_paused(service) || scene.is_dirty(service, ended)))
    })
}

/// Tasks that wait for their turn and whose turn has come: their delay is over and what was in their place has
/// stopped. Answers when the next one is due.
pub(crate) fn promote(scene: &mut Scene<'_, '_>, tasks: &[Arc<Task>]) -> Option<Time> {
    let now = scene.now();
    let early = tasks.iter().filter(|t| is_over(t) && waits(t, now));
    let mut wake_at = early.filter_map(|t| t.start_after).min();
    for task in tasks
        .iter()
        .filter(|t| t.desired == TaskState::Ready && !is_over(t))
    {
        let polls = task.lease.is_some() || Policy::of_task(scene.draft.state(), task) != Policy::Replace;
        let poll = polls.then(|| now.after(RIVAL_POLL));
        let Some(at) = order::start_time(scene.draft.state(), task).or(poll) else {
            continue;
        };
        if at <= scene.now() {
            scene.draft.desire(task, after_waiting(task), None);
        } else {
            wake_at = earliest(wake_at, earliest(Some(at), poll));
        }
    }
    wake_at
}

/// Held back by a delay that is not over.
pub(crate) fn waits(task: &Task, now: Time) -> bool {
    task.desired == TaskState::Ready && task.start_after.is_some_and(|at| at > now)
}

/// What is wanted of a task that need not wait any more.
pub(crate) fn after_waiting(task: &Task) -> TaskState {
    match task.job_iteration {
        Some(_) => TaskState::Complete,
        None => TaskState::Running,
    }
}

fn replacement(scene: &mut Scene<'_, '_>, service: &Service, slot: &Slot, old: &Task, lost: bool) -> Task {
    let now = scene.now();
    let mut new = task::new(service, old.slot, global_node(old), scene.wall(), scene.ids);
    let wanted = new.desired;
    new.by_update = update::watches_successor(scene, service, old);
    let own_fault = is_over(old) && !old.status.node_fault;
    if own_fault && new.by_update {
        // Delay and attempts belong to the spec that failed: a rollback restores the slot at once.
        order::hold_back(scene.draft.state(), &mut new);
        return new;
    }
    if own_fault && !lost {
        let delay = RestartRules::of(&old.spec).delay;
        if !delay.is_zero() {
            new.desired = TaskState::Ready;
            new.start_after = Some(now.after(delay));
        }
        count(slot, old, &mut new, now);
    } else {
        // The node is to blame, not the task: neither the delay nor an attempt of the policy applies.
        new.restarts = old.restarts;
        new.restarts_since = old.restarts_since;
        new.start_after = match is_over(old) && !lost {
            true => Some(now.after(NODE_FAULT_DELAY)),
            false => old.start_after,
        };
        if !lost {
            // It may still be running there for a while.
            new.desired = TaskState::Ready;
        } else if old.desired == TaskState::Ready && old.start_after.is_some_and(|at| at > now) {
            new.desired = TaskState::Ready;
        }
    }
    order::hold_back(scene.draft.state(), &mut new);
    debug_assert!(new.desired <= wanted);
    new
}

/// The attempts within the window go with the slot, as a number.
fn count(slot: &Slot, old: &Task, new: &mut Task, now: Time) {
    if old.spec_version != new.spec_version || old.restarts == 0 {
        new.restarts = 1;
        new.restarts_since = Some(now);
    } else if window_is_over(old, now) {
        // The window slides: the oldest attempt has left it, and the slot's history shows the later ones.
        let attempts = slot
            .tasks
            .iter()
            .filter(|t| is_same_version(t, old) && task::ended_by_itself(t) && !t.status.node_fault);
        let rules = RestartRules::of(&old.spec);
        let within = attempts
            .map(|t| t.meta.entered)
            .filter(|at| rules.counts(now.since(*at)));
        new.restarts = within.clone().count().max(1) as u64;
        new.restarts_since = within.min().or(Some(now));
    } else {
        new.restarts = old.restarts.saturating_add(1);
        new.restarts_since = old.restarts_since;
    }
}

fn window_is_over(task: &Task, at: Time) -> bool {
    task.restarts_since
        .is_some_and(|since| !RestartRules::of(&task.spec).counts(at.since(since)))
}

fn global_node(task: &Task) -> shoal_raft_objects::NodeId {
    if task.slot == 0 {
        task.node_id.clone()
    } else {
        Default::default()
    }
}

/// During a start-first update a slot has two tasks; each is replaced for itself. Two of one version are one too many.
fn is_same_version(a: &Task, b: &Task) -> bool {
    a.spec_version == b.spec_version
}
