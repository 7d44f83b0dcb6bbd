//! The check before the encryption of networks in use changes, so that a closed port causes no outage.

use super::Control;
use crate::error;
use shoal_api_backend::{Error, Result};
use shoal_api_wire::membership::ExamineRequest;
use shoal_node_core_network::overlay::tunnel_port;
use shoal_raft_objects::FeatureLevel;

const FAULTS_SHOWN_MAX: usize = 5;

impl Control {
    /// Fails unless the nodes in service reach each other on the port that they would then use. Takes a few seconds.
    pub(super) async fn check_data_port(&self, encrypt: bool) -> Result<()> {
        let state = self.manager.ledger.current().await?;
        let nodes = || state.nodes().iter().filter(|node| node.is_in_service());
        // Such a node cannot take part. The caller's check of the feature level names it.
        if nodes().any(|node| node.description.feature_level() < FeatureLevel::V8) {
            return Ok(());
        }
        let vxlan_port = state.cluster().ok_or_else(error::not_ready)?.data_path_port;
        let vxlan_port = u16::try_from(vxlan_port).map_err(Error::internal)?;
        let (port, change) = match encrypt {
            true => (tunnel_port(vxlan_port), "on, so traffic is still NOT encrypted"),
            false => (vxlan_port, "off"),
        };
        let suffix = format!(":{port}");
        let found = self.examine_nodes(ExamineRequest { tunnel_port: true }).await;
        let failed = nodes().filter_map(|node| {
            let why = found
                .get(node.id.as_str())
                .map_or("it is not connected to a manager", |own| &own.error);
            (!why.is_empty())
                .then(|| format!("could not test {port}/udp on node {}: {why}", node.display_name()))
        });
        refuse(change, failed, "repair or remove these nodes")?;
        let blocked = nodes().filter_map(|node| {
            let unheard = found.get(node.id.as_str())?.differences.iter();
            let sender = unheard
                .filter_map(|path| state.node(&path.strip_suffix(&suffix)?.into()))
                .find(|sender| sender.is_in_service())?;
            Some(format!(
                "node {} ({}) receives nothing from {} on {port}/udp",
                node.display_name(),
                node.data_path(),
                sender.display_name()
            ))
        });
        refuse(
            change,
            blocked,
            "open that port between all nodes, in the hosts' and the provider's firewalls",
        )
    }
}

fn refuse(change: &str, faults: impl Iterator<Item = String>, remedy: &str) -> Result<()> {
    let faults: Vec<_> = faults.take(FAULTS_SHOWN_MAX).collect();
    if faults.is_empty() {
        return Ok(());
    }
    Err(error::precondition(format!(
        "could not turn encryption {change}: {}; {remedy}, and repeat the command",
        faults.join("; ")
    )))
}
