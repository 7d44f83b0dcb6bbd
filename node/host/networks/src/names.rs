//! The data of a container's resolver: the zones of its networks, its link aliases, and upstream servers.

use crate::Driver;
use crate::endpoint::Endpoint;
use crate::request::EndpointRequest;
use crate::table::NetworkTable;
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{OWN_NAME, STACK_NAMES};
use shoal_node_core_network::dns::{self, Answer, Link, OwnNames, View, Zone};
use shoal_node_core_network::resolvconf::{self, Overrides, Server};
use shoal_node_drivers_network::Names;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Shared by all containers of a network and by the cluster's services.
pub type SharedZone = Arc<RwLock<Zone>>;

/// How long the servers of the host's resolv.conf are cached.
const HOST_FILE_TTL: Duration = Duration::from_secs(2);
const COUNTERS: usize = 64;
/// The DNS header, whose id differs between queries.
const HEAD_BYTES: usize = 12;
const COMPOSE_PROJECT: &str = "com.docker.compose.project";
/// Set on every container of Compose. The project's label is also inherited from images that Compose has built.
const COMPOSE_ONE_OFF: &str = "com.docker.compose.oneoff";
pub const HOST_FILE: &str = "/etc/resolv.conf";

pub(crate) struct ResolverView {
    pub zones: RwLock<Zones>,
    pub dns_overrides: Overrides,
    rotation: Rotation,
    servers: Mutex<Option<(Instant, Vec<Server>)>>,
}

/// Round-robin counters, one per name and type. With a single counter, a client that alternates between queries would always
/// get the same first address.
struct Rotation {
    /// Indexed by hash; two names may share a counter.
    next: [AtomicUsize; COUNTERS],
    /// Seeded per container, so that many containers that query once get different first addresses.
    hasher: RandomState,
}

impl Rotation {
    fn new() -> Rotation {
        let hasher = RandomState::new();
        Rotation {
            next: std::array::from_fn(|at| AtomicUsize::new(hasher.hash_one(at) as usize >> 1)),
            hasher,
        }
    }

    fn next(&self, message: &[u8]) -> usize {
        let query = message.get(HEAD_BYTES..).unwrap_or_default();
        let name = query.split(|byte| *byte == 0).next().unwrap_or_default();
        // The low byte of the type. It is added and not hashed, so that A and AAAA never share a counter.
        let kind = query.get(name.len() + 2).copied().unwrap_or_default();
        let at = (self.hasher.hash_one(name.to_ascii_lowercase()) as usize % COUNTERS + usize::from(kind))
            % COUNTERS;
        self.next[at].fetch_add(1, Ordering::Relaxed)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Zones {
    pub zones: Vec<SharedZone>,
    pub rules: LookupRules,
}

/// The parts of a [`View`] besides its zones.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct LookupRules {
    links: Vec<Link>,
    own: Vec<OwnNames>,
    scope: Option<String>,
    reserved: String,
    forwards: bool,
}

impl ResolverView {
    pub fn new(dns_overrides: Overrides) -> ResolverView {
        ResolverView {
            zones: RwLock::default(),
            dns_overrides,
            rotation: Rotation::new(),
            servers: Mutex::new(None),
        }
    }
}

impl Names for ResolverView {
    fn answer(&self, message: &[u8], over_tcp: bool) -> Answer {
        let seen = self.zones.read();
        let zones: Vec<_> = seen.zones.iter().map(|zone| zone.read()).collect();
        let zones: Vec<&Zone> = zones.iter().map(|zone| &**zone).collect();
        let view = View {
            zones: &zones,
            links: &seen.rules.links,
            own: &seen.rules.own,
            scope: seen.rules.scope.as_deref(),
            reserved: &seen.rules.reserved,
            forwards: seen.rules.forwards,
        };
        dns::answer(message, &view, self.rotation.next(message), over_tcp)
    }

