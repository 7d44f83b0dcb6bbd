//! Which other nodes a node is told of.
//!
//! In a full mesh each node knows all others, which costs the managers the square of the cluster's size. So a large cluster
//! tells a node only of those that it needs: see `network_entries` for networks, and [`image_peers`].

use shoal_raft_objects::{ClusterSpec, Node, NodeId};
use shoal_raft_store::State;
use std::sync::Arc;

/// The cluster's label that holds the number of nodes up to which it is a full mesh.
pub const LIMIT_LABEL: &str = shoal_api_types::labels::FULL_MESH_NODES;
const LIMIT: usize = 256;
/// On either side of a node in the order of ids.
const RING_PEERS: usize = 8;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the label {LIMIT_LABEL} must be a number of nodes, not {0:?}")]
pub struct InvalidLimit(String);

pub fn limit(spec: &ClusterSpec) -> Result<usize, InvalidLimit> {
    let parse = |text: &String| text.parse().map_err(|_| InvalidLimit(text.clone()));
    spec.annotations.labels.get(LIMIT_LABEL).map_or(Ok(LIMIT), parse)
}

pub fn is_full(view: &State) -> bool {
    let limit = view.cluster().and_then(|cluster| limit(&cluster.spec).ok());
    view.nodes().len() <= limit.unwrap_or(LIMIT)
}

/// The nodes that `node` exchanges images with, itself included, in the order of ids. Between workers the relation is mutual,
/// since a worker answers only those that it was told of.
pub fn image_peers<'a>(view: &'a State, node: &NodeId) -> Vec<&'a Arc<Node>> {
    let nodes = view.nodes();
    if is_full(view) {
        return nodes.iter().collect();
    }
    let ring = nodes
        .around(node)
        .take(RING_PEERS)
        .chain(nodes.around(node).rev().take(RING_PEERS));
    let mut peers: Vec<_> = ring.chain(view.managers()).chain(view.node(node)).collect();
    peers.sort_by_key(|peer| &peer.id);
    peers.dedup_by(|a, b| a.id == b.id);
    peers
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::{Proposal, Write};

    #[test]
    fn image_peers_of_a_large_cluster_are_few_and_mutual() {
        let node = |n: usize| Node {
            id: n.to_string().into(),
            ..Node::default()
        };
        let writes = (0..=LIMIT).map(|n| Write::Create(node(n).into())).collect();
        let mut view = State::default();
        view.apply(
            1,
            &Proposal {
                writes,
                ..Proposal::default()
            },
        );
        for node in view.nodes().iter() {
            let peers = image_peers(&view, &node.id);
            assert_eq!(peers.len(), 2 * RING_PEERS + 1);
            assert!(
                peers
                    .iter()
                    .all(|peer| image_peers(&view, &peer.id).contains(&node))
            );
        }
    }
}
