//! A stop-first replica that changes its node. That node has not fetched the image ahead, so the new task is *staged*: it is
//! prepared there and held back while the old task runs. Nothing marks it: the two tasks of the slot show it.

use super::policy::UpdatePolicy;
use crate::images::ahead::{is_other_image, is_serving};
use crate::orchestrator::replica_tasks;
use crate::scheduler::successor;
use crate::task::is_on_lost_node;
use crate::volumes;
use shoal_raft_objects::{FeatureLevel, Service, Task, TaskState};
use shoal_raft_store::State;

/// Whether `old` keeps running until `new` is prepared.
pub(super) fn is_needed(state: &State, service: &Service, old: &Task, new: &Task) -> bool {
    old.slot != 0
        && changes_image(old, new)
        // An older leader would start the new task beside the old one.
        && state.managers_support(FeatureLevel::V7)
        && !volumes::is_exclusive(state, old)
        && !successor::can_stay(state, service, old, new)
}

/// Whether `new` must not start, because the update has yet to stop the task that it replaces.
pub(crate) fn is_staged(state: &State, new: &Task) -> bool {
    let Some(service) = state.service(&new.service_id) else {
        return false;
    };
    let may_overlap = |old| UpdatePolicy::of(service).start_first && super::may_overlap(state, service, old);
    new.job_iteration.is_none()
        && replica_tasks(state, new)
            .any(|old| is_serving(old) && changes_image(old, new) && !may_overlap(old))
}

/// Whether `new` is staged and has its image.
pub(super) fn is_prepared(state: &State, new: &Task) -> bool {
    (new.desired, new.status.state) == (TaskState::Ready, TaskState::Ready)
        && !is_on_lost_node(state, new)
        && is_staged(state, new)
}

fn changes_image(old: &Task, new: &Task) -> bool {
    is_other_image(&new.spec, new.image.as_deref(), old)
}
