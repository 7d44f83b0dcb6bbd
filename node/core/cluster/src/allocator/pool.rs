//! One network's addresses: which are in use, and which is next.

use super::ipv6::Ipv6Addresses;
use super::quarantine::Quarantine;
use crate::task::is_over;
use ipnet::Ipv4Net;
use shoal_node_core_host::task::addresses;
use shoal_raft_objects::{Attachment, Network, NetworkId, ServiceId, Subnet};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// More would leave the tasks of a small subnet too few addresses to go round.
const SPARED_MAX: usize = 64;

pub(super) struct Pool {
    /// The subnets, each with the part of it that addresses are given from.
    ranges: Vec<(Ipv4Net, Ipv4Net)>,
    pub used: BTreeSet<Ipv4Addr>,
    /// Fixed addresses of services, and the IPv4 addresses that go with them. They are given only by request.
    pub reserved: BTreeSet<IpAddr>,
    /// A proxy may still send the requests of these services there.
    pub withheld: BTreeMap<Ipv4Addr, BTreeSet<ServiceId>>,
    /// Virtual IPs without a holder, by the name of the service that had them.
    former: BTreeMap<String, Vacancy>,
    /// The latest of those. Others get them only if nothing else is free.
    spared: BTreeSet<Ipv4Addr>,
    pub ipv6: Ipv6Addresses,
    last: Option<Ipv4Addr>,
}

struct Vacancy {
    address: Ipv4Addr,
    /// It counts as used only because nodes may still know it under that name.
    is_resting: bool,
}

/// The IPv4 addresses in the range that a network assigns from.
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub struct AddressUsage {
    pub total: u64,
    /// Includes those that were released and that some node may still know.
    pub free: u64,
}

pub fn address_usage(state: &State, network: &Network) -> AddressUsage {
    let pool = survey(&Quarantine::default(), u64::MAX, state, network);
    let mut usage = AddressUsage::default();
    for (net, range) in &pool.ranges {
        let first = u32::from(range.network()).max(u32::from(net.network()).saturating_add(1));
        let last = u32::from(range.broadcast()).min(u32::from(net.broadcast()).saturating_sub(1));
        if first <= last {
            let total = u64::from(last - first) + 1;
            let used = pool.used.range(Ipv4Addr::from(first)..=Ipv4Addr::from(last));
            usage.total += total;
            usage.free += total - used.count() as u64;
        }
    }
    usage
}

/// The addresses that an IPv4 subnet has for services and tasks, with those of `fixed` that are outside its range.
/// `None` if it is invalid.
pub fn capacity(subnet: &Subnet, fixed: impl Iterator<Item = Ipv4Addr>) -> Option<u64> {
    let net: Ipv4Net = subnet.subnet.parse().ok()?;
    let range = subnet.ip_range.parse().unwrap_or(net);
    let mut subnet = subnet.clone();
    if subnet.gateway.is_empty() {
        subnet.gateway = super::networks::first(net.into()).to_string();
    }
    let network = Network {
        subnets: vec![subnet],
        ..Network::default()
    };
    let outside = fixed.filter(|address| !range.contains(address)).count();
    Some(address_usage(&State::default(), &network).free + outside as u64)
}

