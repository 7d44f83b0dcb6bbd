//! The rules of private ports, for the table of containers' ports and that of services' ports.

use shoal_node_core_network::private::{NETWORKS, PrivatePorts};
use std::net::IpAddr;

use crate::expression::{Expressions, Verdict};
use crate::links::CONTAINERS_GROUP;

pub(crate) const CHAIN: &str = "private";
/// The chain is of the kind `nat`, so it sees only a connection's first packet. It precedes all redirects, and the daemon's
/// own sockets too.
pub(crate) const PRIORITY: i32 = -103;

/// Each with its description.
pub(crate) fn rules(private: &PrivatePorts) -> Vec<(String, Expressions)> {
    if private.ports.is_empty() {
        return Vec::new();
    }
    let new = Expressions::new;
    let nodes = private.nodes.iter().map(|node| IpAddr::V4(*node).into());
    let sources = NETWORKS.into_iter().chain(nodes);
    let admitted = sources
        .map(|net| (format!("from {net}"), new().source_in(net)))
        .chain([("from containers".into(), new().arrives_by_group(CONTAINERS_GROUP))])
        .map(|(what, rule)| (what, rule.verdict(Verdict::Accept)));
    let closed = private.ports.iter().map(|&(protocol, port)| {
        let rule = new().target_port(protocol, port).target_local();
        (
            format!("no others to {port}/{protocol}"),
            rule.verdict(Verdict::Drop),
        )
    });
    admitted.chain(closed).collect()
}