    fn servers(&self) -> Vec<Server> {
        let mut known = self.servers.lock();
        match &*known {
            Some((at, servers)) if at.elapsed() < HOST_FILE_TTL => servers.clone(),
            _ => {
                let host = shoal_node_os::file::read_text(HOST_FILE).unwrap_or_default();
                let servers = resolvconf::servers(&host, &self.dns_overrides);
                *known = Some((Instant::now(), servers.clone()));
                servers
            }
        }
    }
}

pub fn dns_overrides(container: EndpointRequest<'_>) -> Overrides {
    Overrides {
        servers: container.host.dns.to_vec(),
        search: container.host.dns_search.to_vec(),
        options: container.host.dns_options.to_vec(),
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
pub fn is_main_network(container: EndpointRequest<'_>, name: &str, id: &str) -> bool {
    let mode = &container.host.network_mode;
    mode == name || !container.networks.contains_key(mode) && id.starts_with(mode.as_str())
}

/// Name and alias of the links that were given for this network. Those of `HostConfig` belong to the main network.
fn links_on<'c>(
    container: EndpointRequest<'c>,
    endpoint: &Endpoint,
) -> impl Iterator<Item = (&'c str, &'c str)> {
    let (name, id) = (&endpoint.network, &endpoint.network_id);
    let settings = container.networks.get(name).or(container.networks.get(id));
    let main = is_main_network(container, name, id);
    let own = settings.into_iter().flat_map(|settings| settings.links.iter());
    own.chain(container.host.links.iter().filter(move |_| main))
        .map(|link| split_link(link))
}

/// The stack or Compose project whose names the container prefers.
fn scope(container: EndpointRequest<'_>) -> Option<&str> {
    let labels = &container.config.labels;
    let scope = match container.of_task {
        true => labels.get(STACK),
        false => labels.get(COMPOSE_ONE_OFF).and(labels.get(COMPOSE_PROJECT)),
    };
    scope.map(String::as_str).filter(|scope| !scope.is_empty())
}

/// On other networks than overlays a container's aliases resolve to it anyway.
fn own_names(container: EndpointRequest<'_>, endpoint: &Endpoint, zone: usize) -> Option<OwnNames> {
    let service = container.config.labels.get(OWN_NAME);
    let service = service.filter(|_| container.of_task && endpoint.driver == Driver::Overlay)?;
    let aliases = container.networks.get(&endpoint.network)?.aliases.iter();
    Some(OwnNames {
        zone,
        names: aliases.chain([service]).map(|name| name.to_lowercase()).collect(),
        addresses: endpoint.addresses(),
        replica: format!("{}.", container.name.rsplit_once('.')?.0),
    })
}

impl NetworkTable {
    pub fn zone(&self, network_id: &str) -> Option<SharedZone> {
        let state = self.inner.state.lock();
        state.networks.get(network_id).map(|net| net.zone.clone())
    }

    pub fn host_gateway_names(&self) -> &[String] {
        &self.inner.config.host_gateway_names
    }

    /// Those names for programs that query the resolver without reading `/etc/hosts`, as nginx does.
    fn host_gateway_zone(&self) -> Option<SharedZone> {
        let names = self.host_gateway_names();
        (!names.is_empty()).then(|| {
            let mut zone = Zone::default();
            for name in names {
                zone.give(&name.to_ascii_lowercase(), self.host_gateways());
            }
            Arc::new(RwLock::new(zone))
        })
    }

    /// Updates the container's zone entries and the zones that it resolves in. Called whenever its networks change.
    pub(crate) fn name(
        &self,
        container: EndpointRequest<'_>,
        endpoints: &[Endpoint],
        seen: Option<&ResolverView>,
    ) {
        let (mut zones, mut links, mut own) = (Vec::new(), Vec::new(), Vec::new());
        for endpoint in endpoints.iter().filter(|e| e.has_names()) {
            let Some(zone) = self.zone(&endpoint.network_id) else {
                continue;
            };
            zone.write().put(
                container.id,
                vec![endpoint.entry(container.name, scope(container))],
            );
            links.extend(links_on(container, endpoint).map(|(name, alias)| Link {
                zone: zones.len(),
                alias: alias.to_owned(),
                name: name.to_ascii_lowercase(),
            }));
            own.extend(own_names(container, endpoint, zones.len()));
            zones.push(zone);
        }
        let Some(seen) = seen else { return };
        zones.extend(self.host_gateway_zone());
        let rules = LookupRules {
            links,
            own,
            scope: scope(container).map(str::to_owned),
            reserved: container
                .config
                .labels
                .get(STACK_NAMES)
                .cloned()
                .unwrap_or_default(),
            // Custom servers may be on an internal network; they are queried from inside the container.
            forwards: endpoints.iter().any(|e| !e.internal) || !container.host.dns.is_empty(),
        };
        *seen.zones.write() = Zones { zones, rules };
    }

    /// Updates the names of a renamed container.
    pub fn renamed(&self, container: EndpointRequest<'_>, endpoints: &[Endpoint]) {
        let seen = {
            let mut state = self.inner.state.lock();
            let Some(held) = state.allocations.get_mut(container.id) else {
                return;
            };
            held.endpoints = endpoints.to_vec();
            held.view.clone()
        };
        self.name(container, endpoints, seen.as_deref());
        self.names_changed();
    }

    pub(crate) fn forget_names(&self, container: &str, endpoints: &[Endpoint]) {
        for endpoint in endpoints {
            if let Some(zone) = self.zone(&endpoint.network_id) {
                zone.write().remove(container);
            }
        }
        self.names_changed();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// A query for `web`.
    fn query(number: u8, kind: u8) -> Vec<u8> {
        let head = [0, number, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        [&head[..], b"\x03web\0", &[0, kind, 0, 1]].concat()
    }

    #[test]
    fn a_and_aaaa_never_share_a_counter() {
        for rotation in (0..1000).map(|_| Rotation::new()) {
            let first = rotation.next(&query(0, 1));
            rotation.next(&query(1, 28));
            assert_eq!(rotation.next(&query(2, 1)), first + 1);
        }
    }

    #[test]
    fn replicas_rotate_when_both_families_are_queried() {
        const A: u8 = 1;
        const AAAA: u8 = 28;
        let addresses = ["10.0.0.2", "10.0.0.3"].map(|a| a.parse().expect("an address"));
        let mut zone = Zone::new("net1");
        zone.give("web", addresses.to_vec());
        let seen = ResolverView::new(Overrides::default());
        seen.zones.write().zones = vec![Arc::new(RwLock::new(zone))];
        let mut first: BTreeMap<u8, usize> = BTreeMap::new();
        for number in 0..16 {
            let Answer::Reply(reply) = seen.answer(&query(number, A), false) else {
                panic!("a reply")
            };
            // The last byte of the first of two records of 16 bytes.
            *first.entry(reply[reply.len() - 17]).or_default() += 1;
            seen.answer(&query(number, AAAA), false);
        }
        assert_eq!(first, [(2, 8), (3, 8)].into());
    }
}
