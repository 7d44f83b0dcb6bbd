//! Refuses a new port in host mode that a program of the nodes has, such as sshd's. The nodes are asked at the moment of the deploy,
//! because the user may have just stopped that program.

use crate::{constraint, http};
use shoal_api_types::swarm::run_options::{self, Kind};
use shoal_node_core_network::overlay::host_ports::SSH_PORT;
use shoal_raft_objects::{Node, ServiceSpec};
use shoal_raft_store::State;
use std::net::{Ipv4Addr, SocketAddr};

/// A protocol, and the address that a task binds.
pub type HostPort = (String, SocketAddr);

/// How a node reports the port.
pub fn name((protocol, address): &HostPort) -> String {
    format!("{protocol} {address}")
}

/// The spec's fixed ports in host mode, without those that the same deploy may free.
pub fn new_ports(state: &State, spec: &ServiceSpec) -> Vec<HostPort> {
    let ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
    let mut ports = ports
        .filter(|port| port.publish_mode == "host" && port.published_port != 0)
        .peekable();
    // A task on the host's network may listen on any port.
    let is_on_host = |other: &ServiceSpec| {
        let mut targets = other
            .task_template
            .networks
            .iter()
            .map(|network| network.target.as_str());
        targets.any(|id| {
            id == "host"
                || state
                    .network(&id.into())
                    .is_some_and(|own| own.spec.annotations.name == "host")
        })
    };
    let mut deployed = state.services().iter().map(|service| &service.spec);
    if ports.peek().is_none() || deployed.any(|old| http::stack(old) == http::stack(spec) && is_on_host(old))
    {
        return Vec::new();
    }
    let is_clusters = |number: u16| {
        let mut published = state
            .services()
            .iter()
            .flat_map(|service| &service.endpoint.ports);
        published.any(|port| port.published_port == number)
            || http::enabled(state)
                .is_some_and(|own| [own.settings.http_port, own.settings.https_port].contains(&number))
    };
    let settings = run_options::settings(&spec.task_template).unwrap_or_default();
    let bound = settings
        .iter()
        .filter(|setting| setting.option.kind == Kind::PublishAddress);
    let bound = bound.filter_map(|setting| run_options::publish_address(setting.value));
    let mut all = Vec::new();
    for port in ports.filter(|port| !is_clusters(port.published_port)) {
        let own = bound
            .clone()
            .filter(|(_, only)| only.is_none_or(|only| only == port.published_port));
        let mut addresses = Vec::from_iter(own.map(|(address, _)| address));
        if addresses.is_empty() {
            addresses.push(Ipv4Addr::UNSPECIFIED.into());
        }
        let protocol = if port.protocol.is_empty() {
            "tcp"
        } else {
            &port.protocol
        };
        all.extend(
            addresses
                .into_iter()
                .map(|address| (protocol.to_owned(), (address, port.published_port).into())),
        );
    }
    all
}

/// Refuses if no node that may run the service has the port free, or for a global service if any lacks it.
pub fn refusal(
    state: &State,
    spec: &ServiceSpec,
    port: &HostPort,
    holds: impl Fn(&Node) -> bool,
) -> Option<String> {
    let nodes = state.nodes().iter();
    let nodes =
        nodes.filter(|node| node.is_schedulable() && constraint::satisfies(node, &spec.task_template));
    let (holders, free): (Vec<_>, Vec<_>) = nodes.partition(|node| holds(node));
    let first = holders
        .first()
        .filter(|_| free.is_empty() || spec.mode.global.is_some())?;
    let others = match holders.len() - 1 {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let (protocol, number) = (&port.0, port.1.port());
    let remedy = match number {
        SSH_PORT => {
            "publish another port, such as 2222, or first move sshd to another `Port` in /etc/ssh/sshd_config"
        }
        _ => "publish another port, or stop that program, which `ss -lntup` names",
    };
    Some(format!(
        "a program of the host has port {number}/{protocol} on node {}{others}: {remedy}",
        first.display_name()
    ))
}
