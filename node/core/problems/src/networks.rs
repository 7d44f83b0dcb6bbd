//! The problems of overlay networks. `shoal network doctor` prints the same findings.

use crate::codes::{NETWORK_FAULT, SUBNET_CHANGING, SUBNET_OVERLAP};
use crate::host;
use ipnet::Ipv4Net;
use shoal_api_types::problems::Problem;
use shoal_node_core_cluster::allocator::{HostNetworks, renumber};
use shoal_raft_objects::{Network, Node, NodeState};
use shoal_raft_store::State;
use std::net::Ipv4Addr;

/// Summarizes the lasting findings of one node.
pub fn of_node(findings: &[String]) -> Option<Problem> {
    let reason = match findings {
        [] => return None,
        [only] => only.clone(),
        [first, others @ ..] => format!("{first} (and {} more)", others.len()),
    };
    Some(Problem {
        hint: "shoal network doctor".into(),
        ..host::about(NETWORK_FAULT.0, NETWORK_FAULT.because(reason))
    })
}

pub(crate) fn problems(state: &State) -> Vec<Problem> {
    let hosts = HostNetworks::of(state);
    let of_network = |network: &Network| {
        let overlap = hosts.overlap(network).map(|overlap| Problem {
            hint: overlap.remedy,
            ..SUBNET_OVERLAP
                .error_if(overlap.hides_host)
                .because(overlap.reason)
        });
        // One id, so that an overlap counts as resolved only when the old subnet is gone.
        Some(Problem {
            id: format!("network/{}/subnet", network.id),
            name: network.spec.annotations.name.clone(),
            object_id: network.id.to_string(),
            ..unfinished_change(state, network).or(overlap)?
        })
    };
    let networks = state.networks().iter().filter(|network| !network.is_deleted());
    let down = state
        .nodes()
        .iter()
        .filter(|node| node.status.state == NodeState::Down);
    let hidden = down.filter_map(|node| hidden_by_bridge(state, node));
    networks
        .filter_map(|network| of_network(network))
        .chain(hidden)
        .collect()
}

/// Another node sends its packets for this one into a local bridge.
fn hidden_by_bridge(state: &State, node: &Node) -> Option<Problem> {
    let address: Ipv4Addr = node.status.addr.parse().ok()?;
    let best = |nets: &[String]| {
        let nets = nets.iter().filter_map(|net| net.parse::<Ipv4Net>().ok());
        nets.filter(|net| net.contains(&address))
            .max_by_key(Ipv4Net::prefix_len)
    };
    let (other, bridge) = state.nodes().iter().find_map(|other| {
        let report = other.description.underlay.as_ref()?;
        let bridge = best(&report.bridges)?;
        let is_used = best(&report.routes).is_none_or(|route| route.prefix_len() < bridge.prefix_len());
        is_used.then(|| (other.display_name(), bridge))
    })?;
    let found = Problem {
        hint: format!("on {other}, remove that network or run: ip route add {address} via GATEWAY"),
        ..SUBNET_OVERLAP.because(format!(
            "its address is in {bridge}, a bridge network of node {other}"
        ))
    };
    Some(host::on_node(
        host::about("bridge", found),
        node.id.as_str(),
        node.display_name(),
    ))
}

fn unfinished_change(state: &State, network: &Network) -> Option<Problem> {
    let (old, name) = (renumber::retired(network)?, &network.spec.annotations.name);
    let left = renumber::progress(state, network);
    let (users, hint) = match left.services.is_empty() {
        true => (
            &left.containers,
            format!("shoal restart {}", left.containers.join(" ")),
        ),
        false => (&left.services, renumber::command(network)),
    };
    (!users.is_empty()).then(|| Problem {
        hint,
        ..SUBNET_CHANGING.because(format!(
            "the old subnet {old} of network {name} is still used by {}",
            users.join(", ")
        ))
    })
}
