//! `plugin install` and `plugin upgrade`.

use super::privileges::granted_privileges;
use crate::commands::image::args::auth;
use crate::commands::progress;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::terminal::confirm;
use anyhow::{Result, bail};
use clap::{Arg, ArgMatches, Command};
use http::Method;
use serde_json::Value as Json;
use shoal_api_client::{Body, query};
use shoal_api_types::plugin::Plugin;

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["plugin", "install"],
            also: &[],
            about: "Fetch a plugin from its registry and enable it",
            args: |c| {
                super::cluster::install_args(grant_arg(name(c, "PLUGIN")))
                    .arg(Arg::new("settings").value_name("KEY=VALUE").num_args(0..))
                    .arg(one("alias", "string", "Name of the plugin on this host"))
                    .arg(switch("disable", "Leave the plugin disabled"))
            },
            run: |s, m| Box::pin(install(s, m)),
        },
        Leaf {
            path: &["plugin", "upgrade"],
            also: &[],
            about: "Replace a disabled plugin with another version, keeping its settings",
            args: |c| {
                grant_arg(name(c, "PLUGIN"))
                    .arg(Arg::new("remote").value_name("REMOTE"))
                    .arg(switch(
                        "skip-remote-check",
                        "Do not ask for confirmation if REMOTE differs from the plugin's original source",
                    ))
            },
            run: |s, m| Box::pin(upgrade(s, m)),
        },
    ]
}

fn grant_arg(command: Command) -> Command {
    command.arg(switch(
        "grant-all-permissions",
        "Accept the plugin's privileges without asking",
    ))
}

async fn install(s: &Session, m: &ArgMatches) -> Result<u8> {
    if on(m, "cluster") {
        return super::cluster::install(s, m).await;
    }
    let (remote, alias) = (required(m, "name")?, text(m, "alias").unwrap_or_default());
    pull(
        s,
        m,
        &query("/plugins/pull", &[("remote", remote), ("name", alias)]),
        remote,
    )
    .await?;
    let name = match alias {
        "" => remote.split('@').next().unwrap_or(remote),
        alias => alias,
    };
    let settings = list(m, "settings");
    if !settings.is_empty()
        && let Err(error) = s
            .client
            .post_json(&format!("/plugins/{name}/set"), &settings)
            .await
    {
        // So that the corrected command can be run again.
        s.client.delete(&format!("/plugins/{name}")).await?;
        return Err(error.into());
    }
    if !on(m, "disable") {
        s.client
            .post(&format!("/plugins/{name}/enable?timeout=0"))
            .await?;
    }
    println!("Installed plugin {remote}");
    Ok(0)
}

async fn upgrade(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = required(m, "name")?;
    let plugin: Plugin = s.client.get(&format!("/plugins/{name}/json")).await?;
    if plugin.enabled {
        bail!("plugin {} must be disabled before it is upgraded", plugin.name);
    }
    let origin = plugin.plugin_reference.as_str();
    let remote = text(m, "remote").unwrap_or(origin);
    if !shoal_api_types::plugin::same_name(remote, origin)
        && !on(m, "skip-remote-check")
        && !confirm(&format!(
            "The plugin came from {origin}. Replace it with {remote}?"
        ))?
    {
        bail!("plugin {} was not upgraded", plugin.name);
    }
    pull(
        s,
        m,
        &query(&format!("/plugins/{name}/upgrade"), &[("remote", remote)]),
        remote,
    )
    .await?;
    println!("Upgraded plugin {name} to {remote}");
    Ok(0)
}

async fn pull(s: &Session, m: &ArgMatches, path: &str, remote: &str) -> Result<()> {
    let body = Body::json(&granted_privileges(s, m, remote).await?)?;
    let lines = s
        .client
        .lines::<Json>(Method::POST, path, body, auth(remote))
        .await?;
    progress::show(lines, false).await.map(drop)
}
