//! One machine at a time acts as a node. A copy of its disk has the same key, so machines are told apart by their boots.
//!
//! The admitted boot is stored with the node. Another one succeeds it, as after a reboot, unless it still responds.

use shoal_raft_objects::node::Boot;
use shoal_raft_objects::{FeatureLevel, Node, NodeDescription, NodeId, NodeState};
use shoal_raft_store::State;
use std::sync::Arc;

const ID_BYTES_MAX: usize = 128;

/// Empty for a build that reports none.
pub fn id(description: &NodeDescription) -> &str {
    let id = description.boot.as_ref().map(|boot| boot.id.as_str());
    id.filter(|id| id.len() <= ID_BYTES_MAX).unwrap_or_default()
}

/// Returns the node if a boot other than `caller` is admitted as it.
pub fn rival<'a>(state: &'a State, node: &NodeId, caller: &str) -> Option<&'a Arc<Node>> {
    let is_other = |node: &&Arc<Node>| !["", caller].contains(&id(&node.description));
    state
        .node(node)
        .filter(is_other)
        .filter(|_| state.managers_support(FeatureLevel::V8))
}

/// The record of a boot that is admitted with this description.
pub fn admitted(reported: &NodeDescription) -> Option<Box<Boot>> {
    let id = id(reported).to_owned();
    (!id.is_empty()).then(|| Box::new(Boot { id, refused: None }))
}

/// The boot to store with a description, which never displaces the admitted one. An older manager would drop it.
pub fn stored(state: &State, known: &Node, reported: &NodeDescription) -> Option<Box<Boot>> {
    let boot = known.description.boot.clone().or_else(|| admitted(reported));
    boot.filter(|_| state.managers_support(FeatureLevel::V8))
}

/// Whether a new boot at `addr` must wait while the host of `known` replies on the data path. At the same address the reply
/// would be its own. The wait ends when the node's tasks are given up.
pub fn yields_to_host(known: &Node, reported: &NodeDescription, addr: &str) -> bool {
    let data_path = match reported.data_path_addr.as_str() {
        "" => addr,
        given => given,
    };
    data_path != known.data_path() && (known.status.state != NodeState::Down || known.hold().is_some())
}
