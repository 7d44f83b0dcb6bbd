//! Tasks on a lost node: set aside while a replacement is sought, then stopped or taken back.
//!
//! To the rest of the orchestrator a stranded task is not wanted, so its replica gets another one. Its desired state is
//! unchanged, so its node keeps it running.
//!
//! A hold keeps a node's tasks from being stranded, except for one of a service that has no replica that serves. That task's
//! replacement is a *spare*: it serves while the hold lasts, and gives way if the original turns out to be running.
//!
//! Such a task on a node with a broken data path gets a spare too. It is never stopped for it, because it still serves that
//! node's visitors, and may be the only task that reaches its database.

use super::{is_serving, overlap, predecessor, shut_down};
use crate::draft::Draft;
use crate::node_loss::{self, Delay, Policy};
use crate::orchestrator::{is_dirty, replica_tasks, restart, update};
use crate::scheduler::filter::disk;
use crate::scheduler::fit;
use crate::step::earliest;
use crate::task::{
    by_age, ended_by_itself, is_assigned, is_desired, is_on_lost_node, is_over, is_wanted, occupies,
};
use crate::{enforcer, http, liveness, volumes};
use shoal_raft_objects::{ConditionKind, Node, NodeState, Service, StopReason, Task, TaskState, Time};
use shoal_raft_store::State;
use std::sync::Arc;

/// Whether the wanted `task` is on a lost node, or needs a spare because other nodes reach no task of its service.
pub(crate) fn is_out_of_reach(state: &State, service: &Service, task: &Task) -> bool {
    let has_spare = || {
        let mut tasks = state.tasks_of_service(&service.id);
        tasks.any(|other| other.stranded && is_desired(other) && is_isolated(state, other))
    };
    // An update replaces it elsewhere anyway.
    let awaits_update = || {
        let node = state.node(&task.node_id).map(|node| &**node);
        is_dirty(service, task, node) && !update::is_paused(service)
    };
    is_on_lost_node(state, task)
        || (is_isolated(state, task)
            && is_serving(task)
            && !awaits_update()
            && needs_spare(state, service, task)
            && !has_spare()
            && fit::elsewhere(state, task))
}

/// Whether only its own node reaches the task on its overlay networks.
pub(super) fn is_isolated(state: &State, task: &Task) -> bool {
    is_assigned(task)
        && !task.networks.is_empty()
        && state.node(&task.node_id).is_some_and(|node| {
            node.status.state == NodeState::Ready && node.has_condition(ConditionKind::DataPathBroken)
        })
}

fn needs_spare(state: &State, service: &Service, task: &Task) -> bool {
    reachable(state, service).next().is_none() && overlap::allows_second(state, service, task)
}

/// Whether the successor of `old` cannot start before the node of `old` returns or its delay ends.
pub(super) fn delays_successor(state: &State, old: &Task) -> bool {
    let is_served =
        |service: &Arc<Service>| reachable(state, service).any(|task| task.id != old.id && is_serving(task));
    match node_loss::delay(state, old) {
        None => false,
        Some(Delay::Hold(_)) => {
            !overlap::may_run_beside(state, old) || state.service(&old.service_id).is_some_and(is_served)
        }
        Some(_) => true,
    }
}

/// Handles a wanted task that is out of reach. Returns false if its replica waits for it.
pub(crate) fn set_aside(draft: &mut Draft<'_>, service: &Service, task: &Task) -> bool {
    let state = draft.state();
    match node_loss::delay(state, task) {
        None => {}
        Some(Delay::Hold(_)) if needs_spare(state, service, task) => {}
        Some(_) => return false,
    }
    match state.node(&task.node_id) {
        Some(_) if is_isolated(state, task) => set_stranded(draft, task, true),
        Some(node) if node.status.absence.is_some() && occupies(task) => set_stranded(draft, task, true),
        Some(_) => shut_down(draft, task, TaskState::Shutdown, StopReason::NodeDown),
        None => shut_down(draft, task, TaskState::Shutdown, StopReason::NodeRemoved),
    }
    true
}

/// Stops each stranded task whose replacement runs, and takes back the others whose node has returned. Returns when to
/// look again.
pub(crate) fn settle(draft: &mut Draft<'_>, service: &Service) -> Option<Time> {
    let tasks = draft.state().tasks_of_service(&service.id);
    let mut stranded: Vec<_> = tasks
        .filter(|task| task.stranded && is_desired(task))
        .cloned()
        .collect();
    // If several tasks of a replica return together, the most advanced one stays.
    stranded.sort_by(|a, b| b.status.state.cmp(&a.status.state).then_with(|| by_age(a, b)));
    let mut wake_at = None;
    for task in stranded {
        if draft.is_full() {
            break;
        }
        let state = draft.state();
        let others: Vec<_> = replacements(state, &task).cloned().collect();
        let is_replaced = others.iter().any(|other| has_taken_over(state, other));
        let is_final = ended_by_itself(&task) && !task.status.node_fault && !restart::allowed(&task);
        // A task that has returned serves until its eviction has a successor.
        let serves = task.slot != 0
            && task.job_iteration.is_none()
            && task.status.state == TaskState::Running
            && !is_on_lost_node(state, &task);
        let leaves = enforcer::must_leave(state, service, &task);
        let leaves = leaves.filter(|reason| is_replaced || !(serves && *reason == StopReason::Constraints));
        // A replacement that is under way stays until a node that has returned could report the end of the original.
        let is_starting = |other: &Arc<Task>| is_assigned(other) && other.status.state < TaskState::Running;
        let confirmed_at = state
            .node(&task.node_id)
            .filter(|_| !is_on_lost_node(state, &task))
            .map(|node| confirmation_time(state, node));
        if leaves.is_none()
            && !is_over(&task)
            && others.iter().any(is_starting)
            && confirmed_at.is_some_and(|at| draft.now < at)
        {
            wake_at = earliest(wake_at, confirmed_at);
            continue;
        }
        let returns = match judge_spare(state, service, &task, &others, draft.now) {
            _ if leaves.is_some() => false,
            Some(Spare::Stays(until)) => {
                wake_at = earliest(wake_at, until);
                continue;
            }
            Some(Spare::GivesWay) => true,
            None if is_replaced || (is_over(&task) && !is_final) => false,
            None if is_final || !(is_on_lost_node(state, &task) || is_isolated(state, &task)) => true,
            None => continue,
        };
        if returns {
            set_stranded(draft, &task, false);
            for other in &others {
                // Removed, since a replica's newest task must be the one that shows its outcome and its volumes.
                shut_down(draft, other, TaskState::Remove, StopReason::NodeReturned);
            }
        } else {
            let reason = leaves.unwrap_or(StopReason::NodeDown);
            shut_down(draft, &task, TaskState::Shutdown, reason);
        }
    }
    wake_at
}

