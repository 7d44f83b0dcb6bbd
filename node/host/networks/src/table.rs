//! The table of networks and of their endpoints.

use crate::allocation::Allocation;
use crate::attached::Cluster;
use crate::cleanup::{self, Cleanup};
use crate::config::Bridge;
use crate::driver::Driver;
use crate::endpoint::{Attach, Endpoint};
use crate::fallback_resolver;
use crate::forward::Forwarding;
use crate::names::SharedZone;
use crate::other_engines::OtherEngines;
use crate::overlay;
use crate::plugin::PluginDrivers;
use crate::record::Record;
use crate::request::Containers;
use crate::resolver_recovery::LoadedNames;
use parking_lot::Mutex;
use shoal_api_backend::{Error, Result};
use shoal_node_core_host::names;
use shoal_node_core_network::ipam::{AddressPool, Pool};
use shoal_node_core_network::netplan;
use shoal_node_drivers_network::{HostFirewall, Links, Nft, Ports, PreparedNamespaces, Resolvers};
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, mpsc};

/// Network namespaces made in advance.
const SPARES: usize = 4;

#[derive(Clone)]
pub struct NetworkTable {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub sid: String,
    pub links: Links,
    pub nft: Nft,
    pub firewall: HostFirewall,
    pub other_engines: Mutex<OtherEngines>,
    pub ports: Ports,
    pub prepared: PreparedNamespaces,
    pub resolvers: Resolvers,
    pub fallback: OnceLock<fallback_resolver::Handle>,
    pub runtime: tokio::runtime::Handle,
    pub overlay: overlay::State,
    pub dir: PathBuf,
    /// Pools for automatic subnets.
    pub pools: Vec<AddressPool>,
    pub config: Bridge,
    pub forwarding: Forwarding,
    pub drivers: PluginDrivers,
    pub containers: Box<dyn Containers>,
    pub cluster: Option<Cluster>,
    /// Held while a network's subnets are chosen, until it is in the table: no two get the same.
    pub choosing: Mutex<()>,
    pub state: Mutex<State>,
    /// Held while rules are computed and written, so that an older plan never overwrites a newer one.
    pub converging: Mutex<()>,
    /// The queue of background work.
    pub cleaning: mpsc::Sender<Cleanup>,
    /// The daemon is shutting down and writes no more rules.
    pub ended: AtomicBool,
}

#[derive(Default)]
pub(crate) struct State {
    pub networks: Nets,
    /// By container.
    pub allocations: HashMap<String, Allocation>,
    /// Each endpoint's network and MAC address, by the endpoint's id. It has them before it is in `allocations`.
    pub macs: HashMap<String, (String, [u8; 6])>,
    pub loaded_names: LoadedNames,
}

pub(crate) struct Net {
    pub record: Record,
    /// [`Record::plan`], computed once.
    pub bridge: Option<netplan::Bridge>,
    /// One for each subnet. A bridge has one of each family; macvlan and ipvlan networks can have more.
    pub pools: Vec<Pool>,
    pub zone: SharedZone,
    pub _plugins: Vec<shoal_node_drivers_plugins::Hold>,
}

/// The networks by id. Only a record's name changes while it is in the table.
#[derive(Default)]
pub(crate) struct Nets {
    by_id: BTreeMap<String, Net>,
    changes: u64,
}

impl Nets {
    pub fn insert(&mut self, id: String, net: Net) {
        self.changes += 1;
        self.by_id.insert(id, net);
    }

    pub fn remove(&mut self, id: &str) -> Option<Net> {
        self.changes += 1;
        self.by_id.remove(id)
    }

    pub fn rename(&mut self, id: &str, name: &str) {
        self.changes += 1;
        if let Some(net) = self.by_id.get_mut(id) {
            net.record.name = name.to_owned();
        }
    }

    pub fn get_mut(&mut self, id: &str) -> Option<&mut Net> {
        self.by_id.get_mut(id)
    }
}

impl Deref for Nets {
    type Target = BTreeMap<String, Net>;
    fn deref(&self) -> &Self::Target {
        &self.by_id
    }
}

impl Net {
    pub fn pool_of(&mut self, address: IpAddr) -> Option<&mut Pool> {
        self.pools
            .iter_mut()
            .find(|pool| pool.subnet().contains(&address))
    }
}

impl NetworkTable {
    pub(crate) fn new(
        sid: &str,
        links: Links,
        nft: Nft,
        dir: PathBuf,
        pools: Vec<AddressPool>,
        config: &Bridge,
        containers: Box<dyn Containers>,
        cluster: Option<Cluster>,
        drivers: PluginDrivers,
    ) -> Result<Self> {
        let (cleaning, to_clean) = mpsc::channel();
        let inner = Arc::new(Inner {
            sid: sid.into(),
            links,
            nft,
            firewall: HostFirewall::open(config.iptables, config.ip6tables).map_err(Error::internal)?,
            other_engines: Mutex::default(),
            ports: Ports::new(),
            prepared: PreparedNamespaces::start(SPARES).map_err(Error::internal)?,
            forwarding: Forwarding::open(&dir, config.forward, config.drop_between_others),
            overlay: overlay::State::open(sid, &dir).map_err(Error::internal)?,
            dir,
            pools,
            config: config.clone(),
            containers,
            cluster,
            drivers,
            choosing: Mutex::new(()),
            resolvers: Resolvers::start(tokio::runtime::Handle::current()).map_err(Error::internal)?,
            fallback: OnceLock::new(),
            runtime: tokio::runtime::Handle::current(),
            state: Mutex::default(),
            converging: Mutex::new(()),
            cleaning,
            ended: AtomicBool::new(false),
        });
        cleanup::start(&inner, to_clean)?;
        Ok(NetworkTable { inner })
    }

