//! Waits for the end of a task's container, stops it and removes it.

use crate::runner::{TaskRunner, fatal};
use crate::status::status_of;
use crate::{health, lingering, network_owner, networks, node_fault, plugin_tasks};
use futures_util::StreamExt;
use shoal_api_backend::{Class, RemoveContainer, StopContainer, WaitCondition};
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::mount::MountType;
use shoal_node_agent::{Exit, TaskError};
use shoal_node_core_host::task::{self, OWN_NETWORKS, TASK_ID, start};
use shoal_raft_objects::{ConditionKind, Task, TaskId};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const HUNG_POLL: Duration = Duration::from_millis(500);

pub(crate) async fn wait(runner: &TaskRunner, task: &Task) -> Result<Exit, TaskError> {
    if let Some(spec) = &task.spec.plugin_spec {
        return Err(plugin_tasks::wait(runner, task, spec).await);
    }
    let name = task.name();
    let mut end = runner
        .containers
        .wait(&name, WaitCondition::NotRunning)
        .await
        .map_err(fatal)?;
    let container = runner.inspect(task).await?;
    let was_running = container.state.running;
    let checked = health::is_checked(&container);
    let unhealthy = async {
        if checked {
            health::await_unhealthy(runner.system.as_ref(), runner.containers.as_ref(), task).await;
        } else {
            std::future::pending::<()>().await;
        }
    };
    let sick = tokio::select! {
        _ = end.next() => false,
        () = unhealthy => true,
        () = network_owner::await_end(runner, &container) => {
            shutdown(runner, task).await?;
            false
        }
    };
    if sick {
        stop_unhealthy(runner, task, &container).await?;
    }
    let container = runner.inspect(task).await?;
    let status = status_of(task, &container);
    let error = match sick {
        true => Some(start::UNHEALTHY.to_owned()),
        // With code 0 the error only says that a full disk did not take the record of the exit.
        false => Some(container.state.error.clone()).filter(|e| !e.is_empty() && status.exit_code != 0),
    };
    let fault = node_fault::of_exit(runner, task, &container).await;
    Ok(Exit {
        code: status.exit_code,
        node_fault: fault.is_some(),
        was_running,
        stopped_by_user: !sick && fault.is_none() && runner.engine.was_stopped(&name),
        error: fault.or(error),
        container: status,
    })
}

pub(crate) async fn shutdown(runner: &TaskRunner, task: &Task) -> Result<(), TaskError> {
    stop(runner, task, stop_options(task)).await
}

async fn stop_unhealthy(
    runner: &TaskRunner,
    task: &Task,
    container: &ContainerInspect,
) -> Result<(), TaskError> {
    let seconds = task::unhealthy::stop_timeout(task, health::may_be_database(task, container));
    let options = StopContainer {
        signal: None,
        timeout: Some(seconds),
    };
    stop(runner, task, options).await
}

async fn stop(runner: &TaskRunner, task: &Task, options: StopContainer) -> Result<(), TaskError> {
    networks::finish_exchanges(runner.containers.as_ref(), task).await;
    crate::hooks::pre_stop(runner, task).await;
    let name = task.name();
    let stopped = tokio::select! {
        stopped = runner.containers.stop(&name, options) => stopped,
        never = lingering::reset(runner, task) => never,
        () = await_unrecorded_end(runner, task) => Ok(()),
    };
    match stopped {
        Ok(()) => Ok(()),
        Err(e) if matches!(e.class, Class::NotFound | Class::NotModified) => Ok(()),
        Err(e) => Err(TaskError::Temporary(e.to_string())),
    }
}

pub(crate) async fn fence(runner: &TaskRunner, task: &Task) -> Result<(), TaskError> {
    let options = stop_options(task);
    let fenced = tokio::select! {
        fenced = runner.engine.fence_task(task.id.as_str(), &options) => fenced,
        () = await_unrecorded_end(runner, task) => Ok(()),
    };
    fenced.map_err(|e| TaskError::Temporary(e.to_string()))
}

/// Returns once a stopping task has no process while the node's disk hangs, which keeps the engine from ending the stop.
async fn await_unrecorded_end(runner: &TaskRunner, task: &Task) {
    // Its volumes stay mounted until then. Only a lease says that the end of its processes is enough.
    if task.lease.is_none() && task.spec.mounts().any(|mount| mount.kind == MountType::Volume) {
        return std::future::pending().await;
    }
    let (began, grace) = (Instant::now(), task::grace_seconds(task).unsigned_abs());
    loop {
        sleep(HUNG_POLL).await;
        let is_hung = runner
            .conditions
            .current()
            .iter()
            .any(|one| one.kind == ConditionKind::DiskHung);
        let is_overdue = began.elapsed().as_secs() > grace;
        if is_hung && runner.engine.is_task_dead(task.id.as_str(), is_overdue).await {
            return;
        }
    }
}

pub(crate) async fn remove(runner: &TaskRunner, task: &TaskId) -> Result<(), TaskError> {
    // More than one only if a creation was cut off and repeated.
    let found = runner.labelled(format!("{TASK_ID}={task}")).await?;
    for container in &found {
        let options = RemoveContainer {
            volumes: true,
            force: true,
            link: false,
        };
        match runner.containers.remove(&container.id, options).await {
            Ok(()) => {}
            // Gone, or going by somebody else's hand.
            Err(e) if matches!(e.class, Class::NotFound | Class::Conflict) => {}
            Err(e) => return Err(TaskError::Temporary(e.to_string())),
        }
    }
    for container in &found {
        if let Some(names) = container.labels.get(OWN_NETWORKS) {
            networks::forget_own(runner, names).await;
        }
    }
    Ok(())
}

fn stop_options(task: &Task) -> StopContainer {
    StopContainer {
        signal: None,
        timeout: Some(task::grace_seconds(task)),
    }
}
