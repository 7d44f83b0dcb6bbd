//! A stack's project files: a deploy waits for their first spare copies before a service names them.

use super::Resolver;
use super::spares::{count, replenish};
use crate::feature_level::{self, Scope};
use crate::ledger::Ledger;
use shoal_api_backend::{Class, Error, Result};
use shoal_api_types::swarm::ProjectFileCopies;
use shoal_node_core_cluster::images::nodes_to_query;
use shoal_node_core_cluster::images::spares::Need;
use shoal_node_core_host::project_files::{self, Reference};
use shoal_raft_objects::{FeatureLevel, NodeId, ServiceSpec};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Copies that take longer continue in the background.
const COPY_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) async fn replicate(resolver: &Resolver, stack: &str, digest: &str) -> Result<ProjectFileCopies> {
    let id = Reference::new(stack, digest).map_err(Error::invalid)?.image_id();
    require_level(&resolver.ledger).await?;
    let state = resolver.ledger.state();
    let nodes: Vec<NodeId> = nodes_to_query(&state, &id)
        .iter()
        .map(|node| node.id.clone())
        .collect();
    let (reports, fetchers) = replenish(resolver, &state, &id, &Need::default(), &nodes).await;
    let holders = reports.iter().filter(|(_, report)| !report.images.is_empty());
    let mut holders: Vec<NodeId> = holders.map(|(node, _)| node.clone()).collect();
    if holders.is_empty() {
        return Err(Error::new(
            Class::NotFound,
            format!("no node has the project files {digest}"),
        ));
    }
    let mut warnings = Vec::new();
    if fetchers.is_none() && state.nodes().len() > 1 {
        warnings
            .push("other nodes cannot copy the files, because cluster-access is false on their node".into());
    }
    let mut pending = fetchers.unwrap_or_default();
    let deadline = Instant::now() + COPY_TIMEOUT;
    while !pending.is_empty() && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        let reports = count(resolver, &id, &pending).await;
        let has_copy = |node: &mut NodeId| reports.get(node).is_some_and(|report| !report.images.is_empty());
        holders.extend(pending.extract_if(.., has_copy));
    }
    let names = |nodes: &[NodeId]| -> Vec<String> {
        let nodes = nodes.iter().filter_map(|node| state.node(node));
        nodes.map(|node| node.display_name().to_string()).collect()
    };
    if !pending.is_empty() {
        warnings.push(format!(
            "the spare copy on {} is not complete yet",
            names(&pending).join(", ")
        ));
    }
    Ok(ProjectFileCopies {
        nodes: names(&holders),
        warnings,
    })
}

/// Refuses project files of another stack, and any while a node could not use them.
pub(crate) async fn check(ledger: &Ledger, spec: &ServiceSpec) -> Result<()> {
    let stack = spec.labels.get("com.docker.stack.namespace").map(String::as_str);
    let mut uses_files = false;
    for mount in spec.task_template.mounts() {
        project_files::check_mount(mount, stack).map_err(Error::invalid)?;
        uses_files |= project_files::seed(mount).is_some() || project_files::of_mount(mount).is_some();
    }
    match uses_files {
        true => require_level(ledger).await,
        false => Ok(()),
    }
}

async fn require_level(ledger: &Ledger) -> Result<()> {
    feature_level::require(
        ledger,
        Scope::Nodes,
        FeatureLevel::V5,
        "a stack with project folders",
    )
    .await
}
