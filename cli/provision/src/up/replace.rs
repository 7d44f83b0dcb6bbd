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
    let node = unless_removed(update_node(control, &former.id, replacement::retire).await)?;
    ensure!(node.manager_status.is_none(), "it is still a manager");
    Ok(())
}

pub(super) async fn remove(control: &Host, former: &Node) -> Result<()> {
    // A failed join does not count as down at once.
    let path = format!("/nodes/{}?force={}", former.id, replacement::never_joined(former));
    unless_removed(control.request("DELETE", &path, &[], &[]).await).map(drop)
}

/// The leader or a user may remove a former node while the command runs.
fn unless_removed<T: Default>(result: Result<T>) -> Result<T> {
    match result {
        Err(error) if matches!(error.downcast_ref(), Some(Refused { status: 404, .. })) => Ok(T::default()),
        result => result,
    }
}

pub(super) async fn loss(control: &Host, former: &Node, successor: &str) -> Result<Loss> {
    if replacement::never_joined(former) {
        return Ok(Loss::default());
    }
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
    let node: Option<Node> = unless_removed(control.get(&format!("/nodes/{}", former.id)).await)?;
    Ok(Inventory {
        tasks: match global.is_empty() {
            true => Vec::new(),
            false => control.get(&query("/tasks", &[("filters", &filters)])).await?,
        },
        records: match control.get("/shoal/volume-records").await {
            Err(error) if Refused::is_unsupported(&error) => Vec::new(),
            records => records?,
        },
        bound: match node {
            Some(node) => {
                control
                    .get(&format!("/shoal/nodes/{}/bound-replicas", node.id))
                    .await?
            }
            None => Vec::new(),
        },
        services,
    })
}
