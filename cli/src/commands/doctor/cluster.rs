//! Gathers a cluster's state through its API, and each host's findings over ssh.

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use shoal_api_client::{Client, query};
use shoal_api_types::swarm::Node;
use shoal_api_types::system::Info;
use shoal_cli_provision::doctor;
use shoal_node_core_doctor::cluster::{self, State};
use shoal_node_core_doctor::{Finding, Status};
use shoal_node_core_provision::{Destination, SSH_LABEL};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The findings of each node under its name, and then those of the cluster under an empty name.
pub async fn examine(client: &Client) -> Result<Vec<(String, Vec<Finding>)>> {
    let mut client = client.clone();
    client.negotiate().await?;
    let info: Info = client.get("/info").await.context("could not query the daemon")?;
    let mut state = read_state(&client, &info).await;
    let mut nodes = state.nodes.clone().unwrap_or_else(|_| {
        let mut own = Node {
            id: info.swarm.node_id.clone(),
            ..Node::default()
        };
        own.description.hostname.clone_from(&info.name);
        vec![own]
    });
    nodes.sort_by(|a, b| a.description.hostname.cmp(&b.description.hostname));
    let url = client.target().to_string();
    let destination = |node: &Node| {
        Destination::of(node).or_else(|| {
            url.strip_prefix("ssh://")
                .filter(|_| node.id == info.swarm.node_id)?
                .parse()
                .ok()
        })
    };
    let known: Vec<_> = nodes
        .iter()
        .filter_map(|node| Some((destination(node)?, node.id.as_str())))
        .collect();
    let mut results = doctor::examine(&known).await.into_iter();
    let mut sections = Vec::new();
    for node in &nodes {
        let findings = match destination(node).and_then(|_| results.next()) {
            Some(Ok(examined)) => {
                state.infos.extend(examined.info);
                examined.findings
            }
            Some(Err(error)) => skipped(node, &error.to_string()),
            None => skipped(node, "its ssh address is not known"),
        };
        sections.push((node.description.hostname.clone(), findings));
    }
    sections.push((String::new(), cluster::examine(&state)));
    Ok(sections)
}

fn skipped(node: &Node, error: &str) -> Vec<Finding> {
    let mut general = "run `sudo shoal doctor` there".to_owned();
    if !node.id.is_empty() {
        general += &format!(
            ", or record its address with `shoal node update --label-add {SSH_LABEL}=USER@HOST {}`",
            node.id
        );
    }
    let (why, fix) = error.split_once("fix: ").unwrap_or((error, &general));
    let why = Vec::from_iter(why.split_whitespace()).join(" ");
    Finding::of_check(
        "host",
        vec![Status::Skipped.finding(format!("could not check the host: {why}"), fix)],
        "",
    )
}

async fn read_state(client: &Client, info: &Info) -> State {
    let everywhere = query("/containers/json", &[("filters", r#"{"node":["all"]}"#)]);
    // Without a leader each request waits, and against an older daemon each parallel one would be a login.
    let mut reader = Reader { client, outage: None };
    let is_cluster = info.swarm.local_node_state != "inactive";
    let problems = reader.get("/shoal/problems").await;
    let nodes = reader.get("/nodes").await;
    reader.outage = nodes.as_ref().err().filter(|_| is_cluster).cloned();
    State {
        is_cluster,
        problems,
        nodes,
        swarm: reader.get("/swarm").await,
        services: reader.get("/services").await,
        containers: reader.get(&everywhere).await,
        volumes: reader.get("/shoal/volume-records").await,
        targets: reader.get("/shoal/backups/targets").await,
        backups: reader.get("/shoal/backups").await,
        webhooks: reader.get("/shoal/webhooks").await,
        users: reader.get("/shoal/users").await,
        infos: vec![info.clone()],
    }
}

struct Reader<'a> {
    client: &'a Client,
    /// The error for all further requests.
    outage: Option<String>,
}

impl Reader<'_> {
    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, String> {
        if let Some(error) = &self.outage {
            return Err(error.clone());
        }
        match tokio::time::timeout(TIMEOUT, self.client.get(path)).await {
            Ok(response) => response.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no response to GET {path} within {TIMEOUT:?}")),
        }
    }
}
