//! Turns a host's interfaces, routes and name servers into the report from which managers choose subnets.

use crate::netplan::other_engines::is_engine_bridge;
use crate::overlay::{link_prefixes, tunnel_name};
use crate::resolvconf::{self, Overrides};
use ipnet::{IpNet, Ipv4Net};
pub use shoal_raft_objects::node::Underlay;
use std::net::Ipv4Addr;

#[derive(Clone, Debug, Default)]
pub struct Interface {
    pub name: String,
    pub mtu: u32,
    /// A bridge that a Shoal daemon has created.
    pub for_containers: bool,
    pub addresses: Vec<IpNet>,
    pub routes: Vec<IpNet>,
}

/// Whether a route stands for the Internet, as 0.0.0.0/0 and a VPN's 0.0.0.0/1 do. No subnet could avoid it.
pub fn is_default_route(route: &IpNet) -> bool {
    route.prefix_len() < 8
}

/// Whether the address cannot be routed on the Internet. Includes 100.64.0.0/10, which VPNs use.
pub fn is_private(address: Ipv4Addr) -> bool {
    address.is_private()
        || address.is_loopback()
        || address.is_link_local()
        || matches!(address.octets(), [100, 64..128, ..])
}

/// `sid` is the daemon's short id.
pub fn describe(sid: &str, interfaces: &[Interface], resolv_conf: &str) -> Underlay {
    let ([overlay, _], tunnel) = (link_prefixes(sid), tunnel_name(sid));
    let (bridges, links): (Vec<_>, Vec<_>) = interfaces
        .iter()
        .filter(|link| !link.name.starts_with(&overlay) && link.name != tunnel)
        .partition(|link| link.for_containers || is_engine_bridge(&link.name));
    let routes = links.iter().flat_map(|link| link.routes.iter().copied());
    let servers = resolvconf::servers(resolv_conf, &Overrides::default());
    let mut underlay = Underlay {
        addresses: list(links.iter().flat_map(|link| link.addresses.iter().copied())),
        routes: list(routes.filter(|route| !is_default_route(route))),
        name_servers: list(servers.iter().map(|server| server.address.into())),
        bridges: list(bridges.iter().flat_map(|link| &link.addresses).map(IpNet::trunc)),
        ..Underlay::default()
    };
    underlay.bound();
    underlay
}

/// Private and large subnets come first, since the list may be cut.
fn list(nets: impl Iterator<Item = IpNet>) -> Vec<String> {
    let four = nets.filter_map(|net| match net {
        IpNet::V4(net) if !net.addr().is_loopback() && !net.addr().is_link_local() => Some(net),
        _ => None,
    });
    let mut nets: Vec<Ipv4Net> = four.collect();
    nets.sort_by_key(|net| (!net.addr().is_private(), net.prefix_len(), net.addr()));
    nets.dedup();
    nets.iter().map(Ipv4Net::to_string).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_omits_overlays_and_default_routes() {
        let link = |name: &str, address: &str, routes: &[&str]| Interface {
            name: name.into(),
            addresses: vec![address.parse().unwrap()],
            routes: routes.iter().map(|route| route.parse().unwrap()).collect(),
            ..Interface::default()
        };
        let links = [
            link("lo", "127.0.0.1/8", &[]),
            link("eth0", "10.0.0.2/32", &["0.0.0.0/1", "128.0.0.0/1", "10.0.0.0/8"]),
            link("docker0", "172.17.0.1/16", &["172.17.0.0/16"]),
            link("obabcdef101000", "10.255.0.2/16", &["10.255.0.0/16"]),
        ];
        let found = describe("abcdef01", &links, "nameserver 127.0.0.53\nnameserver 10.9.0.2\n");
        assert_eq!(
            [found.addresses, found.routes, found.name_servers, found.bridges],
            [
                ["10.0.0.2/32"],
                ["10.0.0.0/8"],
                ["10.9.0.2/32"],
                ["172.17.0.0/16"]
            ]
        );
    }
}
