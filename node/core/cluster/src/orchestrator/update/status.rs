//! A service's `UpdateStatus`: an update begins, then completes, pauses or is rolled back. Messages begin as Docker's do.

use super::policy::FailureAction;
use super::previous::makes_same_tasks;
use crate::orchestrator::Scene;
use crate::status::text::{self, CONSTRAINTS, DEADLINE, FETCH, TASK_ENDED, UNPROVEN};
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{Service, ServiceSpec, TaskId, Time, UpdateStatus};
use shoal_raft_store::State;

/// Why an update stops.
pub(super) enum Cause {
    TaskEnded(TaskId),
    /// With what the task waits for.
    Deadline(String),
    /// With the node and its error.
    Fetch(String),
    NoNode,
    /// Its first tasks were removed, and the next one would stop a task that serves.
    Unproven,
}

pub(crate) fn is_under_way(service: &Service) -> bool {
    service
        .update_status
        .as_ref()
        .is_some_and(|s| matches!(s.state, UpdateState::Updating | UpdateState::RollbackStarted))
}

pub(crate) fn is_paused(service: &Service) -> bool {
    service
        .update_status
        .as_ref()
        .is_some_and(|s| matches!(s.state, UpdateState::Paused | UpdateState::RollbackPaused))
}

pub(super) fn is_rolling_back(service: &Service) -> bool {
    let state = service.update_status.as_ref().map(|status| status.state);
    matches!(
        state,
        Some(UpdateState::RollbackStarted | UpdateState::RollbackPaused)
    )
}

/// Records that `slots` slots are to be replaced, unless the update has begun already.
pub(super) fn begin(scene: &mut Scene<'_, '_>, service: &Service, slots: u64) {
    let mut status = service.update_status.clone().unwrap_or_default();
    let rollback = matches!(status.state, UpdateState::RollbackStarted);
    if rollback && status.slots > 0 {
        return;
    }
    if !rollback {
        if service.update_status.is_some() && status.state == UpdateState::Updating {
            return;
        }
        status = UpdateStatus {
            message: "update in progress".into(),
            started_at: Some(scene.wall()),
            ..Default::default()
        };
    }
    status.started_at.get_or_insert(scene.wall());
    status.slots = slots;
    status.failures = 0;
    let mut service = service.clone();
    service.update_status = Some(status);
    scene.draft.update_service(service);
}

pub(super) fn complete(scene: &mut Scene<'_, '_>, service: &Service) {
    if !is_under_way(service) {
        return;
    }
    let mut service = service.clone();
    service.on_trial = false;
    let status = service.update_status.get_or_insert_default();
    (status.state, status.message) = match status.state {
        // A failed task keeps its error. No task shows these causes, so they stay here.
        UpdateState::RollbackStarted if text::has_own_cause(&status.message) => (
            UpdateState::RollbackCompleted,
            format!("rollback completed: {}", status.message),
        ),
        UpdateState::RollbackStarted => (UpdateState::RollbackCompleted, "rollback completed".into()),
        _ => (UpdateState::Completed, "update completed".into()),
    };
    status.completed_at = Some(scene.wall());
    scene.draft.update_service(service);
}

/// Rolls the update back if `action` asks for that and it is possible; pauses it otherwise.
pub(super) fn stop(state: &State, service: &mut Service, action: FailureAction, cause: Cause, wall: Time) {
    let due_to = match cause {
        Cause::TaskEnded(id) => {
            // Its replica runs the earlier version, so no replica's status shows the error.
            let unstarted = state.task(&id).filter(|task| text::never_ran(task));
            let error = unstarted.map_or_else(String::new, |task| format!(": {}", task.status.err));
            format!("due to {TASK_ENDED} {id}{error}")
        }
        Cause::Deadline(why) => format!("due to {DEADLINE}: {why}"),
        Cause::Fetch(why) => format!("due to {FETCH} on {why}"),
        Cause::Unproven => format!(
            "due to {UNPROVEN}; `shoal service update --force {}` tries it on the next replica",
            service.spec.name
        ),
        Cause::NoNode => format!("due to {CONSTRAINTS}; the running tasks are kept"),
    };
    let obstacle =
        crate::volumes::rollback_obstacle(state, service).filter(|_| action == FailureAction::Rollback);
    let status = service.update_status.get_or_insert_default();
    let helps = |previous: &mut ServiceSpec| !makes_same_tasks(previous, &service.spec);
    if status.state == UpdateState::RollbackStarted {
        // A rollback is never rolled back.
        status.state = UpdateState::RollbackPaused;
        status.message = format!("rollback paused {due_to}");
    } else if let Some(obstacle) = obstacle {
        status.state = UpdateState::Paused;
        status.message = format!("update paused {due_to}; {obstacle}");
    } else if action == FailureAction::Rollback
        && !service.restarted
        && let Some(mut previous) = service.previous_spec.take_if(helps)
    {
        crate::data::protection::roll_back(&service.spec, &mut previous);
        let previous_image = service.previous_image.take();
        service.image = service.image_after(&previous, previous_image);
        (service.spec, service.on_trial) = (previous, false);
        if let Some(version) = service.previous_spec_version.take() {
            service.spec_version = version;
        }
        service.update_status = Some(UpdateStatus {
            state: UpdateState::RollbackStarted,
            started_at: Some(wall),
            message: format!("update rolled back {due_to}"),
            ..Default::default()
        });
    } else {
        status.state = UpdateState::Paused;
        status.message = format!("update paused {due_to}");
    }
}
