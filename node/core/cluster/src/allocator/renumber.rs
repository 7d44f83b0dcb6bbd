//! Moves a running overlay network to another IPv4 subnet.
//!
//! The old subnet is *retired*: it stays on the same link with its virtual IPs, so old and new tasks reach each other while the
//! services restart. The leader removes it with its last task.

use super::networks::{self, Error, SubnetRequest};
use super::pool::address_usage;
use super::subnets::{self, Size};
use super::underlay::HostNetworks;
use crate::orchestrator::{is_dirty, stopping, update};
use crate::task::{is_on_lost_node, is_over, is_wanted};
use ipnet::{IpNet, Ipv4Net};
use serde_json::json;
use shoal_api_types::network::NetworkUpdateResponse;
use shoal_api_types::swarm::ServiceCommand;
use shoal_node_core_host::task::addresses;
use shoal_node_core_network::ipam::overlaps;
use shoal_raft_objects::network::ORIGINAL_SUBNET;
use shoal_raft_objects::{Network, Now, Service, Task};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

const AUTO: &str = "auto";

/// The subnet from which addresses are assigned.
pub(super) fn current(network: &Network) -> Option<Ipv4Net> {
    network
        .subnets
        .iter()
        .find_map(|subnet| subnet.subnet.parse().ok())
}

pub fn retired(network: &Network) -> Option<Ipv4Net> {
    network
        .subnets
        .iter()
        .find(|subnet| subnet.retired)?
        .subnet
        .parse()
        .ok()
}

/// Whether an address is in a subnet that the network has, including the retired one.
pub(super) fn is_valid(network: &Network, address: Ipv4Addr) -> bool {
    let mut subnets = network
        .subnets
        .iter()
        .filter_map(|subnet| subnet.subnet.parse::<Ipv4Net>().ok());
    subnets.any(|subnet| subnet.contains(&address))
}

/// Whether the holder of an address needs no new one.
pub(super) fn is_current(network: &Network, address: Ipv4Addr) -> bool {
    is_valid(network, address) && retired(network).is_none_or(|old| !old.contains(&address))
}

/// The tasks that keep the retired subnet.
pub(super) fn remaining<'a>(state: &'a State, network: &'a Network) -> impl Iterator<Item = &'a Arc<Task>> {
    let old = retired(network);
    state.tasks_of_network(&network.id).filter(move |task| {
        let is_there = old.is_some_and(|old| task.networks.iter().any(|on| old.contains(&on.address)));
        is_there && !is_over(task) && (is_wanted(task) || !is_on_lost_node(state, task))
    })
}

pub fn command(network: &Network) -> String {
    format!(
        "shoal network update {} --subnet {AUTO}",
        network.spec.annotations.name
    )
}

/// Explains why the subnet cannot change, and what to do instead.
pub(super) fn obstacle(state: &State, network: &Network) -> Option<String> {
    let name = &network.spec.annotations.name;
    let mut services = state.services_of_network(&network.id);
    if let Some(service) = services.find(|s| addresses::fixed_on(&s.spec.task_template, name).v4.is_some()) {
        return Some(format!(
            "service {} has a fixed address there: give the network a new name, subnet and addresses in the stack's file, and deploy it",
            service.spec.name
        ));
    }
    let mut tasks = state.tasks_of_network(&network.id).filter(|task| !is_over(task));
    let fixed = tasks.find(|task| task.attached.as_ref().is_some_and(|own| own.address.is_some()))?;
    Some(format!(
        "container {} has a fixed address there: disconnect it, and run `{}`",
        fixed.name(),
        command(network)
    ))
}

