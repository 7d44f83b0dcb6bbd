//! The two tasks of a replacement.

use super::overlap::starts_first;
use crate::images::ahead::is_other_image;
use crate::orchestrator::replica_tasks;
use crate::scheduler::fit;
use crate::task::{is_on_lost_node, is_wanted};
use shoal_raft_objects::{FeatureLevel, Task, TaskState};
use shoal_raft_store::State;
use std::sync::Arc;

pub(crate) fn is_serving(task: &Task) -> bool {
    is_wanted(task) && task.status.state == TaskState::Running
}

/// The other task of the replica that is still to run. The phases of a move decide when its task takes over.
pub(crate) fn outgoing<'a>(state: &'a State, new: &'a Task) -> Option<&'a Arc<Task>> {
    if new.job_iteration.is_some() || !new.move_id.is_empty() {
        return None;
    }
    replica_tasks(state, new)
        .filter(|old| old.id != new.id && is_wanted(old) && old.desired == TaskState::Running)
        .max_by_key(|old| is_serving(old))
}

/// The task for whose end, or beside which, `new` is held back.
pub(crate) fn predecessor<'a>(state: &'a State, new: &'a Task) -> Option<&'a Arc<Task>> {
    (new.desired == TaskState::Ready).then(|| outgoing(state, new))?
}

/// Whether `new` must not start, because its replica has not switched to it.
pub(crate) fn is_staged(state: &State, new: &Task) -> bool {
    predecessor(state, new).is_some_and(|old| {
        let are_two = || replica_tasks(state, new).filter(|task| is_wanted(task)).count() == 2;
        !(is_prepared(state, new) && starts_first(state, old) && are_two() && fit::beside(state, old, new))
    })
}

pub(super) fn is_prepared(state: &State, new: &Task) -> bool {
    new.status.state == TaskState::Ready && !is_on_lost_node(state, new)
}

/// Whether `new` can be prepared while `old` runs, and every possible leader would keep it from starting.
pub(super) fn can_stage(state: &State, old: &Task, new: &Task) -> bool {
    let is_known_to_v7 = || is_other_image(&new.spec, new.image.as_deref(), old) && !starts_first(state, old);
    // Preparing a plugin replaces the installed one.
    new.spec.plugin_spec.is_none()
        && (state.managers_support(FeatureLevel::V8)
            || (state.managers_support(FeatureLevel::V7) && is_known_to_v7()))
}
