//! The only function that stops a task.

use crate::draft::Draft;
use crate::task::{ended_by_itself, is_assigned, is_desired, is_over};
use shoal_raft_objects::{StopReason, Task, TaskState};

/// A task that no node has ever seen ends at once.
pub(crate) fn shut_down(draft: &mut Draft<'_>, task: &Task, desired: TaskState, reason: StopReason) {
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
