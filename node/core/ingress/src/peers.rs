//! The other proxies that a proxy asks, while nodes are out of touch, whether its visitors are better off there.

use shoal_api_types::ingress::IngressSettings;
use shoal_node_core_cluster::http;
use shoal_node_core_network::private::is_private;
use shoal_raft_objects::{ConditionKind, Node, NodeId, NodeState};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

/// Enough to tell a cut from a few failures.
const PEERS_MAX: usize = 4;

/// Omits nodes that are down, so that the survivor of several failures does not take their silence for its own cut.
pub fn of(state: &State, settings: &IngressSettings, own: &NodeId) -> Vec<SocketAddr> {
    let nodes = http::proxy_nodes(state);
    nodes
        .filter(|node| node.id != *own && node.status.state == NodeState::Ready)
        .filter_map(|node| node.status.addr.parse::<IpAddr>().ok())
        .map(|address| SocketAddr::new(address, settings.http_port))
        .take(PEERS_MAX)
        .collect()
}

/// The proxies of nodes that are down or whose data path is broken. Only the private network may have failed, so that includes
/// their public addresses.
pub fn absent(state: &State, settings: &IngressSettings, own: &NodeId) -> Vec<SocketAddr> {
    let is_absent = |node: &Node| {
        node.status.state == NodeState::Down || node.has_condition(ConditionKind::DataPathBroken)
    };
    let addresses = |node: &Node| {
        let all = node
            .description
            .underlay
            .iter()
            .flat_map(|underlay| &underlay.addresses);
        let mut all = all.filter_map(|address| address.split('/').next()?.parse::<IpAddr>().ok());
        let public = all.find(|address| address.is_ipv4() && !is_private(*address));
        BTreeSet::from_iter(node.status.addr.parse().into_iter().chain(public))
    };
    http::proxy_nodes(state)
        .filter(|node| node.id != *own && is_absent(node))
        .take(PEERS_MAX)
        .flat_map(|node| addresses(node))
        .map(|address| SocketAddr::new(address, settings.http_port))
        .collect()
}
