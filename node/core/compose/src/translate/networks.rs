//! Networks, and a service's names on them.

use super::{Project, shared_network, typed, unless_empty};
use crate::Network;
use crate::reader::Entry;
use serde_json::{Value as Json, json};
use shoal_api_types::labels::{ADDRESSES, EXPOSE, RESERVED_ADDRESSES};
use shoal_api_types::network::NetworkCreateRequest;
use shoal_api_types::swarm::{ContainerSpec, NetworkAttachmentConfig, ServiceSpec};
use shoal_node_core_cluster::validate;
use shoal_node_core_host::labels::{self, Place};
use shoal_node_core_host::ports::parse_exposed;
use shoal_raft_objects::NetworkSpec;
use shoal_raft_objects::network::{OVERLAY, PREDEFINED};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(super) const NO_FIXED_ADDRESS: &str =
    "the cluster chooses it for each task: remove this, and use ipv4_address or the service's name";
const BRIDGE_OPTIONS: &str = "com.docker.network.bridge.";

pub(super) fn declared(project: &Project<'_>) -> Vec<Network> {
    let all = project.root.get("networks").entries().into_iter();
    all.map(|(key, entry)| Network {
        request: request(project, key, &entry),
        external: entry.get("external").is_true(),
        path: entry.path,
    })
    .filter(|network| !PREDEFINED.contains(&network.request.name.as_str()))
    .collect()
}

fn request(project: &Project<'_>, key: &str, network: &Entry<'_>) -> NetworkCreateRequest {
    let mut driver = network.get("driver").text().unwrap_or(OVERLAY);
    if driver == "bridge" {
        network
            .get("driver")
            .note("becomes overlay, so that the network spans the nodes");
        driver = OVERLAY;
    }
    let mut options = network.get("driver_opts").pairs();
    if driver == OVERLAY {
        for (name, option) in network.get("driver_opts").entries() {
            match name.strip_prefix(BRIDGE_OPTIONS) {
                None => continue,
                Some("host_binding_ipv4") => {}
                Some("enable_icc") => {
                    option.note("has no effect: the services on an overlay reach each other")
                }
                Some("enable_ip_masquerade") => {
                    option.note("has no effect: only internal: true cuts an overlay off")
                }
                Some(_) => option.note("has no effect: the network is an overlay, and no bridge of the host"),
            }
            options.remove(name);
        }
        for pool in network
            .at("ipam.config")
            .items()
            .iter()
            .filter(|pool| pool.get("gateway").is_set())
        {
            pool.get("gateway")
                .note("is only kept free: to reach the node, use host-gateway in extra_hosts");
        }
    }
    if network.get("enable_ipv4").flag() == Some(false) {
        network
            .get("enable_ipv4")
            .refuse("a cluster's network always has IPv4: remove this");
    }
    let pool = |pool: &Entry<'_>| {
        json!({
            "Subnet": pool.get("subnet").text(), "IPRange": pool.get("ip_range").text(),
            "Gateway": pool.get("gateway").text(), "AuxiliaryAddresses": pool.get("aux_addresses").pairs(),
        })
    };
    let request = json!({
        "Name": project.object_name("networks", key),
        "Driver": driver,
        "Scope": "swarm",
        "Options": options,
        "Labels": project.labels(network),
        "Internal": network.get("internal").flag(),
        "Attachable": network.get("attachable").flag(),
        "EnableIPv6": network.get("enable_ipv6").flag(),
        "IPAM": unless_empty(json!({
            "Driver": network.at("ipam.driver").text(),
            "Options": network.at("ipam.options").pairs(),
            "Config": network.at("ipam.config").items().iter().map(pool).collect::<Json>(),
        })),
    });
    let request = typed(network, request);
    if let Err(why) = check(&request) {
        network.refuse(why);
    }
    request
}

fn check(request: &NetworkCreateRequest) -> Result<(), String> {
    let mut spec = NetworkSpec {
        driver: request.driver.clone(),
        driver_options: request.options.clone().into_map(),
        ..NetworkSpec::default()
    };
    spec.annotations.name.clone_from(&request.name);
    validate::network(&spec).map_err(|why| why.0)?;
    labels::check(
        Place::Network,
        &request.labels.clone().into_map(),
        &BTreeMap::new(),
    )
}

pub(super) fn links<'a>(services: &[(&'a str, Entry<'a>)]) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let mut aliases: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    let links = services
        .iter()
        .flat_map(|(_, service)| service.get("links").texts());
    for (service, alias) in links.filter_map(|link| link.split_once(':')) {
        aliases.entry(service).or_default().insert(alias);
    }
    aliases
}

