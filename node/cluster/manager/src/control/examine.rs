//! `network doctor` of all nodes: each manager asks those whose sessions it holds.

use super::Control;
use async_trait::async_trait;
use shoal_api_backend::{NetworkDoctor, Result};
use shoal_api_types::network::Examined as Shown;
use shoal_api_wire::membership::membership_client::MembershipClient;
use shoal_api_wire::membership::{ExamineRequest, Examined};
use shoal_node_core_cluster::allocator::HostNetworks;
use shoal_raft_objects::NodeState;
use std::collections::HashMap;
use std::time::Duration;

/// Longer than a manager waits for its nodes.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

#[async_trait]
impl NetworkDoctor for Control {
    async fn examine_networks(&self) -> Result<Vec<Shown>> {
        let state = self.manager.ledger.current().await?;
        let mut found = self.examine_nodes(ExamineRequest::default()).await;
        // A node that is down is reported once, and not again by each node whose probes it left unanswered.
        let down = state
            .nodes()
            .iter()
            .filter(|node| node.status.state == NodeState::Down);
        let down: Vec<&str> = down.map(|node| node.id.as_str()).collect();
        for one in found.values_mut() {
            one.differences
                .retain(|finding| !down.iter().any(|id| finding.contains(id)));
        }
        let hosts = HostNetworks::of(&state);
        for overlap in state
            .networks()
            .iter()
            .filter_map(|network| hosts.overlap(network))
        {
            if let Some(node) = found.get_mut(overlap.node.as_str()) {
                node.differences
                    .push(format!("{}; to repair it: {}", overlap.reason, overlap.remedy));
            }
        }
        let shown = state.nodes().iter().map(|node| {
            let found = found.remove(node.id.as_str());
            let error = match node.status.state {
                NodeState::Down => "the node is down",
                _ => "the node is not connected to a manager",
            };
            let found = found.unwrap_or_else(|| Examined {
                error: error.into(),
                ..Examined::default()
            });
            Shown {
                id: node.id.to_string(),
                name: node.description.hostname.clone(),
                differences: found.differences,
                error: found.error,
            }
        });
        Ok(shown.collect())
    }
}

impl Control {
    /// Asks all connected nodes at once, and returns their responses by id.
    pub(super) async fn examine_nodes(&self, request: ExamineRequest) -> HashMap<String, Examined> {
        let me = self.manager.ledger.consensus().me().node.to_string();
        let managers = self.manager.ledger.managers();
        let others = managers.into_iter().filter(|(node, _)| *node != me);
        let others = futures_util::future::join_all(others.map(|(_, addr)| self.examined_by(addr, request)));
        let (here, others) = tokio::join!(self.manager.examiner.ask(&self.manager.sessions, request), others);
        let mut found: HashMap<String, Examined> = HashMap::new();
        for one in here.into_iter().chain(others.into_iter().flatten()) {
            // A session that has just moved may be known to two managers: the one that was answered counts.
            let known = found
                .get(&one.node_id)
                .is_some_and(|known| known.error.is_empty());
            if !known {
                found.insert(one.node_id.clone(), one);
            }
        }
        found
    }

    /// A manager that cannot be asked has no nodes, as far as anybody can know.
    async fn examined_by(&self, addr: String, request: ExamineRequest) -> Vec<Examined> {
        let Ok(channel) = self.manager.ledger.peers.channel(&addr) else {
            return Vec::new();
        };
        let mut client = MembershipClient::new(channel);
        match tokio::time::timeout(CALL_TIMEOUT, client.examine(request)).await {
            Ok(Ok(answer)) => answer.into_inner().nodes,
            _ => Vec::new(),
        }
    }
}
