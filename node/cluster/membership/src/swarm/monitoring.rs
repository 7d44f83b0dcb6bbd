//! This node's membership as `node/monitoring/monitor` reports it. Nothing here needs a leader.

use super::Swarm;
use super::membership::Membership;
use futures_util::future::select_ok;
use shoal_api_backend::{Error, Result};
use shoal_api_types::monitor::RaftStatus;
use shoal_api_wire::channel::MESSAGE_BYTES_MAX;
use shoal_api_wire::engines::FindNodesRequest;
use shoal_api_wire::engines::engines_client::EnginesClient;
use shoal_node_manager::known_nodes;
use shoal_node_metrics::{Labels, Scrape};
use shoal_raft_consensus::State;
use shoal_raft_objects::{NodeId, Now};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tonic::transport::Channel;

pub use shoal_api_wire::engines::Node as NodeAddress;

/// A manager responds from memory.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of a node that is in a swarm.
pub struct MemberStatus {
    pub node_id: String,
    pub certificate_expiry: SystemTime,
    /// A manager holds this node's session.
    pub connected: bool,
    pub raft: Option<RaftStatus>,
}

/// A manager's copy of the cluster's state.
pub struct Replica {
    pub state: State,
    pub now: Now,
    /// With `false` for those that this manager, as the leader, cannot reach.
    pub voters: Vec<(NodeId, bool)>,
}

/// The reason why a manager is not running.
pub struct ManagerFailure {
    pub error: String,
    pub is_disk_full: bool,
}

impl Swarm {
    /// `None` unless this node is its cluster's only manager, and that could not start.
    pub fn only_managers_failure(&self) -> Option<ManagerFailure> {
        let membership = self.membership()?;
        let error = membership.failure()?;
        membership.other_managers().is_empty().then(|| ManagerFailure {
            error,
            is_disk_full: membership.waits_for_space(),
        })
    }

    /// `None` unless this node is a manager that has received the state.
    pub fn replica(&self) -> Option<Replica> {
        let manager = self.membership()?.manager()?;
        let voters = manager
            .ledger
            .consensus()
            .members()
            .into_iter()
            .filter(|member| member.votes);
        Some(Replica {
            state: Some(manager.ledger.state()).filter(|state| state.cluster().is_some())?,
            now: manager.ledger.now(),
            voters: voters
                .map(|member| (member.peer.node, member.reachable != Some(false)))
                .collect(),
        })
    }

    /// `None` outside a swarm.
    pub fn member_status(&self) -> Option<MemberStatus> {
        let membership = self.membership()?;
        let identity = membership.credentials.identity();
        Some(MemberStatus {
            node_id: identity.node.to_string(),
            certificate_expiry: identity.not_after,
            connected: membership.is_connected(),
            raft: membership.manager().map(|manager| manager.raft_status()),
        })
    }

    /// Blocks, in a large cluster for milliseconds.
    pub fn add_metrics(&self, out: &mut Scrape) {
        let membership = self.membership();
        let manager = membership.as_ref().and_then(|membership| membership.manager());
        out.gauge(
            "swarm_node_manager",
            "Whether this node is a manager",
            f64::from(manager.is_some()),
        );
        let Some(membership) = membership else { return };
        let identity = membership.credentials.identity();
        let labels = Labels::new([
            ("node_id", identity.node.as_str()),
            ("swarm_id", identity.cluster.as_str()),
        ]);
        out.gauges("swarm_node_info", "This node and its swarm", [(labels, 1.0)]);
        out.gauge(
            "shoal_node_connected",
            "Whether this node has a session with a manager",
            f64::from(membership.is_connected()),
        );
        let expiry = identity.not_after.duration_since(UNIX_EPOCH).unwrap_or_default();
        out.gauges(
            "shoal_certificate_expiry_timestamp_seconds",
            "Unix time at which a certificate expires",
            [(Labels::new([("certificate", "node")]), expiry.as_secs() as f64)],
        );
        if let Some(manager) = manager {
            manager.add_metrics(out);
        }
    }

    /// All nodes, also those that are down. `None` outside a swarm. A worker that reaches no manager returns its last list.
    pub async fn node_addresses(&self) -> Result<Option<Vec<NodeAddress>>> {
        let Some(membership) = self.membership() else {
            return Ok(None);
        };
        let listed = match membership.manager() {
            Some(manager) => Ok(known_nodes(&manager)),
            None => request_nodes(&membership).await,
        };
        // A manager that has just joined has no state yet, and an earlier version sends no addresses.
        let listed = listed.and_then(|nodes| match nodes.iter().any(|node| !node.addr.is_empty()) {
            true => Ok(nodes),
            false => Err(Error::unavailable(
                "the manager is still starting, or runs an older version of Shoal",
            )),
        });
        let mut last = membership.last_nodes.lock();
        match listed {
            Ok(nodes) => *last = nodes,
            Err(error) if last.is_empty() => return Err(error.context("could not list the nodes")),
            Err(error) => tracing::debug!(%error, "could not list the nodes; using the last list"),
        }
        Ok(Some(last.clone()))
    }
}

/// Prefers the session's manager, whose state is current. Without a quorum there is no session, and any manager will do.
async fn request_nodes(membership: &Membership) -> Result<Vec<NodeAddress>> {
    let no_manager = || Error::unavailable("this node knows no manager yet");
    let agent = membership.agent().ok_or_else(no_manager)?;
    if let Some(channel) = agent.channel()
        && let Ok(nodes) = request_from(channel).await
    {
        return Ok(nodes);
    }
    let managers = agent.managers();
    let channels = managers
        .iter()
        .filter_map(|manager| membership.peers.channel(&manager.addr).ok());
    let requests: Vec<_> = channels.map(|channel| Box::pin(request_from(channel))).collect();
    if requests.is_empty() {
        return Err(no_manager());
    }
    Ok(select_ok(requests).await?.0)
}

async fn request_from(channel: Channel) -> Result<Vec<NodeAddress>> {
    let mut client = EnginesClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let found = super::engines::within(LIST_TIMEOUT, client.find_nodes(FindNodesRequest::default())).await?;
    Ok(found.into_inner().nodes)
}
