//! What becomes of a cluster's objects when one manager starts over with them.

use shoal_raft_objects::node::ManagerStatus;
use shoal_raft_objects::{Node, NodeId, NodeState, Role};
use shoal_raft_store::State;
use std::time::Duration;

/// Added to the heartbeat grace after a recovery. An agent waits 3 s for each dead manager before it asks the survivor, and
/// its tasks must not be replaced meanwhile.
const RETURN: Duration = Duration::from_secs(20);

/// All nodes as they are once `survivor` is the only manager. The other managers become workers and keep their tasks.
pub fn nodes_with_one_manager(state: &State, survivor: &NodeId, manager: &ManagerStatus) -> Vec<Node> {
    let changed = state.nodes().iter().map(|node| {
        let mut node = Node::clone(node);
        (node.role, node.manager) = match node.id == *survivor {
            true => (Role::Manager, Some(manager.clone())),
            false => (Role::Worker, None),
        };
        node.spec.role = node.role;
        if node.status.state == NodeState::Ready {
            // A node's grace begins no earlier than this.
            node.status.since = state.clock().after(RETURN);
        }
        node
    });
    changed.collect()
}
