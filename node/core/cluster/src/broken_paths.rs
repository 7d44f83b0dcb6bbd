//! Broken data paths between two nodes that both still reach others.
//!
//! Either node may be at fault, so neither is blamed. Stateless tasks go to a node without any broken path, where they can lose
//! nothing. A node that reaches no other is a matter of `replacement::lost`.

use crate::replacement::is_serving;
use crate::scheduler::is_impaired;
use shoal_raft_objects::node::DataPath;
use shoal_raft_objects::{Attachment, Node, NodeId, NodeState, ServiceId, Task};
use shoal_raft_store::State;

fn reported<'a>(state: &'a State, node: &NodeId) -> &'a [DataPath] {
    let node = state
        .node(node)
        .filter(|node| node.status.state == NodeState::Ready);
    let underlay = node.and_then(|node| node.description.underlay.as_ref());
    underlay.map_or(&[], |underlay| &underlay.broken_paths)
}

/// Those that both ends report. One end alone may have probed a dead host, or containers that ignore pings.
fn confirmed<'a>(state: &'a State, node: &'a NodeId) -> impl Iterator<Item = &'a DataPath> {
    reported(state, node).iter().filter(move |path| {
        let mut back = reported(state, &path.node).iter();
        back.any(|back| back.node == *node && back.encrypted == path.encrypted)
    })
}

pub(crate) fn has_any(state: &State, node: &NodeId) -> bool {
    confirmed(state, node).next().is_some()
}

/// Whether tasks that avoid broken paths may go to `node`.
pub(crate) fn is_refuge(state: &State, node: &Node) -> bool {
    !is_impaired(node) && !has_any(state, &node.id)
}

/// Whether changes of other nodes and services can cut the task off.
pub(crate) fn may_cut_off(state: &State, task: &Task) -> bool {
    !task.networks.is_empty() && !reported(state, &task.node_id).is_empty()
}

/// Whether the task reaches no replica of a service on its networks, or the visitors of some node reach none of its own.
pub(crate) fn cuts_off(state: &State, task: &Task) -> bool {
    let is_cut_on = |path: &DataPath, on: &Attachment| {
        let network = state.network(&on.network);
        let Some(network) = network.filter(|network| network.spec.encrypted() == path.encrypted) else {
            return false;
        };
        if network.spec.ingress {
            return reaches_none(state, &path.node, &task.service_id, path.encrypted);
        }
        state.tasks_of_node(&path.node).any(|other| {
            other.attached.is_none()
                && other.service_id != task.service_id
                && other.networks.iter().any(|own| own.network == on.network)
                && reaches_none(state, &task.node_id, &other.service_id, path.encrypted)
        })
    };
    confirmed(state, &task.node_id).any(|path| task.networks.iter().any(|on| is_cut_on(path, on)))
}

/// Whether the service has serving tasks, and the paths from `node` to all of them are broken.
fn reaches_none(state: &State, node: &NodeId, service: &ServiceId, encrypted: bool) -> bool {
    let mut serving = state
        .tasks_of_service(service)
        .filter(|task| is_serving(task))
        .peekable();
    serving.peek().is_some()
        && serving.all(|task| {
            confirmed(state, node).any(|path| path.node == task.node_id && path.encrypted == encrypted)
        })
}
