//! Ended tasks are kept as history, a few per slot, and then forgotten.

use crate::allocator::former;
use crate::draft::Draft;
use crate::orchestrator::{self, depends};
use crate::replacement::version;
use crate::task::{by_age, is_assigned, is_over, is_wanted, was_stopped};
use crate::volumes;
use shoal_raft_objects::{ServiceId, Task, TaskState};
use std::sync::Arc;

/// Deletes tasks of one service: what is to be removed, as soon as it has stopped; of the rest, per slot, the oldest
/// that have ended, until the slot has `limit` tasks (a negative limit keeps everything).
pub(crate) fn reap(draft: &mut Draft<'_>, service: &ServiceId, limit: i64) {
    if draft
        .state()
        .tasks_of_service(service)
        .all(|task| is_wanted(task))
    {
        return;
    }
    let tasks: Vec<Arc<Task>> = draft.state().tasks_of_service(service).cloned().collect();
    draft.begin_batch(service);
    let service = draft.state().service(service).cloned();
    let specs = service
        .iter()
        .flat_map(|service| service.previous_spec.iter().chain([&service.spec]));
    let released = service
        .as_ref()
        .and_then(|service| depends::released_task(draft.state(), service).cloned());
    for slot in orchestrator::slots(tasks) {
        if draft.is_full() {
            break;
        }
        let mut left = slot.tasks.len();
        let (removed, history): (Vec<_>, Vec<_>) = slot
            .tasks
            .iter()
            .partition(|task| task.desired == TaskState::Remove);
        for task in removed
            .into_iter()
            .filter(|task| is_over(task) || !is_assigned(task))
        {
            delete(draft, task);
            left -= 1;
        }
        let Ok(limit) = usize::try_from(limit) else {
            continue;
        };
        if left <= limit {
            continue;
        }
        // A replica that has ended and is meant to stay ended is known by its last task.
        let rested = slot.rested();
        // These tell on which node the replica's volumes are, now and after a rollback. A replica that two updates have not
        // reached restarts with a spec that the service no longer has.
        let own = slot.tasks.iter().filter(|task| is_wanted(task));
        let with_volumes = specs
            .clone()
            .map(|spec| &spec.task_template)
            .chain(own.map(|task| &*task.spec))
            .filter_map(|spec| volumes::last_user(slot.tasks.iter(), spec));
        // Its anonymous volumes would be deleted with it.
        let stopped = slot.tasks.iter().filter(|task| {
            let container = task.status.container.as_ref();
            was_stopped(task)
                && container.is_some_and(|own| own.writes_volume && own.generated_volumes.is_empty())
        });
        let stopped = stopped.max_by(|a, b| by_age(a, b));
        // The replica returns to its version if the new one cannot start.
        let state = draft.state();
        let replaced = (service.as_ref().zip(slot.tasks.first()))
            .and_then(|(service, any)| version::last_replaced(state, service, any).cloned());
        let needed = with_volumes.chain(rested).chain(stopped).chain(&replaced);
        let needed: Vec<_> = needed.chain(&released).collect();
        for task in history.into_iter().filter(|t| is_over(t) && !is_wanted(t)) {
            if left <= limit {
                break;
            }
            if needed.iter().any(|needed| needed.id == task.id) {
                continue;
            }
            delete(draft, task);
            left -= 1;
        }
    }
}

/// Leaves a task to a later step if it is the only record of its address.
fn delete(draft: &mut Draft<'_>, task: &Task) {
    if former::is_listed(draft.committed(), task) {
        draft.delete_task(task);
    }
}
