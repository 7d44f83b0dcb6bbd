//! The version with which a replica continues while an update has not replaced it.
//!
//! A paused update is known to fail, and one under way may still do so. A replica that is only interrupted therefore returns
//! with the version that it ran, and the update replaces it like any other: once its successor is prepared.

use super::overlap::starts_first;
use super::pair::{is_serving, predecessor};
use crate::constraint;
use crate::orchestrator::depends::{has_hold_status, is_any_unfinished};
use crate::orchestrator::{global, is_dirty, replica_tasks, update};
use crate::status::text::{self, never_ran};
use crate::task::{by_age, ended_by_itself, is_on_lost_node, is_over, is_wanted, version_of, was_stopped};
use shoal_node_core_host::taskstep::STARTED;
use shoal_raft_objects::service::{ModeKind, UpdateState};
use shoal_raft_objects::{Node, Service, StopReason, Task, TaskState};
use shoal_raft_store::State;
use std::sync::Arc;

/// The version of the task that follows `last`, if it is not the service's.
pub(crate) fn after(state: &State, service: &Service, last: &Task) -> Option<Service> {
    let status = service.update_status.as_ref()?;
    let runs = last.status.state == TaskState::Running;
    let keeps = match status.state {
        UpdateState::Paused => true,
        // The version that was to be rolled back may be one that keeps crashing.
        UpdateState::RollbackPaused => {
            runs || was_stopped(last) || last.restarts == 0 || text::names_failed_start(&status.message)
        }
        // An update that waits for dependencies has counted no slots, and `while_held` chooses its version.
        UpdateState::Updating => {
            let is_lost = is_on_lost_node(state, last) && (runs || last.status.node_fault);
            status.slots > 0 && (is_lost || was_stopped(last))
        }
        _ => false,
    };
    let node = state.node(&last.node_id).map(|node| &**node);
    (keeps && last.job_iteration.is_none() && is_dirty(service, last, node))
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

/// The version of `ended`, if it was ready, and has ended before its turn in an update.
///
/// After a crash a replica returns only once, so that a fix still replaces a version that keeps crashing.
pub(crate) fn before_its_turn(state: &State, service: &Service, ended: &Task) -> Option<Service> {
    let status = service.update_status.as_ref();
    let node = state.node(&ended.node_id).map(|node| &**node);
    let takes_over = |new: &Arc<Task>| match starts_first(state, ended) {
        _ if new.id == ended.id || !is_wanted(new) || is_over(new) => false,
        _ if new.spec_version == ended.spec_version => true,
        true => is_serving(new),
        false => new.desired != TaskState::Ready || new.status.state >= TaskState::Ready,
    };
    (ended_by_itself(ended)
        && (ended.status.message == STARTED || ended.status.state == TaskState::Complete)
        && (ended.status.node_fault || ended.meta.version < service.meta.version)
        && ended.job_iteration.is_none()
        && status.is_none_or(|status| status.state == UpdateState::Updating)
        && is_dirty(service, ended, node)
        && !replica_tasks(state, ended).any(takes_over))
    .then(|| version_of(service, ended))
}

/// The last task of the replica of `any` whose program ran, if an unfinished update has stopped it.
pub(crate) fn last_replaced<'a>(state: &'a State, service: &Service, any: &'a Task) -> Option<&'a Arc<Task>> {
    if !update::is_paused(service) && !update::is_under_way(service) {
        return None;
    }
    let old = last_that_ran(state, any)?;
    let node = state.node(&old.node_id).map(|node| &**node);
    (old.stop_reason == Some(StopReason::Updated) && is_dirty(service, old, node)).then_some(old)
}

fn last_that_ran<'a>(state: &'a State, any: &'a Task) -> Option<&'a Arc<Task>> {
    let ran = replica_tasks(state, any).filter(|task| {
        task.desired < TaskState::Remove
            && task.status.state >= TaskState::Running
            && task.status.container.is_some()
            && !never_ran(task)
    });
    ran.max_by(|a, b| by_age(a, b))
}

/// The version of `new`, a global service's task on a node that joins or returns, as after a drain.
pub(crate) fn on_entering_node(state: &State, service: &Service, new: &Task) -> Option<Service> {
    let own = of_replica(state, service, new);
    if own.is_some() || !update::is_paused(service) {
        return own;
    }
    let node = state.node(&new.node_id)?;
    // Its data may no longer suit an earlier version than the one that it ran.
    let known = [service.previous_spec_version, Some(service.spec_version)];
    let last = last_that_ran(state, new).filter(|task| known.contains(&Some(task.spec_version)));
    let model = last.or_else(|| {
        let tasks = state.tasks_of_service(&service.id);
        let old = tasks.filter(|task| is_serving(task) && task.spec_version != service.spec_version);
        old.max_by(|a, b| by_age(a, b))
    })?;
    after(state, service, model).filter(|_| constraint::satisfies(node, &model.spec))
}

/// The same as [`after`] for the replica that `any` belongs to.
pub(crate) fn of_replica(state: &State, service: &Service, any: &Task) -> Option<Service> {
    after(state, service, last_task(state, any)?)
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
    // A later change of the node, such as the removal of a label, scales the service down instead.
    let is_excluded_by_update = |task: &Arc<Task>| {
        let node = state
            .node(&task.node_id)
            .filter(|_| task.desired < TaskState::Remove);
        node.is_some_and(|node| {
            (node.meta.version < service.meta.version || update::is_paused(service))
                && constraint::satisfies(node, &task.spec)
                && !constraint::satisfies(node, &service.spec.task_template)
        })
    };
    let is_excluded = state.tasks_of_service(&service.id).any(is_excluded_by_update);
    model(state, service)
        .filter(|_| is_excluded)
        .map(|model| version_of(service, model))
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
        && (task.status.err.is_empty() || follows_interruption())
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
