//! Tasks of services with the runtime `plugin`. Such a task keeps one managed plugin installed, and enabled unless its spec says
//! otherwise.
//!
//! The plugin belongs to the service, not to the task: stopping or replacing a task leaves it running, so the mounts that it
//! serves survive a drain or a lost session.

use crate::TaskRunner;
use crate::image::{decode, with_logins};
use crate::runner::fatal;
use futures_util::TryStreamExt;
use shoal_api_backend::{Class, Error, Plugins, PullPlugin, Result};
use shoal_api_types::Filters;
use shoal_api_types::auth::AuthConfig;
use shoal_api_types::plugin::{Plugin, same_name};
use shoal_api_types::swarm::PluginSpec;
use shoal_node_agent::{ServiceFilter, TaskError};
use shoal_node_core_plugin::settings;
use shoal_raft_objects::Task;
use std::sync::Arc;
use std::time::Duration;

/// Installs the plugin, or upgrades the one that the service installed earlier.
pub(crate) async fn install(runner: &TaskRunner, task: &Task, spec: &PluginSpec) -> Result<(), TaskError> {
    let (plugins, name) = (&runner.managed_plugins, spec.local_name());
    let request = |auth: Option<AuthConfig>| PullPlugin {
        remote: spec.remote.clone(),
        name: name.to_owned(),
        privileges: spec.privileges.iter().map(Into::into).collect(),
        auth,
        service: Some(task.service_id.to_string()),
        env: spec.env.clone(),
    };
    let installed = find(runner, task, spec).await?;
    // An upgrade interrupts the plugin. Only an update fetches a tag again, and a digest never changes.
    let fetches_again = task.by_update && spec.digest().is_none();
    if installed
        .as_ref()
        .is_some_and(|plugin| !fetches_again && is_current(plugin, spec))
    {
        return Ok(());
    }
    let attempt = |auth| {
        let (request, installed) = (request(auth), installed.as_ref());
        async move {
            match installed {
                Some(plugin) => upgrade(plugins, plugin, request).await,
                None => {
                    plugins
                        .pull(request)
                        .await?
                        .try_for_each(|_| std::future::ready(Ok(())))
                        .await
                }
            }
        }
    };
    let auth = spec.pull_auth.as_deref().and_then(decode);
    let done = with_logins(runner, &spec.remote, auth, attempt).await;
    done.map_err(|error| {
        fatal(format!(
            "could not install plugin {name} from {}: {error}",
            spec.remote
        ))
    })
}

/// The service's plugin, if it is installed. One of that name from a user or another service is an error.
async fn find(runner: &TaskRunner, task: &Task, spec: &PluginSpec) -> Result<Option<Plugin>, TaskError> {
    let (plugins, name) = (&runner.managed_plugins, spec.local_name());
    let all = plugins.list(Filters::new()).await.map_err(fatal)?;
    let Some(plugin) = all.into_iter().find(|plugin| same_name(&plugin.name, name)) else {
        return Ok(None);
    };
    match plugins.service_of(&plugin.id).await.map_err(fatal)? {
        Some(service) if service == task.service_id.as_str() => Ok(Some(plugin)),
        Some(service) => Err(fatal(format!(
            "plugin already exists: {name} was installed by service {service}"
        ))),
        None => Err(fatal(format!(
            "plugin already exists: {name} was installed on this node by a user"
        ))),
    }
}

fn is_current(plugin: &Plugin, spec: &PluginSpec) -> bool {
    same_name(&plugin.plugin_reference, &spec.remote)
        && settings::for_service(&plugin.config, &spec.env).is_ok_and(|wanted| wanted == plugin.settings)
}

/// Enables a plugin again, unless it is defused: after a failed or cancelled upgrade the old version must run.
struct Restore(Option<(Arc<dyn Plugins>, String)>);