pub(super) fn survey(quarantine: &Quarantine, acknowledged: u64, state: &State, network: &Network) -> Pool {
    let mut used = BTreeSet::new();
    let mut ipv6 = Ipv6Addresses::of(network);
    let mut ranges = Vec::new();
    for subnet in &network.subnets {
        // Kept free in IPv6 is the address that ends so.
        let six = std::iter::once(&subnet.gateway).chain(&subnet.reserved);
        let six = six.filter_map(|text| text.parse::<Ipv6Addr>().ok());
        used.extend(six.map(|address| Ipv4Addr::from((u128::from(address) & 0xffff_ffff) as u32)));
        // Nodes set up only the first IPv4 subnet: a task with an address of another could not start.
        let (Ok(net), true) = (subnet.subnet.parse::<Ipv4Net>(), ranges.is_empty()) else {
            continue;
        };
        let range = subnet.ip_range.parse().unwrap_or(net);
        ranges.push((net.trunc(), range.trunc()));
        used.extend(subnet.gateway.parse::<Ipv4Addr>());
        used.extend(subnet.reserved.iter().filter_map(|a| a.parse::<Ipv4Addr>().ok()));
    }
    for task in state.tasks_of_network(&network.id) {
        if is_over(task) && task.meta.touched <= acknowledged {
            continue;
        }
        let on = task.networks.iter().filter(|p| p.network == network.id);
        for attachment in on {
            used.insert(attachment.address);
            used.extend(attachment.address6.and_then(|address| ipv6.note(address)));
        }
    }
    let mut reserved = BTreeSet::new();
    for service in state.services_of_network(&network.id) {
        let own = addresses::fixed_on(&service.spec.task_template, &network.spec.annotations.name);
        for address in own
            .all()
            .chain(addresses::reserved(&service.spec.labels).unwrap_or_default())
        {
            reserved.insert(address);
            if let IpAddr::V6(address) = address {
                reserved.extend(ipv6.four(address).map(IpAddr::V4));
            }
        }
        let vips = service.endpoint.virtual_ips.iter();
        used.extend(vips.filter(|v| v.network == network.id).map(|v| v.address));
    }
    if network.spec.ingress {
        used.extend(
            state
                .nodes()
                .iter()
                .flat_map(|node| of(&network.id, &node.attachments)),
        );
    }
    // Every service that publishes a port is on the ingress network, and must not be able to empty it.
    if network.spec.ingress {
        reserved.clear();
    }
    let (mut former, mut spared) = (BTreeMap::new(), BTreeSet::new());
    // No name resolves on the ingress network.
    let vips = state
        .former_vips()
        .filter(|(_, id, ..)| *id == network.id && !network.spec.ingress);
    for (released, id, address, name) in vips {
        let key = (id.clone(), IpAddr::V4(*address));
        let since = quarantine.resting.get(&key);
        let has_other_holder = used.contains(address) || since.is_some_and(|since| since > released);
        if has_other_holder || reserved.contains(&key.1) {
            continue;
        }
        let vacancy = Vacancy {
            address: *address,
            is_resting: since.is_some(),
        };
        former.insert(name.clone(), vacancy);
        if spared.len() < SPARED_MAX {
            spared.insert(*address);
        }
    }
    let resting = quarantine.resting.keys();
    for (_, address) in resting.filter(|(id, _)| *id == network.id) {
        used.extend(match address {
            IpAddr::V4(address) => Some(*address),
            IpAddr::V6(address) => ipv6.note(*address),
        });
    }
    Pool {
        // A new leader goes on behind whatever is in use.
        last: quarantine
            .last
            .get(&network.id)
            .copied()
            .or_else(|| used.last().copied()),
        ranges,
        used,
        reserved,
        withheld: BTreeMap::new(),
        former,
        spared,
        ipv6,
    }
}

fn of<'a>(network: &'a NetworkId, attachments: &'a [Attachment]) -> impl Iterator<Item = Ipv4Addr> + 'a {
    attachments
        .iter()
        .filter(move |p| p.network == *network)
        .map(|p| p.address)
}

impl Pool {
    /// The next free address behind the last one, round and round: one that was given up is the last to be given again.
    pub fn take(&mut self) -> Option<(Ipv4Addr, u8)> {
        let found = self.next(&self.spared).or_else(|| self.next(&BTreeSet::new()))?;
        self.used.insert(found.0);
        self.last = Some(found.0);
        Some(found)
    }

    fn next(&self, spared: &BTreeSet<Ipv4Addr>) -> Option<(Ipv4Addr, u8)> {
        let last = self.last.map_or(0, u32::from);
        let behind = self.ranges.iter().filter_map(|(net, range)| {
            let from = u32::from(range.network()).max(last.saturating_add(1));
            self.free(net, range, from, spared)
        });
        behind
            .chain(
                self.ranges
                    .iter()
                    .filter_map(|(net, range)| self.free(net, range, u32::from(range.network()), spared)),
            )
            .next()
    }

    pub fn take_former(&mut self, name: &str) -> Option<(Ipv4Addr, u8)> {
        let Vacancy { address, is_resting } = self.former.remove(&name.to_lowercase())?;
        let prefix_len = self.prefix_len(address).ok()?;
        (self.used.insert(address) || is_resting).then_some((address, prefix_len))
    }

    pub fn take_back(&mut self, service: &ServiceId) -> Option<(Ipv4Addr, u8)> {
        let own = self
            .withheld
            .iter()
            .filter(|(_, services)| services.iter().eq([service]));
        let found = own
            .filter(|(address, _)| !self.used.contains(address))
            .find_map(|(address, _)| {
                let (net, _) = self.ranges.iter().find(|(_, range)| range.contains(address))?;
                self.prefix_len(*address)
                    .ok()
                    .map(|_| (*address, net.prefix_len()))
            })?;
        self.used.insert(found.0);
        Some(found)
    }

