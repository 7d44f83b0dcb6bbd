//! `plugin install --cluster`: stores one fixed version in the plugin's service, and waits for the nodes.

use super::states::{self, COLUMNS, update_state};
use crate::commands::image::args::auth;
use crate::commands::plugin::privileges::{grant, granted_privileges};
use crate::commands::stack::api;
use crate::format::Listing;
use crate::leaf::Session;
use crate::parse::{list, on, required, text};
use anyhow::{Context, Result, ensure};
use clap::ArgMatches;
use http::{HeaderMap, Method};
use shoal_api_client::{Body, query};
use shoal_api_types::plugin::{PluginConfig, RemotePlugin};
use shoal_api_types::swarm::{GrantedPrivilege, PluginSpec, Service, ServiceSpec};
use shoal_node_core_plugin::settings;

pub async fn install(s: &Session, m: &ArgMatches) -> Result<u8> {
    let remote = required(m, "name")?;
    let (mut plugin, config) = resolve(s, m, remote).await?;
    let name = plugin.name.clone();
    let existing = super::lookup::find(s, &name).await?;
    if let Some(stored) = existing
        .as_ref()
        .and_then(|service| service.spec.task_template.plugin_spec.as_ref())
    {
        keep_settings(stored, &mut plugin, config.as_ref());
    }
    // The same settings in another order are no change.
    plugin
        .env
        .sort_by(|one, other| settings::name_of(one).cmp(settings::name_of(other)));
    let login = match on(m, "with-registry-auth") {
        true => auth(remote),
        false => HeaderMap::new(),
    };
    match existing {
        Some(service) => upgrade(s, service, &plugin, login).await?,
        None => {
            let mut spec = ServiceSpec {
                name: service_name(&name),
                ..Default::default()
            };
            spec.mode.global.get_or_insert_default();
            spec.task_template.runtime = "plugin".into();
            spec.task_template.plugin_spec = Some(plugin.clone().into());
            write(s, None, &spec, login).await?;
        }
    }
    if !on(m, "detach") {
        wait(s, &plugin).await?;
    }
    Ok(0)
}

/// The version that `remote` names now. A daemon of an earlier release reports neither its digest nor its configuration.
async fn resolve(s: &Session, m: &ArgMatches, remote: &str) -> Result<(PluginSpec, Option<PluginConfig>)> {
    let tagged = remote.split('@').next().unwrap_or(remote);
    let env = list(m, "settings");
    let path = query("/shoal/plugins/remote", &[("remote", remote)]);
    let found = s
        .client
        .json_with::<RemotePlugin>(Method::GET, &path, Body::Empty, auth(remote));
    let (pinned, privileges, config) = match found.await {
        Err(error) if error.status() == Some(404) => {
            // Fails too if it is the plugin that was not found.
            let privileges = granted_privileges(s, m, remote).await?;
            if tagged == remote {
                eprintln!(
                    "WARNING: this daemon cannot resolve {remote} to a digest, so nodes may get different versions: upgrade it"
                );
            }
            (remote.to_owned(), privileges, None)
        }
        found => {
            let found = found?;
            settings::for_service(&found.config, &env)
                .map_err(anyhow::Error::msg)
                .with_context(|| format!("could not install plugin {remote}"))?;
            grant(m, remote, &found.privileges)?;
            (
                format!("{tagged}@{}", found.digest),
                found.privileges,
                Some(found.config),
            )
        }
    };
    let privileges = privileges.into_iter().map(|privilege| GrantedPrivilege {
        name: privilege.name,
        description: privilege.description,
        value: privilege.value.into_vec(),
    });
    let plugin = PluginSpec {
        name: text(m, "alias")
            .filter(|alias| !alias.is_empty())
            .unwrap_or(tagged)
            .into(),
        remote: pinned,
        privileges: privileges.collect(),
        disabled: on(m, "disable"),
        env,
        pull_auth: None,
    };
    Ok((plugin, config))
}

/// Prints names only: the values are often credentials.
fn keep_settings(stored: &PluginSpec, plugin: &mut PluginSpec, config: Option<&PluginConfig>) {
    let (kept, dropped) = settings::carried_over(&stored.env, &plugin.env, config);
    for (assignments, text) in [
        (&kept, "Keeping the settings"),
        (
            &dropped,
            "WARNING: this version does not accept, and so loses, the settings",
        ),
    ] {
        let names: Vec<&str> = assignments.iter().map(|entry| settings::name_of(entry)).collect();
        if !names.is_empty() {
            eprintln!("{text} {}", names.join(", "));
        }
    }
    plugin.env.extend(kept);
}

