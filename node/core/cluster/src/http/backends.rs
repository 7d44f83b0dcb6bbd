//! Tasks as the proxies see them.

use super::claims::is_routed;
use super::proxies::proxy_nodes;
use crate::allocator::leaves_gap;
use crate::network_entries::is_avoided;
use crate::task::is_desired;
use shoal_node_core_host::task::http_probe;
use shoal_node_core_host::task::routed_port::closed_port;
use shoal_raft_objects::ingress_entry::{BackendEntry, BackendState};
use shoal_raft_objects::labels;
use shoal_raft_objects::{NodeId, NodeState, Service, Task, TaskState};
use shoal_raft_store::State;
use std::net::SocketAddrV4;

pub fn backend(state: &State, task: &Task) -> Option<BackendEntry> {
    let port = port(task).filter(|_| !task.drained)?;
    // A task that serves its first port is better than none, so one route with a wrong port does not take down the others.
    let closed = match task.status.state {
        TaskState::Running => None,
        // So is one that fails its probe, since its other paths may work.
        TaskState::Starting if http_probe::is_failing(&task.status.err) && !is_served(state, task) => None,
        TaskState::Starting => Some(closed_port(&task.status.err).filter(|closed| *closed != port)?),
        _ => return None,
    };
    let mut targets = labels::http_targets(&task.service.labels);
    targets.retain(|(port, _)| closed.is_none() || *port != closed);
    let node = state.node(&task.node_id)?;
    let mut attachments = task.networks.iter();
    let attachment = attachments.find(|on| {
        state
            .network(&on.network)
            .is_some_and(|network| network.spec.ingress)
    })?;
    if node
        .fenced
        .iter()
        .any(|on| (&on.network, on.address) == (&attachment.network, attachment.address))
    {
        return None;
    }
    Some(BackendEntry {
        task: task.id.clone(),
        service: task.service_id.clone(),
        node: task.node_id.clone(),
        address: SocketAddrV4::new(attachment.address, port),
        protocol: labels::http_protocol(&task.service.labels).ok()?,
        targets: Some(targets),
        state: match is_desired(task) {
            false => BackendState::Draining,
            true if closed.is_some() || is_avoided(node) => BackendState::Fallback,
            true => BackendState::Ready,
        },
        urgent: !is_desired(task) && leaves_gap(state, task),
    })
}

/// Whether another task takes the requests of its service.
fn is_served(state: &State, task: &Task) -> bool {
    state
        .tasks_of_service(&task.service_id)
        .any(|other| other.status.state == TaskState::Running && is_desired(other))
}

/// Whether the task fails most requests of a proxy whose report is current.
pub(crate) fn is_failing(state: &State, task: &Task) -> bool {
    let nodes = proxy_nodes(state).filter(|node| node.status.state == NodeState::Ready);
    let mut proxies = nodes.filter_map(|node| state.proxy(&node.id));
    port(task).is_some() && proxies.any(|proxy| proxy.report.failing.contains_key(&task.id))
}

/// As the task's node has reported it.
pub fn port(task: &Task) -> Option<u16> {
    task.status.container.as_ref()?.http_port
}

/// The nodes that are up and may still have requests to a draining task.
pub(crate) fn still_using<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a NodeId> {
    let nodes = backend(state, task).into_iter().flat_map(|_| proxy_nodes(state));
    nodes
        .filter(|node| node.status.state == NodeState::Ready)
        .map(|node| &node.id)
        .filter(|node| {
            state
                .proxy(node)
                .is_none_or(|proxy| !proxy.report.drained.contains(&task.id))
        })
}

/// A task's attachment, port and protocol are fixed at its creation. Other changes of a route, and its removal, replace no task.
pub(crate) fn is_outdated(service: &Service, task: &Task) -> bool {
    is_routed(&service.spec) && labels::http_needs_new_task(&service.spec.labels, &task.service.labels)
}