    /// Exactly this one; answers its prefix length.
    pub fn take_this(&mut self, address: Ipv4Addr) -> Result<u8, &'static str> {
        let prefix_len = self.prefix_len(address)?;
        match !self.withheld.contains_key(&address) && self.used.insert(address) {
            true => Ok(prefix_len),
            false => Err("it is in use or not yet given up by every node"),
        }
    }

    pub fn prefix_len(&self, address: Ipv4Addr) -> Result<u8, &'static str> {
        let inside =
            |net: &Ipv4Net| net.contains(&address) && address != net.network() && address != net.broadcast();
        let (net, _) = self
            .ranges
            .iter()
            .find(|(net, _)| inside(net))
            .ok_or("it is in none of its subnets")?;
        Ok(net.prefix_len())
    }

    fn free(
        &self,
        net: &Ipv4Net,
        range: &Ipv4Net,
        from: u32,
        spared: &BTreeSet<Ipv4Addr>,
    ) -> Option<(Ipv4Addr, u8)> {
        let (first, end) = (u32::from(net.network()), u32::from(net.broadcast()));
        (from..=u32::from(range.broadcast()))
            .filter(|n| *n != first && *n != end)
            .map(Ipv4Addr::from)
            .filter(|address| !self.withheld.contains_key(address) && !spared.contains(address))
            .find(|address| !self.used.contains(address) && !self.reserved.contains(&IpAddr::V4(*address)))
            .map(|address| (address, net.prefix_len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool(subnet: &str, used: &[&str]) -> Pool {
        let net: Ipv4Net = subnet.parse().unwrap();
        Pool {
            ranges: vec![(net, net)],
            used: used.iter().map(|a| a.parse().unwrap()).collect(),
            reserved: BTreeSet::new(),
            withheld: BTreeMap::new(),
            former: BTreeMap::new(),
            spared: BTreeSet::new(),
            last: None,
            ipv6: Ipv6Addresses::of(&Network::default()),
        }
    }

    #[test]
    fn addresses_are_given_round_and_round_and_never_twice() {
        let mut pool = pool("10.0.1.0/29", &["10.0.1.1"]);
        let mut take = || pool.take().map(|(a, _)| a.to_string());
        let given: Vec<_> = std::iter::from_fn(&mut take).collect();
        assert_eq!(
            given,
            ["10.0.1.2", "10.0.1.3", "10.0.1.4", "10.0.1.5", "10.0.1.6"]
        );
        pool.used.remove(&"10.0.1.3".parse().unwrap());
        assert_eq!(pool.take().unwrap().0.to_string(), "10.0.1.3");
        assert!(pool.take().is_none());
    }

    #[test]
    fn an_address_given_back_is_the_last_to_be_given_again() {
        let mut pool = pool("10.0.1.0/29", &["10.0.1.1"]);
        let (first, _) = pool.take().unwrap();
        pool.used.remove(&first);
        assert_eq!(pool.take().unwrap().0.to_string(), "10.0.1.3");
    }

    #[test]
    fn a_former_virtual_ip_goes_to_another_only_if_nothing_else_is_free() {
        let mut pool = pool("10.0.1.0/29", &["10.0.1.1", "10.0.1.4", "10.0.1.5"]);
        let (address, is_resting) = (Ipv4Addr::new(10, 0, 1, 2), false);
        pool.spared.insert(address);
        pool.former.insert("web".into(), Vacancy { address, is_resting });
        let given = Vec::from_iter(std::iter::from_fn(|| pool.take()).map(|(own, _)| own.octets()[3]));
        assert_eq!(given, [3, 6, 2]);
        assert_eq!(pool.take_former("web"), None);
    }

    #[test]
    fn an_address_that_is_asked_for_is_given_once() {
        let mut pool = pool("10.0.1.0/29", &["10.0.1.1"]);
        assert_eq!(pool.take_this("10.0.1.4".parse().unwrap()), Ok(29));
        for bad in ["10.0.1.4", "10.0.1.1", "10.0.1.0", "10.0.1.7", "10.0.2.1"] {
            assert!(pool.take_this(bad.parse().unwrap()).is_err(), "{bad}");
        }
    }
}