/// Neither a repeated command nor a failed version replaces the spec that a rollback returns to.
async fn upgrade(s: &Session, mut service: Service, plugin: &PluginSpec, login: HeaderMap) -> Result<()> {
    let mut spec = service.spec.clone();
    let template = &mut spec.task_template;
    if plugin.digest().is_some()
        && template.plugin_spec.as_deref() == Some(plugin)
        && !update_state(&service).ends_with("paused")
        && states::read(s, &service)
            .await?
            .iter()
            .all(|state| state.error.is_empty())
    {
        return match login.is_empty() {
            true => Ok(()),
            false => api::renew_login(&s.client, &service, login).await,
        };
    }
    // Distinguishes the new tasks from all earlier ones, including those that were rolled back.
    let tasks = states::tasks(s, &service).await?;
    let counts = tasks.iter().map(|task| task.spec.force_update);
    template.force_update = counts.fold(template.force_update, u64::max).wrapping_add(1);
    template.plugin_spec = Some(plugin.clone().into());
    if update_state(&service) == "paused" && can_roll_back(&service) {
        api::roll_back(&s.client, &service, &[]).await?;
    }
    api::retry(async || {
        service = s.client.get(&format!("/services/{}", service.id)).await?;
        match service.spec == spec {
            true => Ok(()),
            false => write(s, Some(&service), &spec, login.clone()).await,
        }
    })
    .await
}

/// A previous spec without a digest names the same version if its tag was pushed again.
fn can_roll_back(service: &Service) -> bool {
    let remote = |spec: &ServiceSpec| Some(spec.task_template.plugin_spec.as_ref()?.remote.clone());
    let both = service
        .previous_spec
        .as_ref()
        .and_then(remote)
        .zip(remote(&service.spec));
    both.is_some_and(|(previous, current)| current.split('@').next() != Some(previous.as_str()))
}

async fn wait(s: &Session, plugin: &PluginSpec) -> Result<()> {
    let name = &plugin.name;
    loop {
        let service = super::lookup::find(s, name)
            .await?
            .with_context(|| format!("plugin {name} was removed meanwhile"))?;
        ensure!(
            service.spec.task_template.plugin_spec.as_deref() == Some(plugin),
            "plugin {name} was rolled back or changed meanwhile: see `shoal plugin ls --cluster`"
        );
        let states = states::read(s, &service).await?;
        let failed = states.iter().any(|state| !state.error.is_empty());
        if failed || states.iter().all(|state| state.is_settled) {
            Listing {
                columns: COLUMNS,
                id: "Name",
                rows: states::rows(&service, states),
            }
            .print_as("table")?;
            ensure!(
                !failed,
                "plugin {name} failed on a node. {}",
                advice(&service, name)
            );
            return Ok(());
        }
        tokio::time::sleep(api::POLL_INTERVAL).await;
    }
}

fn advice(service: &Service, name: &str) -> String {
    let back = match service.previous_spec {
        None => {
            return format!(
                "That node keeps retrying; undo the installation with `shoal plugin rm --cluster {name}`"
            );
        }
        Some(_) if can_roll_back(service) => {
            format!("go back with `shoal service rollback {}`", service.spec.name)
        }
        Some(_) => "install a version that works".into(),
    };
    format!("The upgrade stops there: remove the cause and repeat this command, or {back}")
}

/// A service's name has at most 63 letters, digits and inner dashes.
fn service_name(plugin: &str) -> String {
    let words = plugin
        .trim_end_matches(":latest")
        .split(|c: char| !c.is_ascii_alphanumeric());
    let words = words
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join("-");
    format!("plugin-{}", &words[words.len().saturating_sub(56)..])
}

async fn write(s: &Session, deployed: Option<&Service>, spec: &ServiceSpec, login: HeaderMap) -> Result<()> {
    for warning in api::write(&s.client, deployed, spec, login).await? {
        eprintln!("{}: {warning}", spec.name);
    }
    Ok(())
}
