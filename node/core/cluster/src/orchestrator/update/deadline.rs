//! The progress deadline: how long a new task may stay in one state before its update stops.

use crate::orchestrator::Slot;
use crate::task::{is_over, waits_for};
use crate::validate::Invalid;
use shoal_api_types::durations;
use shoal_node_core_host::task::start;
use shoal_raft_objects::{Service, ServiceSpec, Task, TaskState, Time};
use shoal_raft_store::State;
use std::time::Duration;

/// The service's deadline; zero if it has none.
pub(crate) fn progress_deadline(spec: &ServiceSpec) -> Result<Duration, Invalid> {
    start::progress_deadline(&spec.labels, &spec.task_template).map_err(Invalid)
}

/// When `new`, which does not run yet, is overdue. All times come from the state, so a new leader finds the same.
pub(super) fn overdue_at(service: &Service, slot: &Slot, new: &Task) -> Option<Time> {
    let limit = limit(service);
    // The wait for the old task to stop has its own bound, the stop grace period.
    let awaits_stop = new.desired == TaskState::Ready && slot.wanted().count() == 1 && slot.tasks.len() > 1;
    if limit.is_zero() || awaits_stop {
        return None;
    }
    let stopped = slot.tasks.iter().filter(|task| is_over(task));
    // A change of the service counts as progress, so that a resumed update gets the whole time again.
    let progress = new.meta.entered.max(service.meta.changed);
    Some(
        stopped
            .fold(progress, |at, task| at.max(task.meta.entered))
            .after(limit),
    )
}

/// The same for a task that repeats failed attempts. None of them counts as progress.
pub(super) fn retries_overdue_at(service: &Service, new: &Task) -> Option<Time> {
    let limit = limit(service);
    let since = new.restarts_since.filter(|_| !limit.is_zero())?;
    Some(since.max(service.meta.changed).after(limit))
}

pub(super) fn explain(state: &State, service: &Service, overdue: &Task) -> String {
    let limit = durations::format(limit(service));
    if !overdue.by_update && overdue.restarts > 0 {
        let why = waits_for(state, overdue);
        return format!(
            "no new task of replica {} was ready for {limit}: {why}",
            overdue.slot
        );
    }
    let (id, word) = (&overdue.id, overdue.status.state.name());
    format!("task {id} was {word} for {limit}: {}", waits_for(state, overdue))
}

/// An earlier build may have stored any value under the label.
pub(super) fn limit(service: &Service) -> Duration {
    progress_deadline(&service.spec).unwrap_or(start::DEADLINE_DEFAULT)
}
