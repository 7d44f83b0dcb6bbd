//! Private ports: published ports that only private addresses, the cluster's nodes and containers may reach.

use crate::protocol::Protocol;
use ipnet::IpNet;
use shoal_api_types::labels::PRIVATE_PORTS;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The label's value that opens all ports on purpose.
pub const NONE: &str = "none";

/// The default ports of databases and caches.
pub const DATABASES: [u16; 15] = [
    1433, 1521, 2181, 2379, 3306, 5432, 5984, 6379, 6432, 7687, 9042, 9200, 11211, 26257, 27017,
];

const fn v4(first: u8, second: u8, prefix: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(first, second, 0, 0)), prefix)
}

const fn v6(first: u16, last: u16, prefix: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(first, 0, 0, 0, 0, 0, 0, last)), prefix)
}

/// The networks that the internet does not route. VPNs such as Tailscale use 100.64.0.0/10.
pub const NETWORKS: [IpNet; 8] = [
    v4(10, 0, 8),
    v4(100, 64, 10),
    v4(127, 0, 8),
    v4(172, 16, 12),
    v4(192, 168, 16),
    v6(0, 1, 128),
    v6(0xfc00, 0, 7),
    v6(0xfe80, 0, 10),
];

pub fn is_private(address: IpAddr) -> bool {
    NETWORKS.iter().any(|net| net.contains(&address.to_canonical()))
}

/// The private ports of a host, and the public addresses that may reach them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrivatePorts {
    pub ports: BTreeSet<(Protocol, u16)>,
    pub nodes: BTreeSet<Ipv4Addr>,
}

impl PrivatePorts {
    /// Without ports it has no nodes either, so that a node's arrival rewrites no rules.
    pub fn new(ports: BTreeSet<(Protocol, u16)>, nodes: &BTreeSet<Ipv4Addr>) -> Self {
        let is_needed = |node: &Ipv4Addr| !ports.is_empty() && !is_private((*node).into());
        PrivatePorts {
            nodes: nodes.iter().copied().filter(is_needed).collect(),
            ports,
        }
    }
}

/// Reads the container's ports from the value of the label [`PRIVATE_PORTS`].
pub fn targets(label: Option<&String>) -> Result<BTreeSet<u16>, String> {
    let Some(value) = label.filter(|value| *value != NONE) else {
        return Ok(BTreeSet::new());
    };
    let number = |item: &str| item.trim().parse().ok().filter(|port| *port > 0);
    value.split(',').map(number).collect::<Option<_>>().ok_or_else(|| {
        format!("invalid label {PRIVATE_PORTS}={value:.50}: it should be the container's ports, such as 5432,6379")
    })
}

/// The label's value for these ports.
pub fn label(targets: &BTreeSet<u16>) -> String {
    Vec::from_iter(targets.iter().map(u16::to_string)).join(",")
}

/// Refuses a number that is only the host's side of one of `ports`, and so protects nothing. Each is the host's and the container's port.
pub fn check(targets: &BTreeSet<u16>, ports: &[(u16, u16)]) -> Result<(), String> {
    let is_mistaken = |port: &u16| targets.contains(port) && ports.iter().all(|(_, target)| target != port);
    match ports.iter().find(|(published, _)| is_mistaken(published)) {
        Some((published, target)) => Err(format!(
            "invalid label {PRIVATE_PORTS}: it lists the container's ports, so write {target} instead of {published}"
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_that_the_internet_does_not_route_are_private() {
        let all = |text: &str| Vec::from_iter(text.split(' ').map(|one| is_private(one.parse().unwrap())));
        assert_eq!(
            all("10.1.2.3 100.100.1.1 172.31.0.1 ::1 fd00::1 ::ffff:10.0.0.1"),
            [true; 6]
        );
        assert_eq!(
            all("172.32.0.1 100.128.0.1 2001:db8::1 ::ffff:203.0.113.1"),
            [false; 4]
        );
    }

    #[test]
    fn the_label_lists_numbers() {
        assert_eq!(targets(Some(&"5432, 53".into())), Ok([53, 5432].into()));
        for wrong in ["", "all", "0", "80,", "53/udp", "70000"] {
            assert!(targets(Some(&wrong.into())).is_err(), "{wrong}");
        }
    }
}
