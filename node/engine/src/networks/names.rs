//! What a container's resolver knows: the names on its networks, names of its own, and whom to ask outside.

use super::endpoint::Endpoint;
use super::table::NetworkTable;
use crate::containers::Record as Container;
use parking_lot::{Mutex, RwLock};
use shoal_node_core_host::dns::{self, Answer, Link, View, Zone};
use shoal_node_core_host::resolvconf::{self, Overrides, Server};
use shoal_node_drivers_network::Names;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Shared by all containers of a network and whoever else puts names in: services of the cluster, under owners of their own.
pub type SharedZone = Arc<RwLock<Zone>>;

/// How long what the host's resolv.conf said is good for.
const HOST_FILE_GOOD: Duration = Duration::from_secs(2);
const TURNS: usize = 64;
/// Of a question: its number and flags, which differ each time.
const HEAD_BYTES: usize = 12;
pub(crate) const HOST_FILE: &str = "/etc/resolv.conf";

pub(super) struct Seen {
    zones: RwLock<Zones>,
    dns_overrides: Overrides,
    turns: Turns,
    servers: Mutex<Option<(Instant, Vec<Server>)>>,
}

/// Which of several addresses comes first. Every question has a turn of its own: clients ask for both families in turn, and for
/// several names, and would meet the same one each time if all questions had one turn together.
struct Turns {
    /// By the name's hash; where two names share one, they disturb each other.
    next: [AtomicUsize; TURNS],
    /// Another one for each container: many that ask once do not all get the first.
    hasher: RandomState,
}

impl Turns {
    fn new() -> Turns {
        let hasher = RandomState::new();
        Turns {
            next: std::array::from_fn(|at| AtomicUsize::new(hasher.hash_one(at) as usize >> 1)),
            hasher,
        }
    }

    fn next(&self, message: &[u8]) -> usize {
        let question = message.get(HEAD_BYTES..).unwrap_or_default();
        let name = question.split(|byte| *byte == 0).next().unwrap_or_default();
        // The type's low byte, behind the name's end. Added and not hashed, so that A and AAAA never share a turn.
        let kind = question.get(name.len() + 2).copied().unwrap_or_default();
        let at =
            (self.hasher.hash_one(name.to_ascii_lowercase()) as usize % TURNS + usize::from(kind)) % TURNS;
        self.next[at].fetch_add(1, Ordering::Relaxed)
    }
}

#[derive(Default)]
struct Zones {
    zones: Vec<SharedZone>,
    links: Vec<Link>,
    forwards: bool,
}

impl Seen {
    pub fn new(dns_overrides: Overrides) -> Seen {
        Seen {
            zones: RwLock::default(),
            dns_overrides,
            turns: Turns::new(),
            servers: Mutex::new(None),
        }
    }
}

impl Names for Seen {
    fn answer(&self, message: &[u8], over_tcp: bool) -> Answer {
        let seen = self.zones.read();
        let zones: Vec<_> = seen.zones.iter().map(|zone| zone.read()).collect();
        let zones: Vec<&Zone> = zones.iter().map(|zone| &**zone).collect();
        let view = View {
            zones: &zones,
            links: &seen.links,
            forwards: seen.forwards,
        };
        dns::answer(message, &view, self.turns.next(message), over_tcp)
    }

    fn servers(&self) -> Vec<Server> {
        let mut known = self.servers.lock();
        match &*known {
            Some((at, servers)) if at.elapsed() < HOST_FILE_GOOD => servers.clone(),
            _ => {
                let host = crate::files::host_text(HOST_FILE).unwrap_or_default();
                let servers = resolvconf::servers(&host, &self.dns_overrides);
                *known = Some((Instant::now(), servers.clone()));
                servers
            }
        }
    }
}

pub fn dns_overrides(record: &Container) -> Overrides {
    Overrides {
        servers: record.host.dns.to_vec(),
        search: record.host.dns_search.to_vec(),
        options: record.host.dns_options.to_vec(),
    }
}

/// `name:alias`, or a name alone.
pub fn split_link(link: &str) -> (&str, &str) {
    let (name, alias) = link.split_once(':').unwrap_or((link, link));
    // Docker writes them as `/name:/container/alias`.
    (
        name.trim_start_matches('/'),
        alias.rsplit('/').next().unwrap_or(alias),
    )
}

