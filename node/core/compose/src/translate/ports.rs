//! Published ports, and who may reach them.

use super::Project;
use super::run_options::Options;
use crate::names::listed;
use crate::namesake;
use crate::reader::Entry;
use shoal_api_types::labels::PRIVATE_PORTS;
use shoal_api_types::swarm::{EndpointSpec, PortConfig, ServiceSpec};
use shoal_node_core_network::private;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

const HOST_BINDING: &str = "com.docker.network.bridge.host_binding_ipv4";

/// An entry of `ports`.
pub(super) struct Port {
    pub config: PortConfig,
    /// The host's address, if the file gives one. That includes `0.0.0.0`.
    pub address: Option<IpAddr>,
}

impl Port {
    /// The routing mesh listens on all addresses, so such a port needs host mode.
    fn only_address(&self) -> Option<IpAddr> {
        self.address.filter(|address| !address.is_unspecified())
    }
}

pub(super) fn translate(
    project: &Project<'_>,
    service: &Entry<'_>,
    spec: &mut ServiceSpec,
    options: &mut Options,
) {
    let given = read(project, service);
    // The daemon's validation refuses a label that cannot be read.
    if let Ok(mut targets) = private::targets(spec.labels.get(PRIVATE_PORTS)) {
        targets.extend(databases(service, &given));
        if !targets.is_empty() {
            spec.labels.insert(PRIVATE_PORTS.into(), private::label(&targets));
        }
    }
    let mut ports = Vec::new();
    for mut port in given {
        if let Some(address) = port.only_address() {
            port.config.publish_mode = "host".into();
            options.add(
                "publish-address",
                SocketAddr::new(address, port.config.published_port),
            );
        }
        ports.push(port.config);
    }
    ports.sort_by_key(|port| port.published_port);
    // A port is listed once for each of its addresses.
    let mut seen = BTreeSet::new();
    ports.retain(|port| seen.insert(port.clone()));
    let mode = service.at("deploy.endpoint_mode").one_of(&["vip", "dnsrr"]);
    spec.endpoint_spec = Some(EndpointSpec {
        mode: mode.unwrap_or_default().into(),
        ports,
    });
}

/// Adds one note for each cause, whatever the number of services and ports.
pub(super) fn add_notes(project: &Project<'_>, services: &[(&str, Entry<'_>)]) {
    let (mut bound, mut closed, mut example) = (Vec::new(), Vec::new(), None);
    for (key, service) in services {
        let ports = read(project, service);
        let leaves_mesh = |port: &Port| port.only_address().is_some() && port.config.publish_mode != "host";
        if ports.iter().any(leaves_mesh) {
            bound.push(*key);
        }
        for target in databases(service, &ports) {
            closed.push(format!("{target} of {key}"));
            let mut own = ports.iter().map(|port| &port.config);
            let numbered = own.find(|port| port.target_port == target && port.published_port != 0);
            example.get_or_insert((numbered.map_or(target, |port| port.published_port), target));
        }
    }
    let all = project.root.at("services.*.ports");
    if !bound.is_empty() {
        all.note(format!(
            "a port with an address is published only on nodes that run a task ({})",
            listed(bound)
        ));
    }
    if let Some((published, target)) = example {
        all.note(format!(
            "only private addresses and the cluster's nodes can reach a database's port ({}): \
             to open one to everyone, give it an address, as in 0.0.0.0:{published}:{target}",
            listed(closed.iter().map(String::as_str))
        ));
    }
}

/// The container's database ports that are published without an address, unless another entry opens them on purpose.
fn databases(service: &Entry<'_>, ports: &[Port]) -> BTreeSet<u16> {
    let is_database = service.value["image"]
        .as_str()
        .is_some_and(namesake::is_database_image);
    let targets = |matches: fn(Option<IpAddr>) -> bool| {
        let found = ports.iter().filter(|port| matches(port.address));
        BTreeSet::from_iter(found.map(|port| port.config.target_port))
    };
    let opened = targets(|address| address.is_some_and(|address| !private::is_private(address)));
    let mut plain = targets(|address| address.is_none());
    plain.retain(|target| (is_database || private::DATABASES.contains(target)) && !opened.contains(target));
    plain
}

pub(super) fn read(project: &Project<'_>, service: &Entry<'_>) -> Vec<Port> {
    let ip = |entry: Entry<'_>| entry.parse("an IP address", |text| text.parse::<IpAddr>().ok());
    let mut networks = service.get("networks").entries().into_iter();
    let declared = project.root.get("networks");
    let default_address =
        networks.find_map(|(key, _)| ip(declared.get(key).get("driver_opts").get(HOST_BINDING)));
    if let Some("host" | "none") = service.get("network_mode").text() {
        service.skip_keys("ports", "nothing is forwarded in this network_mode");
        return Vec::new();
    }
    let port = |entry: &Entry<'_>| Port {
        config: config(entry),
        address: ip(entry.get("host_ip")).or(default_address),
    };
    service.get("ports").items().iter().map(port).collect()
}

fn config(entry: &Entry<'_>) -> PortConfig {
    entry.skip_keys("app_protocol", "ports are forwarded whatever they carry");
    let published = entry.get("published");
    let first = published.parse("a port number", |text| match text.split_once('-') {
        Some((first, _)) => {
            published.note(format!("all replicas share one port, {first}"));
            first.parse().ok()
        }
        None => text.parse().ok(),
    });
    PortConfig {
        name: entry.get("name").text().unwrap_or_default().into(),
        protocol: entry.get("protocol").text().unwrap_or_default().to_lowercase(),
        target_port: entry
            .get("target")
            .parse("a port number", |text| text.parse().ok())
            .unwrap_or(0),
        published_port: first.unwrap_or(0),
        publish_mode: entry
            .get("mode")
            .one_of(&["ingress", "host"])
            .unwrap_or_default()
            .into(),
    }
}