/// Gives the network the subnet `wanted`, which may be `auto`. A change that is under way is continued instead.
pub fn begin(state: &State, network: &mut Network, wanted: &str) -> Result<(), String> {
    let old = current(network).ok_or("it has no IPv4 subnet")?;
    match retired(network) {
        _ if wanted.parse() == Ok(old) => return Ok(()),
        Some(_) if wanted == AUTO => return Ok(()),
        Some(_) => {
            return Err(format!(
                "it is still moving to {old}: finish that with `{}`",
                command(network)
            ));
        }
        None => obstacle(state, network).map_or(Ok(()), Err)?,
    }
    let new = match wanted {
        AUTO => {
            let size = if network.spec.ingress {
                Size::Ingress
            } else {
                Size::PrefixLen(old.prefix_len())
            };
            subnets::choose(state, size, &[])
                .ok_or_else(|| Error::Exhausted.to_string())?
                .into()
        }
        text => request(state, network, text)?,
    };
    let before = address_usage(state, network);
    for subnet in &mut network.subnets {
        subnet.retired = subnet.subnet.parse() == Ok(old);
    }
    let subnet = networks::subnet(new, &SubnetRequest::default()).map_err(|e| e.to_string())?;
    network.subnets.insert(0, subnet);
    network
        .spec
        .driver_options
        .entry(ORIGINAL_SUBNET.into())
        .or_insert_with(|| old.to_string());
    let (needed, room) = (before.total - before.free, address_usage(state, network).total);
    if room < needed {
        return Err(format!(
            "{new} has {room} addresses, and {needed} are in use: choose a larger subnet"
        ));
    }
    HostNetworks::of(state)
        .overlap(network)
        .map_or(Ok(()), |overlap| {
            Err(format!("{}; choose another", overlap.reason))
        })
}

/// Checks a subnet that the user chose, and records it in the spec.
fn request(state: &State, network: &mut Network, text: &str) -> Result<IpNet, String> {
    let new = networks::parse_subnet(text).map_err(|e| e.to_string())?;
    if new.addr().is_ipv6() {
        return Err("only the IPv4 subnet can change".into());
    }
    for other in state.networks().iter() {
        if let Some(used) = other
            .subnets
            .iter()
            .find(|used| used.subnet.parse().is_ok_and(|used| overlaps(used, new)))
        {
            return Err(format!(
                "{new} overlaps {} of network {}: choose another",
                used.subnet, other.spec.annotations.name
            ));
        }
    }
    let mut ipam = network
        .spec
        .ipam
        .take()
        .filter(|ipam| ipam.is_object())
        .unwrap_or_default();
    let mut configs = ipam["Config"].as_array().cloned().unwrap_or_default();
    configs.retain(|config| {
        config["Subnet"]
            .as_str()
            .is_some_and(|subnet| subnet.contains(':'))
    });
    configs.push(json!({"Subnet": new.to_string()}));
    ipam["Config"] = configs.into();
    network.spec.ipam = Some(ipam);
    Ok(new)
}

/// Returns the service after a restart, unless its tasks leave the retired subnet without one.
pub fn restart(
    state: &State,
    network: &Network,
    service: &Service,
    now: Now,
) -> Result<Option<Service>, String> {
    let is_leaving = |task: &Task| {
        let node = state.node(&task.node_id).map(|node| &**node);
        !is_wanted(task) || (!update::is_paused(service) && is_dirty(service, task, node))
    };
    if remaining(state, network).all(|task| task.service_id != service.id || is_leaving(task)) {
        return Ok(None);
    }
    let restarted = stopping::request(state, service, ServiceCommand::Restart, now)
        .map_err(|why| format!("service {} cannot restart: {why}", service.spec.name))?;
    Ok((restarted != *service).then_some(restarted))
}

pub fn progress(state: &State, network: &Network) -> NetworkUpdateResponse {
    let (mut services, mut containers) = (BTreeSet::new(), BTreeSet::new());
    for task in remaining(state, network) {
        match task.attached {
            Some(_) => containers.insert(task.name()),
            None => services.insert(task.service.name.clone()),
        };
    }
    let text = |subnet: Option<Ipv4Net>| subnet.map(|net| net.to_string()).unwrap_or_default();
    NetworkUpdateResponse {
        subnet: text(current(network)),
        old_subnet: text(retired(network)),
        services: services.into_iter().collect(),
        containers: containers.into_iter().collect(),
    }
}