impl Drop for Restore {
    fn drop(&mut self) {
        let Some((plugins, id)) = self.0.take() else {
            return;
        };
        shoal_node_spawn::spawn(async move {
            if let Err(error) = set_enabled(plugins.as_ref(), &id, true).await {
                tracing::warn!(plugin = id, %error, "could not enable a plugin after a failed upgrade");
            }
        });
    }
}

async fn upgrade(plugins: &Arc<dyn Plugins>, plugin: &Plugin, request: PullPlugin) -> Result<()> {
    let mut restore = Restore(plugin.enabled.then(|| (plugins.clone(), plugin.id.clone())));
    plugins
        .upgrade(request)
        .await?
        .try_for_each(|_| std::future::ready(Ok(())))
        .await?;
    restore.0 = None;
    Ok(())
}

/// Succeeds if the plugin is in that state already.
async fn set_enabled(plugins: &dyn Plugins, id: &str, enabled: bool) -> Result<()> {
    let changed = match enabled {
        true => plugins.enable(id, Duration::ZERO).await,
        false => plugins.disable(id, true).await,
    };
    match changed {
        Err(error) if error.class == Class::Conflict && plugins.inspect(id).await?.enabled == enabled => {
            Ok(())
        }
        changed => changed,
    }
}

async fn require(runner: &TaskRunner, task: &Task, spec: &PluginSpec) -> Result<Plugin, TaskError> {
    let plugin = find(runner, task, spec)
        .await?
        .ok_or_else(|| fatal("plugin removed"))?;
    let is_replaced = spec
        .digest()
        .is_some_and(|digest| !plugin.plugin_reference.ends_with(digest));
    match is_replaced {
        true => Err(fatal(format!("plugin replaced by {}", plugin.plugin_reference))),
        false => Ok(plugin),
    }
}

/// The upgrade of a cancelled task cannot always be interrupted, and may replace the version that [`install`] has found.
pub(crate) async fn start(runner: &TaskRunner, task: &Task, spec: &PluginSpec) -> Result<(), TaskError> {
    // This waits for such an upgrade, because the changes of a plugin take turns.
    let outcome = apply_state(runner, task, spec).await;
    let installed = find(runner, task, spec).await?;
    if installed.is_none_or(|plugin| is_current(&plugin, spec)) {
        return outcome;
    }
    install(runner, task, spec).await?;
    apply_state(runner, task, spec).await
}

async fn apply_state(runner: &TaskRunner, task: &Task, spec: &PluginSpec) -> Result<(), TaskError> {
    let plugin = require(runner, task, spec).await?;
    set_enabled(runner.managed_plugins.as_ref(), &plugin.id, !spec.disabled)
        .await
        .map_err(fatal)
}

/// Returns once somebody has removed the plugin or changed its state, with Docker's text. The next task undoes that.
pub(crate) async fn wait(runner: &TaskRunner, task: &Task, spec: &PluginSpec) -> TaskError {
    let mut changes = runner.inventory.plugins.changes();
    loop {
        match require(runner, task, spec).await {
            Ok(plugin) if plugin.enabled != spec.disabled => {}
            Ok(plugin) if plugin.enabled => return fatal("plugin enabled"),
            Ok(_) => return fatal("plugin disabled"),
            Err(error) => return error,
        }
        // The runner holds the sender.
        let _ = changes.changed().await;
    }
}

/// A plugin that a volume, network or container still uses is kept, and is an error.
pub(crate) async fn remove_unused(runner: &TaskRunner, keep: &ServiceFilter<'_>) -> Result<()> {
    let plugins = &runner.managed_plugins;
    let mut outcome = Ok(());
    for plugin in plugins.list(Filters::new()).await? {
        let remove = async {
            if plugins
                .service_of(&plugin.id)
                .await?
                .is_none_or(|service| keep(&service))
            {
                return Ok::<(), Error>(());
            }
            if plugin.enabled {
                plugins.disable(&plugin.id, false).await?;
            }
            plugins.remove(&plugin.id, false).await
        };
        outcome = outcome.and(remove.await);
    }
    outcome
}
