//! Starts a task's container, for the first time or again, and waits until it can take requests.

use crate::prepare::files;
use crate::runner::{TaskRunner, fatal};
use crate::status::{ports, status_of};
use crate::{end, health, listening, network_owner, networks, node_fault, plugin_tasks, probe, volumes};
use shoal_api_backend::Class;
use shoal_node_agent::{SecretsAndConfigs, Started, TaskError};
use shoal_node_core_host::task::{run_options, shared_network, start};
use shoal_node_engine::Lease;
use shoal_raft_objects::Task;
use std::time::Duration;

pub(crate) async fn start(
    runner: &TaskRunner,
    task: &Task,
    secrets_and_configs: &SecretsAndConfigs,
    deadline: Option<Duration>,
) -> Result<Started, TaskError> {
    if let Some(spec) = &task.spec.plugin_spec {
        return plugin_tasks::start(runner, task, spec)
            .await
            .map(|()| Started::default());
    }
    // The daemon may have restarted with a shorter list since the container was created.
    run_options::admit(task, &runner.allowed).map_err(fatal)?;
    let supplied = runner
        .files
        .supply(&task.name(), files(task, secrets_and_configs)?);
    let lease = deadline.map(|deadline| {
        runner.engine.supply_lease(
            task.id.as_str(),
            Lease {
                deadline,
                freezes: task.lease_freezes,
            },
        )
    });
    match runner.containers.start(&task.name()).await {
        Ok(()) => {}
        Err(e) if e.class == Class::NotModified => {}
        // It was started before the daemon was, and has ended since: how, the wait for its end tells.
        Err(e) if e.class == Class::Conflict && has_run(runner, task).await => {}
        Err(e)
            if e.class == Class::NotFound
                && networks::was_missing(&runner.overlays, task, &e.message).await =>
        {
            return Err(TaskError::Temporary(e.message));
        }
        Err(e) => {
            let error = match e.class {
                // It may have run.
                Class::Conflict => fatal(e),
                Class::NotFound if !runner.containers.contains(&task.name()) => fatal(e),
                // Docker's words. They tell the managers that the program has changed no data.
                _ => fatal(format!("starting container failed: {e}")),
            };
            return Err(node_fault::classify_start(runner, task, error).await);
        }
    }
    drop((supplied, lease));
    started(runner, task).await
}

pub(crate) async fn can_restart(runner: &TaskRunner, task: &Task) -> bool {
    let is_applied = |id: &str| matches!(runner.overlays.applied(id), Ok(Some(_)));
    task.networks.iter().all(|on| is_applied(on.network.as_str()))
        && runner.containers.contains(&task.name())
        && network_owner::find(runner, task).await.is_ok()
}

pub(crate) async fn restart(
    runner: &TaskRunner,
    task: &Task,
    secrets_and_configs: &SecretsAndConfigs,
) -> Result<Started, TaskError> {
    run_options::admit(task, &runner.allowed).map_err(fatal)?;
    volumes::check_used(runner, task, &runner.inspect(task).await?).await?;
    let _held = volumes::hold_current(runner, task).await?;
    let _supplied = runner
        .files
        .supply(&task.name(), files(task, secrets_and_configs)?);
    match runner.engine.start_task_again(&task.name()).await {
        Err(e) if e.class != Class::NotModified => Err(fatal(e)),
        _ => started(runner, task).await,
    }
}

pub(crate) async fn await_ready(
    runner: &TaskRunner,
    task: &Task,
    report_delay: &(dyn Fn(String) + Sync),
) -> Result<(), TaskError> {
    if task.spec.plugin_spec.is_some() {
        return Ok(());
    }
    crate::hooks::post_start(runner, task).await?;
    let container = runner.inspect(task).await?;
    let reachable = listening::await_reachable(runner, task, &container, report_delay);
    if !health::is_checked(&container) {
        listening::await_listening(task, container.state.pid).await;
        let serves = reachable.await && probe::await_passed(runner, task, &container, report_delay).await;
        if serves || (task.awaited_ports.is_empty() && !task.awaits_probe) {
            return Ok(());
        }
        // It would get its predecessor's visitors for as long as it counted as running.
        let exit = end::wait(runner, task).await?;
        return match (exit.code, exit.error) {
            (0, _) => Ok(()),
            (code, error) => Err(fatal(start::exit_error(code, error))),
        };
    }
    let (system, containers) = (runner.system.as_ref(), runner.containers.as_ref());
    let ready = async {
        tokio::select! {
            healthy = health::await_healthy(system, containers, task, report_delay) => healthy?,
            never = listening::hasten_health_check(runner, task, &container) => never,
        }
        tokio::select! {
            biased;
            _ = reachable => Ok(()),
            () = health::await_unhealthy(system, containers, task) => Err(fatal(start::UNHEALTHY)),
        }
    };
    tokio::select! {
        ready = ready => ready,
        () = network_owner::await_end(runner, &container) => Err(fatal(shared_network::lost(task))),
    }
}

async fn started(runner: &TaskRunner, task: &Task) -> Result<Started, TaskError> {
    let container = runner.inspect(task).await?;
    Ok(Started {
        container: status_of(task, &container),
        ports: ports(&container),
    })
}

async fn has_run(runner: &TaskRunner, task: &Task) -> bool {
    let container = runner.inspect(task).await;
    let was_started = |error: &str| error.is_empty() || node_fault::is_lease_expiry(task, error);
    container.is_ok_and(|c| c.state.status == "exited" && was_started(&c.state.error))
}
