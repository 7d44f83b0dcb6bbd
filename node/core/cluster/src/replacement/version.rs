//! The version with which a replica continues while an update has not replaced it.
//!
//! A paused update is known to fail, and one under way may still do so. Only the update itself therefore gives a replica a
//! version that is not [proven](update::is_proven). Any other replacement keeps the replica's version until its turn.

use super::overlap::{may_leave_last, starts_first};
use super::pair::{is_serving, predecessor};
use crate::constraint;
use crate::orchestrator::depends::{has_hold_status, is_any_unfinished};
use crate::orchestrator::{global, is_dirty, replica_tasks, update};
use crate::scheduler::fit;
use crate::status::text::{self, never_ran};
use crate::task::{by_age, ended_by_itself, is_on_lost_node, is_over, is_wanted, version_of, was_stopped};
use shoal_node_core_host::taskstep::STARTED;
use shoal_raft_objects::service::{ModeKind, UpdateState};
use shoal_raft_objects::{FeatureLevel, Node, Service, StopReason, Task, TaskState, Time};
use shoal_raft_store::State;
use std::cell::LazyCell;
use std::sync::Arc;

/// The version of the task that follows `last`, if it is not the service's.
pub(crate) fn after(state: &State, service: &Service, last: &Task) -> Option<Service> {
    let runs = last.status.state == TaskState::Running;
    let keeps = || match service
        .update_status
        .as_ref()
        .map(|status| (status.state, status))
    {
        Some((UpdateState::Paused, _)) => true,
        // The version that was to be rolled back may be one that keeps crashing.
        Some((UpdateState::RollbackPaused, status)) => {
            runs || was_stopped(last) || last.restarts == 0 || text::names_failed_start(&status.message)
        }
        // An update that waits for dependencies has counted no slots, and `while_held` chooses its version.
        Some((UpdateState::Updating, status)) if status.slots > 0 => {
            runs || was_stopped(last) || !update::is_proven(state, service, state.clock())
        }
        // The update begins, or resumes, later in this step.
        None => runs && is_wanted(last),
        _ => false,
    };
    let node = state.node(&last.node_id).map(|node| &**node);
    (last.job_iteration.is_none() && is_dirty(service, last, node) && keeps())
        .then(|| version_of(service, last))
}

/// The version that a replica ran until an update stopped it, if the program of `failed` never ran and so changed no data.
pub(crate) fn after_failed_start(state: &State, service: &Service, failed: &Task) -> Option<Service> {
    let node = state.node(&failed.node_id).map(|node| &**node);
    // A plugin stays installed until its successor is, and its node retries the upgrade.
    let is_plugin = failed.spec.plugin_spec.is_some();
    if !(update::is_paused(service) && never_ran(failed)) || is_plugin || is_dirty(service, failed, node) {
        return None;
    }
    last_replaced(state, service, failed).map(|old| version_of(service, old))
}

/// The version of `ended`, if it was ready, and has ended or lost its node before its turn in an update.
///
/// After a crash it returns this way only once, so that a fix still replaces a version that keeps crashing.
pub(crate) fn before_its_turn(state: &State, service: &Service, ended: &Task) -> Option<Service> {
    let status = service.update_status.as_ref();
    let node = state.node(&ended.node_id).map(|node| &**node);
    let takes_over = |new: &Arc<Task>| match starts_first(state, ended) {
        _ if new.id == ended.id || !is_wanted(new) || is_over(new) || is_on_lost_node(state, new) => false,
        _ if new.spec_version == ended.spec_version => true,
        true => is_serving(new),
        false => new.desired != TaskState::Ready || new.status.state >= TaskState::Ready,
    };
    let has_started = |new: &Arc<Task>| {
        new.id != ended.id && is_wanted(new) && new.desired == TaskState::Running && !is_over(new)
    };
    let is_lost = ended.status.state == TaskState::Running && is_on_lost_node(state, ended);
    let has_crashed = ended_by_itself(ended)
        && (ended.status.message == STARTED || ended.status.state == TaskState::Complete)
        && (ended.status.node_fault || ended.meta.version < service.meta.version);
    (((is_lost && starts_first(state, ended)) || has_crashed)
        && ended.job_iteration.is_none()
        && status.is_none_or(|status| match status.state {
            // Without a successor that would count as its stand-in, it follows its restart policy.
            UpdateState::Paused => replica_tasks(state, ended).any(has_started),
            other => other == UpdateState::Updating,
        })
        && is_dirty(service, ended, node)
        && !replica_tasks(state, ended).any(takes_over))
    .then(|| version_of(service, ended))
}

