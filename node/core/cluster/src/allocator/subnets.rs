//! Chooses an IPv4 subnet for an overlay network, away from other networks and from those of the hosts.

use super::underlay::Surroundings;
use ipnet::{IpNet, Ipv4Net};
use shoal_raft_store::State;

/// Docker's default address pool.
pub const DEFAULT_POOL: &str = "10.0.0.0/8";
/// The part of it that is used first. Providers and people number from the bottom, so a later node is unlikely to be here.
const PREFERRED: &str = "10.232.0.0/13";
/// For hosts that route all of the default pool: a private block that local bridges do not use, and that of RFC 2544.
const FALLBACK: [&str; 2] = ["172.16.0.0/16", "198.18.0.0/15"];
/// The largest ingress network: 16 bits of its addresses are in marks of connections.
const INGRESS_PREFIX_LEN: u8 = 16;
/// The addresses of a /16. A deployer chooses the capacity, and must not take the whole pool with one network.
pub(super) const CAPACITY_MAX: u64 = 65_533;
/// A network gets this many times the addresses that it needs, for updates and growth, if the pools have room.
const HEADROOM: u64 = 3;

#[derive(Clone, Copy)]
pub(super) enum Size {
    Ingress,
    Addresses(u64),
    PrefixLen(u8),
}

pub(super) fn has_default_pool(state: &State) -> bool {
    state
        .cluster()
        .is_some_and(|cluster| cluster.default_addr_pool == [DEFAULT_POOL])
}

/// Keeps as far from the hosts' networks as the pools allow. `taken` are subnets that are not in the state yet.
pub(super) fn choose(state: &State, size: Size, taken: &[IpNet]) -> Option<Ipv4Net> {
    let cluster = state.cluster()?;
    let mut pools = cluster.default_addr_pool.clone();
    if has_default_pool(state) {
        if !matches!(size, Size::Ingress) && prefix_len(cluster.subnet_size) >= INGRESS_PREFIX_LEN {
            pools.insert(0, PREFERRED.into());
        }
        pools.extend(FALLBACK.map(String::from));
    }
    let others = state.networks().iter().flat_map(|network| &network.subnets);
    let others = others
        .map(|other| other.subnet.clone())
        .chain(taken.iter().map(IpNet::to_string));
    let used: Vec<Ipv4Net> = others.filter_map(|subnet| subnet.parse().ok()).collect();

    let (mut essential, mut routed, mut nearby) = (used, Vec::new(), Vec::new());
    for node in state.nodes().iter() {
        let around = Surroundings::of(node);
        nearby.extend(around.neighbourhoods());
        essential.extend(around.hosts.iter().copied().map(Ipv4Net::from));
        essential.extend(around.bridges);
        for net in around.networks {
            // A pool may be a part of a routed network that was set aside for the cluster.
            match parsed(&cluster.default_addr_pool).any(|pool| net.contains(&pool)) {
                true => routed.push(net),
                false => essential.push(net),
            }
        }
    }
    let avoided = [essential, routed, nearby];
    (1..=avoided.len()).rev().find_map(|count| {
        let blocked = Ipv4Net::aggregate(&avoided[..count].concat());
        match size {
            Size::Ingress => pick_ingress(&pools, cluster.subnet_size, &blocked),
            Size::Addresses(count) => pick_for(count, &pools, cluster.subnet_size, &blocked),
            Size::PrefixLen(len) => pick(&pools, len.max(INGRESS_PREFIX_LEN).into(), &blocked),
        }
    })
}

/// A free subnet with `capacity` addresses, and at least of the default `size` if a pool is that large.
fn pick_for(capacity: u64, pools: &[String], size: u32, blocked: &[Ipv4Net]) -> Option<Ipv4Net> {
    let len = |count: u64| 32 - (count.min(CAPACITY_MAX) + 3).next_power_of_two().ilog2();
    let needed = len(capacity);
    let mut pools = pools.to_vec();
    pools.retain(|pool| {
        pool.parse::<Ipv4Net>()
            .is_ok_and(|pool| u32::from(pool.prefix_len()) <= needed)
    });
    [len(capacity * HEADROOM), needed]
        .into_iter()
        .find_map(|len| pick(&pools, len.min(prefix_len(size).into()), blocked))
}

/// The first part of the pools that is free.
fn pick(pools: &[String], size: u32, blocked: &[Ipv4Net]) -> Option<Ipv4Net> {
    parsed(pools).find_map(|pool| free_parts(pool, prefix_len(size), blocked).next())
}

