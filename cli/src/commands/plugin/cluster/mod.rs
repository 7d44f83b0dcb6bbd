//! `plugin install`, `ls` and `rm` with `--cluster`: a global service with the runtime `plugin` installs it on every node.

use super::install::granted_privileges;
use crate::app::Session;
use crate::commands::image::auth;
use crate::commands::parse::*;
use crate::format::{Column, Listing};
use anyhow::{Context, Result, bail};
use clap::{Arg, ArgMatches, Command};
use http::{HeaderMap, Method};
use serde_json::{Value as Json, json};
use shoal_api_client::Body;
use shoal_api_types::plugin::same_name;
use shoal_api_types::swarm::{Node, Service, Task};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const COLUMNS: &[Column] = &[
    Column("NAME", "Name"),
    Column("NODE", "Node"),
    Column("STATE", "State"),
    Column("REMOTE", "Remote"),
    Column("ERROR", "Error"),
];

pub fn arg(help: &'static str) -> Arg {
    switch("cluster", help)
}

pub fn install_args(command: Command) -> Command {
    command
        .arg(arg(
            "Install or upgrade the plugin on every node of the swarm, including nodes that join later",
        ))
        .arg(
            switch("detach", "With --cluster: do not wait for the nodes")
                .short('d')
                .requires("cluster"),
        )
        .arg(
            switch(
                "with-registry-auth",
                "With --cluster: send this client's registry login to the nodes",
            )
            .requires("cluster"),
        )
}