/// The last task of the replica of `any` whose program ran, if an unfinished update has stopped it.
pub(crate) fn last_replaced<'a>(state: &'a State, service: &Service, any: &'a Task) -> Option<&'a Arc<Task>> {
    if !update::is_paused(service) && !update::is_under_way(service) {
        return None;
    }
    let old = that_ran(state, any).max_by(|a, b| by_age(a, b))?;
    let node = state.node(&old.node_id).map(|node| &**node);
    (old.stop_reason == Some(StopReason::Updated) && is_dirty(service, old, node)).then_some(old)
}

fn that_ran<'a>(state: &'a State, any: &'a Task) -> impl Iterator<Item = &'a Arc<Task>> {
    replica_tasks(state, any).filter(|task| {
        task.desired < TaskState::Remove
            && task.status.state >= TaskState::Running
            && task.status.container.is_some()
            && !never_ran(task)
    })
}

/// The version of `new`, a global service's task on a node that joins or returns, as after a drain.
pub(crate) fn on_entering_node(state: &State, service: &Service, new: &Task) -> Option<Service> {
    let own = of_replica(state, service, new);
    if own.is_some() || !(update::is_paused(service) || update::is_under_way(service)) {
        return own;
    }
    let node = state.node(&new.node_id)?;
    let known = [service.previous_spec_version, Some(service.spec_version)];
    let is_outdated = |task: &Task| is_dirty(service, task, Some(node));
    // Its data may no longer suit an earlier version than the one that it ran, unless the two may run side by side.
    let ran = that_ran(state, new).filter(|task| is_outdated(task) || !starts_first(state, task));
    let last = ran.max_by(|a, b| by_age(a, b));
    let last = last.filter(|task| known.contains(&Some(task.spec_version)));
    let model = last.or_else(|| {
        let tasks = state.tasks_of_service(&service.id);
        let old = tasks.filter(|task| is_serving(task) && is_outdated(task));
        old.max_by(|a, b| by_age(a, b))
    })?;
    after(state, service, model).filter(|_| constraint::satisfies(node, &model.spec))
}

/// The same as [`after`] for the replica that `any` belongs to.
pub(crate) fn of_replica(state: &State, service: &Service, any: &Task) -> Option<Service> {
    // Two tasks of a replica that end together leave it without a successor.
    let has_just_ended = |task: &&Arc<Task>| {
        task.desired < TaskState::Remove && ended_by_itself(task) && task.meta.touched > service.meta.version
    };
    let ended = || {
        replica_tasks(state, any)
            .filter(has_just_ended)
            .max_by_key(|task| task.meta.entered)
    };
    after(state, service, last_task(state, any).or_else(|| Some(ended()?))?)
}

/// The same once the service has been stopped, as for a restore.
pub(crate) fn after_stop(state: &State, service: &Service, any: &Task) -> Option<Service> {
    let stopped = Task {
        stop_reason: Some(StopReason::ServiceStopped),
        ..last_task(state, any)?.clone()
    };
    after(state, service, &stopped)
}

/// The version with which a replica returns to its source. An update that came meanwhile is left to the updater.
pub(crate) fn after_failed_move(service: &Service, tasks: &[Arc<Task>]) -> Option<Service> {
    Some(version_of(service, tasks.iter().max_by(|a, b| by_age(a, b))?))
}

/// The task that best shows which version the service runs.
fn model<'a>(state: &'a State, service: &'a Service) -> Option<&'a Arc<Task>> {
    let rank = |task: &Task| (is_wanted(task), task.status.state == TaskState::Running);
    let tasks = state
        .tasks_of_service(&service.id)
        .filter(|task| task.desired < TaskState::Remove);
    tasks.max_by(|a, b| rank(a).cmp(&rank(b)).then_with(|| by_age(a, b)))
}

/// The version that a service runs while it waits for its dependencies; `None` if it has never run.
pub(crate) fn while_held(state: &State, service: &Service) -> Option<Service> {
    let model = model(state, service)?;
    // After a stop, the old version returns only if the new one cannot start, or was already waiting for another update.
    let was_waiting = || model.meta.touched > service.meta.version && is_any_unfinished(state, service);
    (!was_stopped(model) || (has_hold_status(service) && (update::is_paused(service) || was_waiting())))
        .then(|| version_of(service, model))
}

