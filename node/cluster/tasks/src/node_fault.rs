//! Attribution of a task's failure to its node. Such failures are retried without limit, so a doubtful one is the task's.

use crate::{TaskRunner, network_owner};
use shoal_api_types::container::ContainerInspect;
use shoal_node_agent::TaskError;
use shoal_node_core_host::task::{shared_network, storage_error};
use shoal_node_engine::LEASE_EXPIRED;
use shoal_raft_objects::Task;
use std::time::Duration;

/// A disk that takes longer for the probe counts as failing.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

const INTERRUPTED: &str = "interrupted by a shutdown or crash of its node";

/// Describes the fault of this node that ended a started task, if any.
pub async fn of_exit(runner: &TaskRunner, task: &Task, container: &ContainerInspect) -> Option<String> {
    if is_lease_expiry(task, &container.state.error) {
        return Some(container.state.error.clone());
    }
    // A power cut can take the record of the start.
    let is_lost = container.state.status == "created";
    let is_interrupted = is_lost
        || runner
            .engine
            .was_interrupted(&container.id)
            .await
            .unwrap_or(false);
    if is_interrupted {
        return Some(INTERRUPTED.to_owned());
    }
    let is_orphaned = network_owner::ended_first(runner, container).await;
    is_orphaned.then(|| shared_network::lost(task))
}

pub async fn classify_start(runner: &TaskRunner, task: &Task, error: TaskError) -> TaskError {
    match runner.containers.inspect(&task.name(), false).await {
        Ok(container) if network_owner::ended_first(runner, &container).await => {
            TaskError::NodeFault(shared_network::lost(task))
        }
        _ => classify(runner, task, error).await,
    }
}

pub fn is_lease_expiry(task: &Task, error: &str) -> bool {
    task.lease.is_some() && error.contains(LEASE_EXPIRED)
}

/// A fetch writes only to the image store. A probe could not confirm its error, because the rollback frees the space.
pub async fn classify_fetch(runner: &TaskRunner, task: &Task, error: TaskError) -> TaskError {
    match error {
        TaskError::Fatal(text) if storage_error::is_from_system_call(&text) => TaskError::NodeFault(text),
        other => classify(runner, task, other).await,
    }
}

/// A task's read-only mount or small volume causes the same errors as the node's disk, so that disk must fail a probe too.
pub async fn classify(runner: &TaskRunner, task: &Task, error: TaskError) -> TaskError {
    let TaskError::Fatal(text) = error else {
        return error;
    };
    if is_lease_expiry(task, &text) || storage_error::is_mentioned(&text) && fails_probe(runner).await {
        return TaskError::NodeFault(text);
    }
    TaskError::Fatal(text)
}

async fn fails_probe(runner: &TaskRunner) -> bool {
    let engine = runner.engine.clone();
    let probe = shoal_node_spawn::spawn_blocking(move || engine.probe_storage());
    let Ok(errors) = tokio::time::timeout(PROBE_TIMEOUT, probe).await else {
        return true;
    };
    errors
        .iter()
        .flatten()
        .any(|error| storage_error::is_from_system_call(&error.to_string()))
}