/// Whether `HostConfig.NetworkMode` refers to this network.
pub fn is_main_network(container: &Container, name: &str, id: &str) -> bool {
    let mode = &container.host.network_mode;
    mode == name || !container.networks.contains_key(mode) && id.starts_with(mode.as_str())
}

/// Name and alias of the links that were given for this network. Those of `HostConfig` belong to the main network.
fn links_on<'c>(container: &'c Container, endpoint: &Endpoint) -> impl Iterator<Item = (&'c str, &'c str)> {
    let (name, id) = (&endpoint.network, &endpoint.network_id);
    let asked = container.networks.get(name).or(container.networks.get(id));
    let main = is_main_network(container, name, id);
    let own = asked.into_iter().flat_map(|asked| asked.links.iter());
    own.chain(container.host.links.iter().filter(move |_| main))
        .map(|link| split_link(link))
}

impl NetworkTable {
    /// The names on a network, for whoever has more to put in.
    pub fn zone(&self, network_id: &str) -> Option<SharedZone> {
        let state = self.inner.state.lock();
        state.networks.get(network_id).map(|net| net.zone.clone())
    }

    /// What this container sees from now on, and what others see of it. Called whenever its networks change.
    pub(super) fn name(&self, container: &Container, endpoints: &[Endpoint], seen: Option<&Seen>) {
        let (mut zones, mut links) = (Vec::new(), Vec::new());
        for endpoint in endpoints.iter().filter(|e| e.has_names()) {
            let Some(zone) = self.zone(&endpoint.network_id) else {
                continue;
            };
            zone.write()
                .put(&container.id, vec![endpoint.entry(&container.name)]);
            links.extend(links_on(container, endpoint).map(|(name, alias)| Link {
                zone: zones.len(),
                alias: alias.to_owned(),
                name: name.to_ascii_lowercase(),
            }));
            zones.push(zone);
        }
        let Some(seen) = seen else { return };
        *seen.zones.write() = Zones {
            zones,
            links,
            // Servers of its own may be on an internal network; they are asked from inside of the container.
            forwards: endpoints.iter().any(|e| !e.internal) || !container.host.dns.is_empty(),
        };
    }

    /// The container goes by another name.
    pub fn renamed(&self, container: &Container, endpoints: &[Endpoint]) {
        let seen = {
            let mut state = self.inner.state.lock();
            let Some(held) = state.held.get_mut(&container.id) else {
                return;
            };
            held.endpoints = endpoints.to_vec();
            held.seen.clone()
        };
        self.name(container, endpoints, seen.as_deref());
    }

    pub(super) fn forget_names(&self, container: &str, endpoints: &[Endpoint]) {
        for endpoint in endpoints {
            if let Some(zone) = self.zone(&endpoint.network_id) {
                zone.write().remove(container);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// A question for `web`.
    fn question(number: u8, kind: u8) -> Vec<u8> {
        let head = [0, number, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        [&head[..], b"\x03web\0", &[0, kind, 0, 1]].concat()
    }

    #[test]
    fn the_two_families_of_a_name_never_share_a_turn() {
        for turns in (0..1000).map(|_| Turns::new()) {
            let first = turns.next(&question(0, 1));
            turns.next(&question(1, 28));
            assert_eq!(turns.next(&question(2, 1)), first + 1);
        }
    }

    #[test]
    fn each_replica_comes_first_in_turn_whoever_asks_for_both_families() {
        const A: u8 = 1;
        const AAAA: u8 = 28;
        let addresses = ["10.0.0.2", "10.0.0.3"].map(|a| a.parse().expect("an address"));
        let mut zone = Zone::new("net1");
        zone.give("web", addresses.to_vec());
        let seen = Seen::new(Overrides::default());
        seen.zones.write().zones = vec![Arc::new(RwLock::new(zone))];
        let mut first: BTreeMap<u8, usize> = BTreeMap::new();
        for number in 0..16 {
            let Answer::Reply(reply) = seen.answer(&question(number, A), false) else {
                panic!("a reply")
            };
            // The last byte of the first of two records of 16 bytes.
            *first.entry(reply[reply.len() - 17]).or_default() += 1;
            seen.answer(&question(number, AAAA), false);
        }
        assert_eq!(first, [(2, 8), (3, 8)].into());
    }
}
