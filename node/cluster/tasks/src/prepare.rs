//! Checks that a task can run here, fetches what it needs and creates its container.

use crate::runner::{TaskRunner, fatal};
use crate::{image, networks, node_fault, plugin_tasks, volumes};
use futures_util::TryFutureExt;
use shoal_api_backend::{Class, CreateContainer};
use shoal_node_agent::{SecretsAndConfigs, TaskError};
use shoal_node_core_host::restrictions::{self, TaskNeeds};
use shoal_node_core_host::task::{self, TaskFile, run_options};
use shoal_raft_objects::{Task, TaskState};

pub(crate) async fn fetch(
    runner: &TaskRunner,
    task: &Task,
    secrets_and_configs: &SecretsAndConfigs,
) -> Result<Option<String>, TaskError> {
    if let Some(spec) = &task.spec.plugin_spec {
        if task.lease.is_some() {
            return Err(fatal(
                "a plugin cannot run at most once: remove the label shoal.node-loss",
            ));
        }
        return plugin_tasks::install(runner, task, spec).await.map(|()| None);
    }
    volumes::adopt_from_predecessor(runner, task).await?;
    // What cannot be had is told before anything is fetched or made.
    run_options::admit(task, &runner.allowed).map_err(fatal)?;
    files(task, secrets_and_configs)?;
    if runner.containers.inspect(&task.name(), false).await.is_ok() {
        return Ok(None);
    }
    // A manager of an earlier release schedules without regard to them.
    if let Some(own) = runner.engine.restrictions()
        && let Some(why) = restrictions::message(own.against_task(&TaskNeeds::of(task)))
    {
        return Err(fatal(why));
    }
    for attachment in &task.networks {
        networks::wait(&runner.overlays, attachment.network.as_str()).await?;
    }
    let fetched = crate::project_files::fetch(runner, task).and_then(|()| image::ensure(runner, task));
    match fetched.await {
        Ok(image_id) => Ok(image_id),
        Err(error) => Err(node_fault::classify_fetch(runner, task, error).await),
    }
}

pub(crate) async fn prefetch(runner: &TaskRunner, task: &Task) -> Result<(), TaskError> {
    crate::project_files::fetch(runner, task).await?;
    let image_id = image::ensure(runner, task).await?;
    volumes::check_image(runner, task, image_id.as_deref()).await
}

pub(crate) async fn prepare(
    runner: &TaskRunner,
    task: &Task,
    image_id: Option<String>,
) -> Result<(), TaskError> {
    if task.spec.plugin_spec.is_some() {
        return Ok(());
    }
    if !runner.containers.contains(&task.name())
        && let Err(error) = create(runner, task, image_id).await
    {
        // Without a container, no removal would find the networks that were made for it.
        for network in &task.node_networks {
            networks::forget_own(runner, &network.name).await;
        }
        return Err(node_fault::classify(runner, task, error).await);
    }
    // Its predecessor stops once it is prepared.
    let checked = runner.engine.preflight(&task.name(), file_paths(task)).await;
    checked.map_err(fatal)?;
    // A task that starts at once has nothing to protect.
    if task.desired == TaskState::Ready {
        runner.engine.check_host(&task.name()).await.map_err(fatal)?;
    }
    Ok(())
}

/// Where the task's secrets and configs may be mounted.
fn file_paths(task: &Task) -> Vec<String> {
    let mut paths = vec!["/run/secrets".to_owned()];
    if let Some(spec) = &task.spec.container_spec {
        let secrets = spec.secrets.iter().filter_map(|secret| secret.file.as_ref());
        let configs = spec.configs.iter().filter_map(|config| config.file.as_ref());
        paths.extend(secrets.chain(configs).map(|file| file.name.clone()));
    }
    paths
}

async fn create(runner: &TaskRunner, task: &Task, image_id: Option<String>) -> Result<(), TaskError> {
    let networks = networks::of_task(runner, task).await?;
    let mut request = task::request(task, &networks, &hostname()).map_err(fatal)?;
    let _held = volumes::prepare(runner, task, image_id.as_deref(), &mut request).await?;
    let create = CreateContainer {
        name: task.name(),
        request,
        of_task: true,
        needs_lease: task.lease.is_some(),
        image_id,
        ..CreateContainer::default()
    };
    runner.engine.make_room().await;
    match runner.containers.create(create).await {
        Ok(_) => Ok(()),
        // Made by an earlier attempt whose answer was cut off.
        Err(e) if e.class == Class::Conflict && runner.inspect(task).await.is_ok() => Ok(()),
        Err(e) => Err(fatal(e)),
    }
}

/// The task's secrets and configs as its container gets them.
pub(crate) fn files(
    task: &Task,
    secrets_and_configs: &SecretsAndConfigs,
) -> Result<Vec<TaskFile>, TaskError> {
    let SecretsAndConfigs { secrets, configs } = secrets_and_configs;
    task::files(task, secrets, configs, &hostname()).map_err(fatal)
}

fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