/// The version that a global service keeps because its new constraints leave it no node.
pub(crate) fn while_unplaceable(state: &State, service: &Service) -> Option<Service> {
    let fits = |node: &Arc<Node>| global::qualifies(service, node);
    if service.spec.mode.kind() != ModeKind::Global || state.nodes().iter().any(fits) {
        return None;
    }
    let mut tasks = state.tasks_of_service(&service.id);
    let is_excluded = tasks.any(|task| is_excluded_by_update(state, service, task));
    model(state, service)
        .filter(|_| is_excluded)
        .map(|model| version_of(service, model))
}

/// A later change of the last node, such as the removal of a label, scales a global service down instead.
fn is_excluded_by_update(state: &State, service: &Service, task: &Task) -> bool {
    let is_unfinished = update::is_paused(service) || update::is_under_way(service);
    let has_node = || state.nodes().iter().any(|node| global::qualifies(service, node));
    task.desired < TaskState::Remove
        && state.node(&task.node_id).is_some_and(|node| {
            constraint::satisfies(node, &task.spec)
                && !constraint::satisfies(node, &service.spec.task_template)
                && (node.meta.version < service.meta.version || is_unfinished || has_node())
        })
}

/// Whether the task of a global service stays on a node that an update excludes: until the new version is proven on another,
/// or prepared there if the two may not overlap.
pub(crate) fn stays_for_successor(state: &State, service: &Service, task: &Task, now: Time) -> bool {
    let overlaps = LazyCell::new(|| may_leave_last(state, service, task));
    let takes_over = |other: &Arc<Task>| {
        let is_prepared =
            is_wanted(other) && (TaskState::Ready..=TaskState::Running).contains(&other.status.state);
        is_prepared
            && state.node(&other.node_id).is_some_and(|node| {
                // An update does not reach a paused node.
                global::qualifies(service, node)
                    && !(node.is_schedulable() && is_dirty(service, other, Some(node)))
            })
            && (update::has_run_for(other, update::monitor(service), now) || !*overlaps)
    };
    task.slot == 0
        && task.job_iteration.is_none()
        && task.lease.is_none()
        && is_excluded_by_update(state, service, task)
        && state.managers_support(FeatureLevel::V8)
        && !state.tasks_of_service(&service.id).any(takes_over)
}

/// Whether an update must leave time to `task`, with which its replica returns to the earlier version.
pub(crate) fn is_returning(state: &State, service: &Service, task: &Task) -> bool {
    let status = service.update_status.as_ref();
    // A task that was decided just before the update may be newer than it too, and must not block it by fitting nowhere.
    let follows_interruption = || {
        replica_tasks(state, task)
            .any(|other| was_stopped(other) || other.status.node_fault || is_on_lost_node(state, other))
    };
    status.is_some_and(|status| status.state == UpdateState::Updating)
        && task.status.state < TaskState::Running
        && task.spec_version != service.spec_version
        && task.meta.version > service.meta.version
        // A version that keeps crashing must not postpone its fix.
        && ((task.status.err.is_empty() && task.restarts == 0) || follows_interruption())
        && !fits_only_updated(state, service, task)
}

/// Whether no node takes `task`, but one would with the service's version.
fn fits_only_updated(state: &State, service: &Service, task: &Task) -> bool {
    let updated = || Task {
        spec: service.spec.task_template.clone().into(),
        ..task.clone()
    };
    task.status.state == TaskState::Pending && fit::nowhere(state, task) && fit::anywhere(state, &updated())
}

/// The task that serves the replica or is about to, or else the one that a stop has ended.
pub(crate) fn last_task<'a>(state: &'a State, any: &'a Task) -> Option<&'a Task> {
    let tasks = || replica_tasks(state, any).map(|task| &**task);
    let wanted = tasks().filter(|task| is_wanted(task) && predecessor(state, task).is_none());
    wanted
        .min_by(|a, b| is_serving(b).cmp(&is_serving(a)).then_with(|| by_age(a, b)))
        .or_else(|| {
            let history = tasks().filter(|task| task.desired < TaskState::Remove);
            // The tasks of the last stop are the ones that ended last.
            history
                .max_by_key(|task| task.meta.entered)
                .filter(|task| was_stopped(task))
        })
}
