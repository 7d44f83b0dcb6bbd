//! Ingress ports that rootless nodes cannot open. Tasks still run there, and get requests through the other nodes.

use shoal_node_core_host::restrictions::{Restrictions, message};
use shoal_raft_objects::{Node, PortConfig, ServiceSpec};
use shoal_raft_store::State;

const NAMED_MAX: usize = 5;

/// Refuses a new port that no node can open.
pub fn check(state: &State, spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<(), String> {
    for port in ingress_ports(spec) {
        let reasons: Option<Vec<String>> = state.nodes().iter().map(|node| reason(node, port)).collect();
        let number = port.published_port;
        if let Some([why, ..]) = reasons.as_deref()
            && !old
                .into_iter()
                .flat_map(ingress_ports)
                .any(|had| had.published_port == number)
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
    ingress_ports(spec).filter_map(warning).take(NAMED_MAX).collect()
}

fn ingress_ports(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    let ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    ports.filter(|port| port.publish_mode != "host")
}

fn reason(node: &Node, port: &PortConfig) -> Option<String> {
    message(Restrictions::of(&node.description)?.against_port(port.published_port, &port.protocol))
}