pub(super) fn attachments(
    project: &Project<'_>,
    key: &str,
    service: &Entry<'_>,
) -> Vec<NetworkAttachmentConfig> {
    let mut names = project.links.get(key).cloned().unwrap_or_default();
    names.extend(service.get("container_name").text());
    names.remove(key);
    let attach = |target: String, own: Vec<&str>| NetworkAttachmentConfig {
        aliases: match PREDEFINED.contains(&target.as_str()) {
            true => Vec::new(),
            false => own
                .into_iter()
                .chain([key])
                .chain(names.iter().copied())
                .map(str::to_owned)
                .collect(),
        },
        target,
        ..Default::default()
    };
    let mut all = Vec::new();
    let mode = service.get("network_mode");
    match mode.text() {
        // A task without networks is on its node's bridge.
        None | Some("bridge" | "default") => {}
        Some(name @ ("host" | "none")) => all.push(attach(name.into(), Vec::new())),
        Some(mode) if shared_network::is_shared(mode) => {}
        Some(_) => mode.refuse("should be bridge, host, none or service:NAME; list a network under networks"),
    }
    for (network, entry) in service.get("networks").entries() {
        entry.refuse_keys("link_local_ips mac_address", NO_FIXED_ADDRESS);
        entry.refuse_keys(
            "interface_name",
            "a task's interfaces are numbered: find the interface by its subnet",
        );
        entry.refuse_keys(
            "driver_opts",
            "a task's interfaces have no options: use sysctls, or the network's driver_opts",
        );
        entry.skip_keys(
            "priority gw_priority",
            "a task's default route is through its node",
        );
        all.push(attach(
            project.reference("networks", network, &entry),
            entry.get("aliases").texts(),
        ));
    }
    all.sort_by(|a, b| a.target.cmp(&b.target));
    all
}

/// The fixed addresses in the file, by the network's key.
pub(super) fn reserved<'a>(services: &[(&'a str, Entry<'a>)]) -> BTreeMap<&'a str, BTreeSet<IpAddr>> {
    let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (network, entry) in services
        .iter()
        .flat_map(|(_, service)| service.get("networks").entries())
    {
        all.entry(network).or_default().extend(fixed_addresses(&entry));
    }
    all
}

fn fixed_addresses(attachment: &Entry<'_>) -> Vec<IpAddr> {
    // An unset variable leaves an empty text, which Compose ignores.
    let given = |key| Some(attachment.get(key)).filter(|entry| entry.value != "");
    let v4 = given("ipv4_address")
        .and_then(|it| it.parse("an IPv4 address", |text| text.parse::<Ipv4Addr>().ok()));
    let v6 = given("ipv6_address")
        .and_then(|it| it.parse("an IPv6 address", |text| text.parse::<Ipv6Addr>().ok()));
    v4.map(IpAddr::V4).into_iter().chain(v6.map(IpAddr::V6)).collect()
}

/// Adds the labels for a shared namespace, fixed addresses and exposed ports.
pub(super) fn add_labels(
    project: &Project<'_>,
    service: &Entry<'_>,
    spec: &mut ServiceSpec,
    container: &mut ContainerSpec,
) {
    shared_network::translate(project, service, container);
    let (mut own, mut reserved) = (Vec::new(), Vec::new());
    for (key, entry) in service.get("networks").entries() {
        let name = project.object_name("networks", key);
        own.extend(
            fixed_addresses(&entry)
                .iter()
                .map(|address| format!("{name}={address}")),
        );
        // Whichever service is written first keeps the addresses free for the others.
        reserved.extend(
            project
                .reserved
                .get(key)
                .into_iter()
                .flatten()
                .map(IpAddr::to_string),
        );
    }
    if !own.is_empty() {
        for order in service.set_keys("deploy.update_config.order deploy.rollback_config.order") {
            if order.value == "start-first" {
                order.note("becomes stop-first: two tasks cannot have the same address");
            }
        }
    }
    let mut exposed = Vec::new();
    match service
        .get("network_mode")
        .text()
        .is_some_and(shared_network::is_shared)
    {
        true => service.skip_keys(
            "expose",
            "the ports belong to the service whose network this one uses",
        ),
        false => exposed.extend(service.get("expose").items().iter().filter_map(exposed_port)),
    }
    let set = |labels: &mut BTreeMap<String, String>, key: &str, items: Vec<String>| {
        if !items.is_empty() {
            labels.insert(key.into(), items.join(","));
        }
    };
    set(&mut container.labels, ADDRESSES, own);
    set(&mut spec.labels, RESERVED_ADDRESSES, reserved);
    set(&mut spec.labels, EXPOSE, exposed);
}

/// Compose accepts `HOST:CONTAINER` here too, and publishes nothing.
fn exposed_port(item: &Entry<'_>) -> Option<String> {
    item.parse("a port such as 80 or 53/udp, or a range", |text| {
        let port = text.rsplit(':').next()?;
        parse_exposed(port).is_ok().then(|| port.to_owned())
    })
}
