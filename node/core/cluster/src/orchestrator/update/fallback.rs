//! A replica that a failed update has not replaced continues with its own version. A restore or a promotion must suit that one.

use super::policy::UpdatePolicy;
use super::status::Cause;
use crate::data::{next_task, wanted_task};
use crate::orchestrator::{Scene, current, is_dirty, stopping};
use crate::replacement;
use crate::task::{version_of, waits_for};
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{Service, Task};
use shoal_raft_store::State;

/// The version of the replica's next task, if a paused update keeps that from being the service's.
pub(crate) fn kept_version(state: &State, service: &Service, slot: u64) -> Option<Service> {
    is_in(service, UpdateState::Paused).then(|| own_version(state, service, slot))?
}

/// Also if the update is only stuck, because [`stops_for_restore`] will end it.
pub(crate) fn version_after_restore(state: &State, service: &Service, slot: u64) -> Option<Service> {
    match stuck_task(state, service) {
        Some(_) => own_version(state, service, slot),
        None => kept_version(state, service, slot),
    }
}

/// Stops a stuck update before a restore or backup stops the working tasks, so that their version starts again.
pub(crate) fn stops_for_restore(scene: &mut Scene<'_, '_>, service: &Service) -> bool {
    let state = scene.draft.state();
    let Some(new) = service
        .restoring
        .as_ref()
        .and_then(|_| stuck_task(state, service))
    else {
        return false;
    };
    let cause = not_ready(state, new);
    super::stop(scene, service, &UpdatePolicy::of(service), cause);
    // Withdraws the successors, which must not count as the replicas' last tasks.
    let stopped = current(scene, service);
    replacement::advance(scene, &stopped);
    true
}

pub(super) fn not_ready(state: &State, new: &Task) -> Cause {
    let why = waits_for(state, new);
    Cause::Deadline(format!(
        "task {} was not ready when a replica needed it: {why}",
        new.id
    ))
}

fn stuck_task<'a>(state: &'a State, service: &'a Service) -> Option<&'a Task> {
    if !is_in(service, UpdateState::Updating) {
        return None;
    }
    let mut tasks = state.tasks_of_service(&service.id).map(|task| &**task);
    tasks.find(|new| replacement::is_stuck(state, new) && !is_outdated(state, service, new))
}

fn own_version(state: &State, service: &Service, slot: u64) -> Option<Service> {
    match wanted_task(state, &service.id, slot) {
        Some(task) => is_outdated(state, service, task).then(|| version_of(service, task)),
        None => stopping::earlier_version(state, service, &next_task(state, service, slot)),
    }
}

fn is_outdated(state: &State, service: &Service, task: &Task) -> bool {
    is_dirty(service, task, state.node(&task.node_id).map(|node| &**node))
}

fn is_in(service: &Service, state: UpdateState) -> bool {
    service
        .update_status
        .as_ref()
        .is_some_and(|status| status.state == state)
}
