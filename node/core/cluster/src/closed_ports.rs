//! Ingress ports that nodes cannot open. Tasks still run on such a node, and get requests through the others.

use shoal_node_core_host::restrictions::{Restrictions, message};
use shoal_node_core_network::overlay::host_ports::SSH_PORT;
use shoal_node_core_network::overlay::tunnel_port;
use shoal_raft_objects::{Node, PortConfig, ServiceSpec};
use shoal_raft_store::State;

const NAMED_MAX: usize = 5;

/// Refuses a new port that no node can open.
pub fn check(state: &State, spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<(), String> {
    for port in ingress_ports(spec) {
        let reasons: Option<Vec<String>> = state.nodes().iter().map(|node| reason(node, port)).collect();
        let number = port.published_port;
        let why = match is_between_nodes(state, port) {
            true => Some("the nodes reach each other on it, so choose another published port".to_owned()),
            false => reasons.and_then(|all| all.into_iter().next()),
        };
        if let Some(why) = why
            && !old
                .into_iter()
                .flat_map(ingress_ports)
                .any(|had| had.published_port == number && is_tcp(had) == is_tcp(port))
        {
            return Err(format!("no node can publish port {number}: {why}"));
        }
    }
    Ok(())
}

/// A sentence for each of the first ports that some node cannot open.
pub fn warnings(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let warning = |port: &PortConfig| {
        let nodes = state.nodes().iter();
        let mut closed: Vec<_> = nodes
            .filter_map(|node| Some((node.display_name(), reason(node, port)?)))
            .collect();
        closed.sort();
        let (_, why) = closed.first()?;
        let mut names = Vec::from_iter(closed.iter().take(NAMED_MAX).map(|(name, _)| *name)).join(", ");
        if closed.len() > NAMED_MAX {
            names += &format!(" and {} more", closed.len() - NAMED_MAX);
        }
        Some(format!(
            "Port {} is closed on {names}: {why}.",
            port.published_port
        ))
    };
    let ssh = ingress_ports(spec)
        .find(|port| is_tcp(port) && port.published_port == SSH_PORT)
        .map(|_| format!("Port {SSH_PORT} does not reach the service on nodes whose ssh server needs it; `shoal status` names them."));
    ingress_ports(spec)
        .filter_map(warning)
        .take(NAMED_MAX)
        .chain(ssh)
        .collect()
}

fn is_tcp(port: &PortConfig) -> bool {
    matches!(port.protocol.as_str(), "" | "tcp")
}

fn is_between_nodes(state: &State, port: &PortConfig) -> bool {
    if port.protocol == "udp" {
        let plain = crate::network_entries::port(state);
        return [plain, tunnel_port(plain)].contains(&port.published_port);
    }
    let suffix = format!(":{}", port.published_port);
    let mut managers = state.nodes().iter().filter_map(|node| node.manager.as_ref());
    is_tcp(port) && port.published_port != 0 && managers.any(|manager| manager.addr.ends_with(&suffix))
}

fn ingress_ports(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    let ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.publish_mode != "host")
}

fn reason(node: &Node, port: &PortConfig) -> Option<String> {
    message(Restrictions::of(&node.description)?.against_port(port.published_port, &port.protocol))
}
