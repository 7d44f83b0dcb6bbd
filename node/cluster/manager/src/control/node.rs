//! `/nodes`.

use super::{Control, known_values, label, only};
use crate::authority;
use crate::convert::node::{self as convert, Standing};
use crate::error;
use crate::feature_level;
use crate::manager::Members;
use async_trait::async_trait;
use shoal_api_backend::{Error, Nodes, Result};
use shoal_api_types::Filters;
use shoal_api_types::swarm as api;
use shoal_node_core_cluster::{PROPOSAL_WRITES_MAX, manager_count, roles, volumes};
use shoal_raft_consensus::{Member, State};
use shoal_raft_objects::{Kind, Membership, Node, NodeId, Role, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a removal waits for the node's demotion to take effect.
const DEMOTION_TIMEOUT: Duration = Duration::from_secs(5);
const DEMOTION_INTERVAL: Duration = Duration::from_millis(100);

#[async_trait]
impl Nodes for Control {
    async fn nodes(&self, filters: Filters) -> Result<Vec<api::Node>> {
        known_values(&filters, "role", &["manager", "worker"])?;
        known_values(&filters, "membership", &["accepted", "pending"])?;
        let state = self.manager.ledger.current().await?;
        let members = self.manager.ledger.consensus().members();
        let now = self.manager.ledger.now();
        let listed = state.nodes().iter().filter(|node| wanted(node, &filters));
        Ok(listed
            .map(|node| convert::node(node, standing(node, &members), now))
            .collect())
    }

    async fn daemon_ports(&self) -> Result<Vec<u16>> {
        let state = self.manager.ledger.current().await?;
        let mut ports: Vec<u16> = state
            .nodes()
            .iter()
            .flat_map(|node| node.daemon_ports())
            .collect();
        if let Some(port) = state
            .cluster()
            .and_then(|cluster| u16::try_from(cluster.data_path_port).ok())
        {
            // Encrypted networks use the next port.
            ports.extend([port, port.saturating_add(1)]);
        }
        ports.sort_unstable();
        ports.dedup();
        Ok(ports)
    }

    async fn node(&self, id: &str) -> Result<api::Node> {
        let state = self.manager.ledger.current().await?;
        let node = self.find_node(&state, id)?;
        let members = self.manager.ledger.consensus().members();
        Ok(convert::node(
            &node,
            standing(&node, &members),
            self.manager.ledger.now(),
        ))
    }

    async fn update_node(&self, id: &str, version: u64, spec: api::NodeSpec) -> Result<()> {
        let state = self.manager.ledger.current().await?;
        let node = self.find_node(&state, id)?;
        let mut spec = convert::spec_from(&spec)?;
        crate::convert::check_labels(&spec.labels, &node.spec.labels)?;
        super::labels::check_change(super::labels::Place::Node, &spec.labels, &node.spec.labels)?;
        if spec.role == Role::Worker && node.spec.role == Role::Manager {
            let members = Members(self.manager.ledger.consensus().members());
            roles::may_demote(&state, &members, &node).map_err(error::precondition)?;
            manager_count::keep_as_worker(&state, &mut spec);
        }
        if spec.role == Role::Manager && node.spec.role == Role::Worker {
            let cluster = state.cluster().ok_or_else(error::not_ready)?;
            feature_level::admits(cluster, &node.description, Role::Manager)?;
        }
        let mut changed = Node::clone(&node);
        changed.spec = spec;
        let write = Write::Spec {
            object: changed.into(),
            version,
        };
        self.manager.ledger.write(vec![write]).await?;
        Ok(())
    }

    async fn remove_node(&self, id: &str, force: bool) -> Result<()> {
        let began = Instant::now();
        let (state, node) = loop {
            let state = self.manager.ledger.current().await?;
            let node = self.find_node(&state, id)?;
            let is_being_demoted = node.spec.role == Role::Worker && node.manager.is_some();
            if !is_being_demoted || began.elapsed() > DEMOTION_TIMEOUT {
                break (state, node);
            }
            tokio::time::sleep(DEMOTION_INTERVAL).await;
        };
        let members = Members(self.manager.ledger.consensus().members());
        roles::may_remove(&members, &node, force).map_err(error::precondition)?;
        let cluster = state
            .cluster()
            .ok_or_else(|| Error::not_found("no cluster found"))?;
        let mut has_more = true;
        while has_more {
            let stored = self.manager.ledger.change(|state| {
                let mut writes = volumes::before_removal(state, &node);
                let count = writes.len();
                writes.truncate(PROPOSAL_WRITES_MAX);
                Ok((writes, count))
            });
            has_more = stored.await? > PROPOSAL_WRITES_MAX;
        }
        // Its certificates are refused from the same moment on.
        let writes = vec![
            Write::Update {
                object: authority::banish(cluster, &node).into(),
                touched: cluster.meta.touched,
            },
            Write::Delete {
                kind: Kind::Node,
                id: node.id.to_string(),
                touched: None,
            },
        ];
        self.manager.ledger.write(writes).await?;
        Ok(())
    }
}

impl Control {
    /// By id, by name (a node's own or its host's), by a prefix of the id, or `self`.
    pub(super) fn find_node(&self, state: &State, asked: &str) -> Result<Arc<Node>> {
        let asked = if asked == "self" {
            self.manager.ledger.consensus().me().node.as_str()
        } else {
            asked
        };
        if let Some(node) = state.node(&NodeId::from(asked)) {
            return Ok(node.clone());
        }
        let by = |matches: &dyn Fn(&Node) -> bool| -> Vec<Arc<Node>> {
            state
                .nodes()
                .iter()
                .filter(|node| matches(node))
                .cloned()
                .collect()
        };
        let named = by(&|node| node.spec.name == asked || node.description.hostname == asked);
        if !named.is_empty() {
            return only("node", asked, named);
        }
        only(
            "node",
            asked,
            by(&|node| !asked.is_empty() && node.id.as_str().starts_with(asked)),
        )
    }
}

fn standing(node: &Node, members: &[Member]) -> Option<Standing> {
    let manager = node.manager.as_ref()?;
    let member = members.iter().find(|m| m.peer.id == manager.raft_id);
    Some(match member {
        Some(member) => Standing {
            leader: member.leads,
            reachable: member.confirmed && member.reachable == Some(true),
        },
        None => Standing {
            leader: false,
            reachable: false,
        },
    })
}

fn wanted(node: &Node, filters: &Filters) -> bool {
    let membership = match node.membership {
        Membership::Accepted => "accepted",
        Membership::Pending => "pending",
    };
    let name = if node.spec.name.is_empty() {
        &node.description.hostname
    } else {
        &node.spec.name
    };
    filters.matches_prefix("id", node.id.as_str())
        && filters.matches_prefix("name", name)
        && filters.matches("role", convert::role(node.spec.role))
        && filters.matches("membership", membership)
        && filters.matches_labels("label", label(&node.description.engine_labels))
        && filters.matches_labels("node.label", label(&node.spec.labels))
}
