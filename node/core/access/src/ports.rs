//! The ports that a spec adds to those of the stored one, and the grants that they need.

use shoal_api_types::access::Grant;
use shoal_api_types::grants::FIRST_USER_PORT;
use shoal_api_types::swarm::run_options::{self, Kind};
use shoal_api_types::swarm::{PortConfig, ServiceSpec};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Published<'a> {
    /// 0 for one that the node or the leader chooses.
    number: u16,
    protocol: &'a str,
    is_on_host: bool,
    /// None for all.
    address: Option<IpAddr>,
}

fn published(spec: &ServiceSpec) -> BTreeSet<Published<'_>> {
    let settings = run_options::settings(&spec.task_template).unwrap_or_default();
    let addresses = settings
        .iter()
        .filter(|it| it.option.kind == Kind::PublishAddress);
    let addresses = addresses.filter_map(|it| run_options::publish_address(it.value));
    let mut all = BTreeSet::new();
    for port in spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports) {
        let PortConfig {
            published_port,
            protocol,
            publish_mode,
            name: _,
            target_port: _,
        } = port;
        let is_on_host = publish_mode == "host";
        let at = |address| Published {
            number: *published_port,
            protocol: if protocol.is_empty() { "tcp" } else { protocol },
            is_on_host,
            address,
        };
        let own = addresses.clone();
        let own = own.filter(|(_, only)| is_on_host && only.is_none_or(|only| only == *published_port));
        match Vec::from_iter(own.map(|(address, _)| at(Some(address)))) {
            own if own.is_empty() => all.extend([at(None)]),
            own => all.extend(own),
        }
    }
    all
}

/// A service keeps the ports that an admin gave it, each on its address.
fn added<'a>(spec: &'a ServiceSpec, stored: Option<&'a ServiceSpec>) -> impl Iterator<Item = Published<'a>> {
    let kept = stored.map(published).unwrap_or_default();
    published(spec)
        .into_iter()
        .filter(move |port| !kept.contains(port))
}

/// The fixed ports that `spec` publishes and `stored` does not.
pub fn new_ports(spec: &ServiceSpec, stored: Option<&ServiceSpec>) -> BTreeSet<u16> {
    let numbers = added(spec, stored).map(|port| port.number);
    numbers.filter(|number| *number != 0).collect()
}

/// The narrowest grants that the user lacks for the added ports.
pub(crate) fn ungranted(grant: &Grant, spec: &ServiceSpec, stored: Option<&ServiceSpec>) -> BTreeSet<String> {
    let needed = added(spec, stored).filter_map(|Published { number, address, .. }| {
        let narrowest = address.map_or(number.to_string(), |ip| SocketAddr::new(ip, number).to_string());
        // Any other address may be another machine's, whose traffic passes through the node.
        let is_own = address.is_none_or(|ip| ip.is_loopback() || ip.is_unspecified());
        let is_open = !(1..FIRST_USER_PORT).contains(&number) || grant.ports.contains(&number.to_string());
        let is_allowed = (is_own && is_open) || grant.ports.contains(&narrowest);
        (!is_allowed).then_some(narrowest)
    });
    needed.collect()
}