/// A host that has booted is ready before it reports that its tasks have ended.
fn confirmation_time(state: &State, node: &Node) -> Time {
    node.status.since.after(liveness::grace(state))
}

enum Spare {
    Stays(Option<Time>),
    GivesWay,
}

/// `None` if `others` are no spare of `task`, but its replacement.
fn judge_spare(
    state: &State,
    service: &Service,
    task: &Task,
    others: &[Arc<Task>],
    now: Time,
) -> Option<Spare> {
    let node = state.node(&task.node_id)?;
    let is_lost = is_on_lost_node(state, task);
    let is_isolated = is_isolated(state, task);
    let is_update = |other: &Arc<Task>| other.spec_version != task.spec_version;
    // An isolated task still serves, so only a new version that runs replaces it.
    let replaces = |other: &Arc<Task>| is_update(other) && (!is_isolated || has_taken_over(state, other));
    if (is_lost && node.hold().is_none())
        || (!is_lost && disk::is_hung(node))
        || task.status.state < TaskState::Starting
        || is_over(task)
        || others.iter().any(replaces)
        || !overlap::allows_second(state, service, task)
    {
        return None;
    }
    let serves = others.iter().any(|other| has_taken_over(state, other));
    let is_needed = || {
        (is_isolated
            || !node.is_in_service()
            || task.status.state < TaskState::Running
            || http::is_failing(state, task))
            && reachable(state, service).all(|other| other.slot == task.slot)
    };
    let confirmed_at = confirmation_time(state, node);
    Some(match is_lost || is_isolated {
        // A failed update has taken the spare's place. The next spare has the original's version.
        true if update::is_paused(service) && !serves && others.iter().any(is_update) => Spare::GivesWay,
        true if serves || is_needed() => Spare::Stays(None),
        false if serves && now < confirmed_at => Spare::Stays(Some(confirmed_at)),
        _ => Spare::GivesWay,
    })
}

/// The tasks that serve requests, or will once they run.
fn reachable<'a>(state: &'a State, service: &'a Service) -> impl Iterator<Item = &'a Arc<Task>> {
    state.tasks_of_service(&service.id).filter(|task| {
        is_wanted(task)
            && (!is_assigned(task) || state.node(&task.node_id).is_some_and(|node| node.is_in_service()))
            // A node that is down cannot report that it is ready.
            && (is_serving(task) || !is_on_lost_node(state, task))
            && !is_isolated(state, task)
            && predecessor(state, task).is_none()
            && !http::is_failing(state, task)
    })
}

/// Whether a stopped task on an unreachable host gives up its addresses to a replacement that has found none. The replica's
/// next task then no longer waits for its end, so it must have no data.
pub(crate) fn yields_addresses(state: &State, task: &Task) -> bool {
    let lacks_address = |other: &Task| {
        is_wanted(other) && other.status.state == TaskState::New && !other.status.err.is_empty()
    };
    !is_desired(task)
        && !task.networks.is_empty()
        && state
            .node(&task.node_id)
            .is_some_and(|node| !node.is_in_service())
        && !volumes::may_have_data(task)
        && Policy::of_task(state, task) == Policy::Replace
        && state
            .tasks_of_service(&task.service_id)
            .any(|other| lacks_address(other))
}

/// The wanted tasks of the same replica. One that runs on the same node is the other half of a start-first update.
fn replacements<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a Arc<Task>> {
    replica_tasks(state, task).filter(|other| {
        let is_pair =
            other.node_id == task.node_id && occupies(other) && other.spec_version != task.spec_version;
        // Removing a predecessor that has ended would lose the record of where its data is.
        let has_preceded = is_over(other) && by_age(other, task).is_lt();
        is_wanted(other) && other.job_iteration == task.job_iteration && !is_pair && !has_preceded
    })
}

fn has_taken_over(state: &State, task: &Task) -> bool {
    match task.status.state {
        TaskState::Running => !is_on_lost_node(state, task),
        TaskState::Complete => task.job_iteration.is_some(),
        _ => false,
    }
}

fn set_stranded(draft: &mut Draft<'_>, task: &Task, stranded: bool) {
    let mut task = task.clone();
    task.stranded = stranded;
    task.mark_changed();
    draft.update_task(task);
}
