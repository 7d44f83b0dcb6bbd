//! The requests about the former node of a reinstalled host.

use crate::api::Refused;
use crate::host::Host;
use anyhow::{Context, Result, ensure};
use shoal_api_client::query;
use shoal_api_types::swarm::{Node, NodeSpec, Service};
use shoal_node_core_provision::up::replacement::{self, Inventory, Loss};

/// Returns the node as it was before.
pub(super) async fn update_node(control: &Host, id: &str, edit: impl FnOnce(&mut NodeSpec)) -> Result<Node> {
    let node: Node = control.get(&format!("/nodes/{id}")).await?;
    let mut spec = node.spec.clone();
    edit(&mut spec);
    if spec != node.spec {
        control
            .post(
                &format!("/nodes/{id}/update?version={}", node.meta.version.index),
                &spec,
            )
            .await?;
    }
    Ok(node)
}

/// Fails until the node has left Raft. The leader refuses a demotion that would lose the quorum.
pub(super) async fn retire(control: &Host, former: &Node) -> Result<()> {
    let node = update_node(control, &former.id, replacement::retire).await?;
    ensure!(node.manager_status.is_none(), "it is still a manager");
    Ok(())
}

pub(super) async fn loss(control: &Host, former: &Node, successor: &str) -> Result<Loss> {
    let inventory = inventory(control, former).await;
    let inventory =
        inventory.with_context(|| format!("could not list the data of its former node {}", former.id))?;
    Ok(replacement::loss(former, successor, &inventory))
}

async fn inventory(control: &Host, former: &Node) -> Result<Inventory> {
    let services: Vec<Service> = control.get("/services").await?;
    let global = services
        .iter()
        .filter(|service| service.spec.mode.global.is_some());
    let global: Vec<&String> = global.map(|service| &service.id).collect();
    let filters = serde_json::json!({"service": global, "desired-state": ["running"]}).to_string();
    Ok(Inventory {
        tasks: match global.is_empty() {
            true => Vec::new(),
            false => control.get(&query("/tasks", &[("filters", &filters)])).await?,
        },
        records: match control.get("/shoal/volume-records").await {
            Err(error) if Refused::is_unsupported(&error) => Vec::new(),
            records => records?,
        },
        bound: control
            .get(&format!("/shoal/nodes/{}/bound-replicas", former.id))
            .await?,
        services,
    })
}
