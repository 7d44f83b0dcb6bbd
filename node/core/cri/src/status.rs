//! A container's state as kubelet understands it, and label selectors.

use shoal_api_cri::{ContainerState, ContainerStatus};
use shoal_node_core_host::lifecycle::{Phase, State, Time};
use std::collections::BTreeMap;

const START_ERROR_CODE: i32 = 128;

/// A container whose start failed has exited: kubelet then reports the reason and replaces it.
pub fn state(state: &State) -> ContainerState {
    match state.phase {
        Phase::Created if state.error.is_empty() => ContainerState::ContainerCreated,
        Phase::Running | Phase::Paused => ContainerState::ContainerRunning,
        _ => ContainerState::ContainerExited,
    }
}

/// The fields of a status that follow from the lifecycle.
pub fn lifecycle(run: &State, created: Time) -> ContainerStatus {
    let status = ContainerStatus {
        state: state(run).into(),
        created_at: created.0,
        started_at: run.started_at.0,
        ..ContainerStatus::default()
    };
    if state(run) != ContainerState::ContainerExited {
        return status;
    }
    let (exit_code, reason) = match run.exit_code {
        _ if run.phase == Phase::Created => (START_ERROR_CODE, "StartError"),
        code if run.oom_killed => (code, "OOMKilled"),
        0 => (0, "Completed"),
        code => (code, "Error"),
    };
    // kubelet's back-off counts from the end, which a failed start does not have.
    ContainerStatus {
        finished_at: run.finished_at.max(created).0,
        exit_code,
        reason: reason.into(),
        message: run.error.clone(),
        ..status
    }
}

pub fn selects(selector: &BTreeMap<String, String>, labels: &BTreeMap<String, String>) -> bool {
    selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}