pub async fn install(s: &Session, m: &ArgMatches) -> Result<u8> {
    let remote = required(m, "name")?;
    let name = text(m, "alias").filter(|alias| !alias.is_empty());
    let name = name.unwrap_or(remote.split('@').next().unwrap_or(remote));
    let existing = find(s, name).await?;
    let mut spec = match &existing {
        Some(service) => serde_json::to_value(&service.spec)?,
        None => {
            json!({"Name": service_name(name), "Mode": {"Global": {}}, "TaskTemplate": {"Runtime": "plugin"}})
        }
    };
    // Forced, so that a tag is fetched again. It also tells the new tasks from the old ones.
    let version = existing
        .as_ref()
        .map_or(0, |service| service.spec.task_template.force_update + 1);
    spec["TaskTemplate"]["ForceUpdate"] = json!(version);
    spec["TaskTemplate"]["PluginSpec"] = json!({
        "name": name,
        "remote": remote,
        "privileges": granted_privileges(s, m, remote).await?,
        "disabled": on(m, "disable"),
        "env": list(m, "settings"),
    });
    let path = match &existing {
        Some(service) => format!(
            "/services/{}/update?version={}",
            service.id, service.meta.version.index
        ),
        None => "/services/create".to_owned(),
    };
    let login = if on(m, "with-registry-auth") {
        auth(remote)
    } else {
        HeaderMap::new()
    };
    let _: Json = s
        .client
        .json_with(Method::POST, &path, Body::json(&spec)?, login)
        .await?;
    if on(m, "detach") {
        return Ok(0);
    }
    loop {
        let service = find(s, name)
            .await?
            .with_context(|| format!("plugin {name} was removed meanwhile"))?;
        let states = states(s, &service, Some(version)).await?;
        let failed = states.iter().any(|state| !state.error.is_empty());
        if failed || states.iter().all(|state| state.is_settled) {
            Listing {
                columns: COLUMNS,
                id: "Name",
                rows: rows(&service, states),
            }
            .print_as("table")?;
            if failed {
                bail!(
                    "plugin {name} failed on a node, which keeps retrying; undo it with `shoal plugin rm --cluster {name}`"
                );
            }
            return Ok(0);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

pub async fn ls(s: &Session, m: &ArgMatches) -> Result<u8> {
    if !list(m, "filter").is_empty() {
        bail!("--filter cannot be used with --cluster");
    }
    let mut all = Vec::new();
    for service in services(s).await? {
        let states = states(s, &service, None).await?;
        all.extend(
            rows(&service, states)
                .into_iter()
                .take(if m.get_flag("quiet") { 1 } else { usize::MAX }),
        );
    }
    Listing::show(m, COLUMNS, "Name", all)
}

pub async fn rm(s: &Session, m: &ArgMatches) -> Result<u8> {
    if on(m, "force") {
        bail!("--force cannot be used with --cluster: each node removes the plugin once nothing uses it");
    }
    for name in list(m, "names") {
        let service = find(s, &name)
            .await?
            .with_context(|| format!("plugin {name:?} is not installed on the cluster"))?;
        s.client.delete(&format!("/services/{}", service.id)).await?;
        println!("{name}");
    }
    Ok(0)
}

async fn services(s: &Session) -> Result<Vec<Service>> {
    Ok(s.client
        .get(&filtered("/services", &["runtime=plugin".to_owned()])?)
        .await?)
}

async fn find(s: &Session, name: &str) -> Result<Option<Service>> {
    let is_named = |service: &Service| {
        let plugin = service.spec.task_template.plugin_spec.as_ref();
        service.spec.name == name || plugin.is_some_and(|plugin| same_name(plugin.local_name(), name))
    };
    Ok(services(s).await?.into_iter().find(is_named))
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

/// The plugin on one node.
struct State {
    node: String,
    state: String,
    error: String,
    /// Nothing more is expected to happen there.
    is_settled: bool,
}

/// With `version`, only the tasks of that `ForceUpdate` count.
async fn states(s: &Session, service: &Service, version: Option<u64>) -> Result<Vec<State>> {
    let filters = ["runtime=plugin".to_owned(), format!("service={}", service.id)];
    let mut tasks: Vec<Task> = s.client.get(&filtered("/tasks", &filters)?).await?;
    tasks.retain(|task| version.is_none_or(|version| task.spec.force_update == version));
    tasks.sort_by_key(|task| std::cmp::Reverse(task.meta.version.index));
    let nodes: Vec<Node> = s.client.get("/nodes").await?;
    let constrained = service
        .spec
        .task_template
        .placement
        .as_ref()
        .is_some_and(|p| !p.constraints.is_empty());
    let mut states: Vec<State> = nodes
        .iter()
        .map(|node| state(node, &tasks, constrained))
        .collect();
    states.sort_by(|one, other| one.node.cmp(&other.node));
    Ok(states)
}

/// `tasks` are sorted newest first.
fn state(node: &Node, tasks: &[Task], constrained: bool) -> State {
    let own = || tasks.iter().filter(|task| task.node_id == node.id);
    let running = own().next().filter(|task| task.status.state == "running");
    let error = own().map(|task| &task.status.err).find(|error| !error.is_empty());
    let (state, error, is_settled) = match (running, error) {
        _ if node.status.state != "ready" => (format!("node is {}", node.status.state), None, true),
        (Some(task), _)
            if task
                .spec
                .plugin_spec
                .as_ref()
                .is_some_and(|plugin| plugin.disabled) =>
        {
            ("disabled".into(), None, true)
        }
        (Some(_), _) => ("enabled".into(), None, true),
        _ if node.spec.availability != "active" => (
            format!("node availability is {}", node.spec.availability),
            None,
            true,
        ),
        (None, Some(error)) => ("failed".into(), Some(error), true),
        (None, None) if constrained && own().next().is_none() => ("no task".into(), None, true),
        (None, None) => ("installing".into(), None, false),
    };
    State {
        node: node.description.hostname.clone(),
        state,
        error: error.cloned().unwrap_or_default(),
        is_settled,
    }
}

fn rows(service: &Service, states: Vec<State>) -> Vec<Json> {
    let plugin = service.spec.task_template.plugin_spec.clone().unwrap_or_default();
    let row = |state: State| {
        json!({
            "Name": plugin.local_name(), "Remote": plugin.remote, "Service": service.spec.name,
            "Node": state.node, "State": state.state, "Error": state.error,
        })
    };
    states.into_iter().map(row).collect()
}