/// The parts of `pool` that overlap nothing in `blocked`. A large blocked subnet is skipped at once, not part by part.
fn free_parts(pool: Ipv4Net, len: u8, blocked: &[Ipv4Net]) -> impl Iterator<Item = Ipv4Net> {
    let mut next = Some(pool.network());
    std::iter::from_fn(move || {
        loop {
            let part = Ipv4Net::new(next.filter(|at| pool.contains(at))?, len.max(pool.prefix_len())).ok()?;
            let other = blocked
                .iter()
                .find(|other| part.contains(*other) || other.contains(&part));
            let end = other.map_or(part.broadcast(), |other| other.broadcast().max(part.broadcast()));
            next = u32::from(end).checked_add(1).map(Into::into);
            if other.is_none() {
                return Some(part);
            }
        }
    })
}

/// The last free part of the pools, large enough for every task of the cluster that publishes a port: a sixteenth of a
/// pool, or the 65,533 addresses that marks of connections tell apart. In the default pool that is 10.255.0.0/16, where
/// Docker had this network while it was that large.
fn pick_ingress(pools: &[String], size: u32, blocked: &[Ipv4Net]) -> Option<Ipv4Net> {
    let size = prefix_len(size);
    let parts = |pool: Ipv4Net| {
        let len = (pool.prefix_len() + 4).min(size).max(INGRESS_PREFIX_LEN);
        free_parts(pool, len, blocked).last()
    };
    parsed(pools).find_map(parts)
}

fn parsed(pools: &[String]) -> impl Iterator<Item = Ipv4Net> {
    let pools = pools.iter().filter_map(|pool| pool.parse::<Ipv4Net>().ok());
    pools.map(|pool| pool.trunc())
}

fn prefix_len(size: u32) -> u8 {
    let size = u8::try_from(size).ok();
    size.filter(|s| (1..=30).contains(s)).unwrap_or(24)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn picked(pools: &[&str], size: u32, used: &[&str]) -> Option<String> {
        let pools: Vec<String> = pools.iter().map(|p| (*p).to_owned()).collect();
        let used: Vec<Ipv4Net> = used.iter().map(|net| net.parse().unwrap()).collect();
        pick_ingress(&pools, size, &used).map(|net| net.to_string())
    }

    #[test]
    fn a_subnet_is_sized_for_its_capacity() {
        let pick = |capacity, pool: &str| {
            let used = ["10.0.0.0/24".parse().unwrap()];
            pick_for(capacity, &[pool.into()], 24, &used).map(|net| net.to_string())
        };
        assert_eq!(pick(0, "10.0.0.0/8").unwrap(), "10.0.1.0/24");
        assert_eq!(pick(84, "10.0.0.0/8").unwrap(), "10.0.1.0/24");
        assert_eq!(pick(600, "10.0.0.0/8").unwrap(), "10.0.8.0/21");
        assert_eq!(pick(600, "10.0.0.0/21").unwrap(), "10.0.4.0/22");
        assert_eq!(pick(600, "10.1.0.0/23"), None);
    }

    #[test]
    fn a_large_used_subnet_is_skipped_at_once() {
        let pick = |used: &str| pick(&["0.0.0.0/0".into()], 29, &[used.parse().unwrap()]);
        assert_eq!(pick("0.0.0.0/1").unwrap().to_string(), "128.0.0.0/29");
        assert_eq!(pick("0.0.0.0/0"), None);
    }

    #[test]
    fn the_ingress_network_is_the_last_free_part_and_a_large_one() {
        let default = ["10.0.0.0/8"];
        assert_eq!(picked(&default, 24, &[]).unwrap(), "10.255.0.0/16");
        assert_eq!(picked(&default, 24, &["10.255.7.0/24"]).unwrap(), "10.254.0.0/16");
        // Never more than a sixteenth of a small pool, nor less than other networks get.
        assert_eq!(picked(&["10.20.0.0/16"], 24, &[]).unwrap(), "10.20.240.0/20");
        assert_eq!(picked(&["10.20.0.0/22"], 24, &[]).unwrap(), "10.20.3.0/24");
        assert_eq!(picked(&["10.20.0.0/24"], 24, &[]).unwrap(), "10.20.0.0/24");
        // Nor more than marks tell apart.
        assert_eq!(picked(&default, 12, &[]).unwrap(), "10.255.0.0/16");
        let full = ["10.20.0.0/24", "10.30.0.0/16"];
        assert_eq!(picked(&full, 24, &["10.20.0.0/24"]).unwrap(), "10.30.240.0/20");
        assert_eq!(picked(&["10.20.0.0/24"], 24, &["10.20.0.0/24"]), None);
    }
}
