//! The only function that stops a task, and the causes for which it does so without a successor.

use crate::draft::Draft;
use crate::task::{ended_by_itself, is_assigned, is_desired, is_over};
use shoal_raft_objects::{Availability, StopReason, Task, TaskState};

/// The reasons for which a replica needs no further task.
#[derive(Clone, Copy)]
pub(crate) enum Cause {
    ServiceRemoved,
    ServiceStopped,
    ScaledDown,
    RunEnded,
    /// Its global service or job no longer runs on its node.
    NodeExcluded,
}

/// With `Shutdown` the task stays in the history, with `Remove` it does not.
pub(crate) fn retire(draft: &mut Draft<'_>, task: &Task, desired: TaskState, cause: Cause) {
    let reason = match cause {
        Cause::ServiceRemoved => StopReason::ServiceRemoved,
        Cause::ServiceStopped => StopReason::ServiceStopped,
        Cause::ScaledDown => StopReason::ScaledDown,
        Cause::RunEnded => StopReason::RunEnded,
        Cause::NodeExcluded => match draft.state().node(&task.node_id) {
            None => StopReason::NodeRemoved,
            Some(node) if node.spec.availability == Availability::Drain => StopReason::NodeDrained,
            Some(_) => StopReason::Constraints,
        },
    };
    shut_down(draft, task, desired, reason);
}

/// A task that no node has ever seen ends at once.
pub(super) fn shut_down(draft: &mut Draft<'_>, task: &Task, desired: TaskState, reason: StopReason) {
    let Some(task) = draft.state().task(&task.id).cloned() else {
        return;
    };
    if reason == StopReason::Constraints && task.slot != 0 && is_desired(&task) && !is_over(&task) {
        let mut task = Task::clone(&task);
        // Docker's texts.
        task.status.message = "task rejected by constraint enforcer".into();
        task.status.err = "assigned node no longer meets constraints".into();
        draft.update_task(task);
    }
    if is_assigned(&task) {
        draft.desire(&task, desired, (!ended_by_itself(&task)).then_some(reason));
        return;
    }
    let mut task = Task::clone(&task);
    task.desired = task.desired.max(desired);
    task.stop_reason = Some(reason);
    task.status.state = TaskState::Shutdown;
    task.status.timestamp = draft.wall;
    task.status.message = "shut down before it had a node".into();
    draft.update_task(task);
}