    /// Whether a container is attached by this veth.
    pub(crate) fn is_veth_in_use(&self, link: &str) -> bool {
        let state = self.inner.state.lock();
        state
            .allocations
            .values()
            .flat_map(|h| &h.endpoints)
            .any(|e| e.host_link() == Some(link))
    }

    /// Describes a network with its endpoints.
    pub fn inspect(&self, record: &Record) -> shoal_api_types::network::Network {
        record.show(&self.on(&record.id), |id| self.inner.containers.name(id))
    }

    pub fn exists(&self, reference: &str) -> bool {
        self.find(reference).is_ok()
    }

    /// Finds a network by id, name or id prefix.
    pub fn find(&self, reference: &str) -> Result<Record> {
        self.look(reference, Record::clone)
    }

    /// Reads a network without copying it: lists call this for each container.
    pub fn look<T>(&self, reference: &str, read: impl FnOnce(&Record) -> T) -> Result<T> {
        let state = self.inner.state.lock();
        if let Some(net) = state.networks.get(reference) {
            return Ok(read(&net.record));
        }
        if let Some(net) = state.networks.values().find(|n| n.record.name == reference) {
            return Ok(read(&net.record));
        }
        let mut found = state
            .networks
            .values()
            .filter(|n| n.record.id.starts_with(reference));
        match (found.next(), found.next()) {
            (Some(net), None) if names::is_id_prefix(reference) => Ok(read(&net.record)),
            (Some(_), Some(_)) if names::is_id_prefix(reference) => Err(Error::invalid(format!(
                "network {reference} is ambiguous ({} matches found on ID prefix)",
                2
            ))),
            _ => Err(Error::not_found(format!("network {reference} not found"))),
        }
    }

    /// Counts changes to the table. While it is unchanged, so are the results of [`Self::look`].
    pub fn changes(&self) -> u64 {
        self.inner.state.lock().networks.changes
    }

    pub fn all(&self) -> Vec<Record> {
        self.inner
            .state
            .lock()
            .networks
            .values()
            .map(|n| n.record.clone())
            .collect()
    }

    /// The endpoints of a container. A plugin's `Join` changes them after [`Self::allocate`].
    pub fn endpoints_of(&self, container: &str) -> Vec<Endpoint> {
        let state = self.inner.state.lock();
        state
            .allocations
            .get(container)
            .map(|allocation| allocation.endpoints.clone())
            .unwrap_or_default()
    }

    /// Lists the endpoints on a network, with their container ids.
    pub fn on(&self, network_id: &str) -> Vec<(String, Endpoint)> {
        let state = self.inner.state.lock();
        let mut out: Vec<(String, Endpoint)> = state
            .allocations
            .iter()
            .flat_map(|(id, held)| held.endpoints.iter().map(move |e| (id.clone(), e.clone())))
            .filter(|(_, e)| e.network_id == network_id)
            .collect();
        out.sort_by(|a, b| a.0.cmp(&b.0));
        out
    }

    /// The addresses of `host-gateway`: the configured ones, else those of the default bridge.
    pub fn host_gateways(&self) -> Vec<IpAddr> {
        if !self.inner.config.host_gateways.is_empty() {
            return self.inner.config.host_gateways.clone();
        }
        // A rootless daemon's bridge is not on the host.
        if shoal_node_os::netns::is_detached() {
            return vec![shoal_node_drivers_network::rootless::uplink::GATEWAY.into()];
        }
        let state = self.inner.state.lock();
        let bridge = state.networks.values().find(|n| n.record.name == "bridge");
        let own: Vec<IpAddr> = bridge
            .into_iter()
            .flat_map(|n| n.pools.iter().filter_map(Pool::gateway))
            .collect();
        match own.is_empty() {
            true => vec![Ipv4Addr::LOCALHOST.into()],
            false => own,
        }
    }

    /// Names the networks whose subnets have changed since these endpoints were created.
    pub fn moved_networks(&self, endpoints: &[Endpoint]) -> Vec<String> {
        let state = self.inner.state.lock();
        let outside = |endpoint: &&Endpoint| {
            let net = state.networks.get(&endpoint.network_id);
            net.filter(|net| net.record.driver == Driver::Bridge)
                .is_some_and(|net| {
                    let within = |address| net.pools.iter().any(|pool| pool.subnet().contains(&address));
                    !endpoint.addresses().into_iter().all(within)
                })
        };
        let left = endpoints.iter().filter(outside);
        left.map(|endpoint| endpoint.network.clone()).collect()
    }

    /// Traffic of one interface of a container.
    pub fn counters(
        &self,
        container: &str,
        endpoint: &Endpoint,
    ) -> Result<shoal_node_drivers_network::Counters> {
        match &endpoint.attach {
            Attach::Veth { host_link, .. } => self.inner.links.counters(host_link).map_err(Error::internal),
            Attach::Sub { .. } | Attach::Plugin { .. } => {
                let netns = self
                    .netns_of_container(container)
                    .ok_or_else(|| Error::system("the container has no network namespace"))?;
                Links::counters_inside(&netns, &endpoint.name).map_err(Error::internal)
            }
            Attach::None => Err(Error::system("the endpoint has no interface")),
        }
    }

    /// Returns the bridges that the daemon creates itself, as opposed to those of the user.
    pub(crate) fn own_bridges(&self) -> Vec<netplan::Bridge> {
        let state = self.inner.state.lock();
        let own = state.networks.values().filter(|net| !net.record.link_of_user);
        own.filter_map(|net| net.bridge.clone()).collect()
    }
}
