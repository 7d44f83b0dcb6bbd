//! Which networks there are and who is on them.

use super::attached::Cluster;
use super::cleanup::{self, Cleanup};
use super::endpoint::{Attach, Endpoint};
use super::forward::Forwarding;
use super::held::Held;
use super::names::SharedZone;
use super::other_engines::OtherEngines;
use super::overlay;
use super::record::Record;
use crate::config::Bridge;
use crate::containers::Registry;
use crate::error::{Result, invalid, not_found, system};
use crate::events::Events;
use crate::files::{self, Durability};
use parking_lot::Mutex;
use shoal_node_core_host::ipam::{AddressPool, Pool};
use shoal_node_core_host::{names, netplan};
use shoal_node_drivers_network::{
    Error as DriverError, HostFirewall, Links, Nft, Ports, PreparedNamespaces, Resolvers,
};
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, mpsc};

/// Network namespaces made in advance.
const SPARES: usize = 4;

#[derive(Clone)]
pub struct NetworkTable {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub sid: String,
    pub links: Links,
    pub nft: Nft,
    pub firewall: HostFirewall,
    pub other_engines: Mutex<OtherEngines>,
    pub ports: Ports,
    pub prepared: PreparedNamespaces,
    pub resolvers: Resolvers,
    pub runtime: tokio::runtime::Handle,
    pub overlay: overlay::State,
    pub dir: PathBuf,
    pub events: Events,
    /// Where subnets come from when nobody names one.
    pub pools: Vec<AddressPool>,
    pub config: Bridge,
    pub forwarding: Forwarding,
    /// Who may come with an address of its own.
    pub registry: Registry,
    /// Where networks of the cluster are asked for.
    pub cluster: Option<Cluster>,
    /// Held while a network's subnets are chosen, until it is in the table: no two get the same.
    pub choosing: Mutex<()>,
    pub state: Mutex<State>,
    /// Held while rules are computed and written, so that an older plan never overwrites a newer one.
    pub converging: Mutex<()>,
    /// What is left to do in the background.
    pub cleaning: mpsc::Sender<Cleanup>,
    /// The daemon is about to end: no rule is written any more.
    pub ended: AtomicBool,
}

#[derive(Default)]
pub(super) struct State {
    pub networks: Nets,
    /// By container.
    pub held: HashMap<String, Held>,
}

pub(super) struct Net {
    pub record: Record,
    /// [`Record::plan`], computed once.
    pub bridge: Option<netplan::Bridge>,
    /// One for each subnet. A bridge has one of each family; macvlan and ipvlan networks can have more.
    pub pools: Vec<Pool>,
    pub zone: SharedZone,
}

/// The networks by id. A network comes and goes; of what its record says, only the name can change meanwhile.
#[derive(Default)]
pub(super) struct Nets {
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

pub(super) fn driver(e: DriverError) -> crate::error::Error {
    system(e.to_string())
}

impl NetworkTable {
    pub(super) fn new(
        sid: &str,
        links: Links,
        nft: Nft,
        dir: PathBuf,
        events: Events,
        pools: Vec<AddressPool>,
        config: &Bridge,
        registry: Registry,
        cluster: Option<Cluster>,
    ) -> Result<Self> {
        let (cleaning, to_clean) = mpsc::channel();
        let inner = Arc::new(Inner {
            sid: sid.into(),
            links,
            nft,
            firewall: HostFirewall::open(config.iptables, config.ip6tables).map_err(driver)?,
            other_engines: Mutex::default(),
            ports: Ports::new(),
            prepared: PreparedNamespaces::start(SPARES).map_err(driver)?,
            forwarding: Forwarding::open(&dir, config.forward, config.drop_between_others),
            dir,
            events,
            pools,
            config: config.clone(),
            registry,
            cluster,
            choosing: Mutex::new(()),
            overlay: overlay::State::open(sid).map_err(driver)?,
            resolvers: Resolvers::start(tokio::runtime::Handle::current()).map_err(driver)?,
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
    pub(super) fn is_held(&self, link: &str) -> bool {
        let state = self.inner.state.lock();
        state
            .held
            .values()
            .flat_map(|h| &h.endpoints)
            .any(|e| e.host_link() == Some(link))
    }

    pub fn exists(&self, reference: &str) -> bool {
        self.find(reference).is_ok()
    }

    /// By id, name, or the start of an id.
    pub fn find(&self, reference: &str) -> Result<Record> {
        self.look(reference, Record::clone)
    }

    /// What `read` sees in a network, of which nothing is copied: lists ask this for each of their containers.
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
            (Some(_), Some(_)) if names::is_id_prefix(reference) => Err(invalid(format!(
                "network {reference} is ambiguous ({} matches found on ID prefix)",
                2
            ))),
            _ => Err(not_found(format!("network {reference} not found"))),
        }
    }

    /// Counts networks that came or went: as long as it says the same, so does [`Self::look`].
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

    /// Who is on a network: container id and endpoint.
    pub fn on(&self, network_id: &str) -> Vec<(String, Endpoint)> {
        let state = self.inner.state.lock();
        let mut out: Vec<(String, Endpoint)> = state
            .held
            .iter()
            .flat_map(|(id, held)| held.endpoints.iter().map(move |e| (id.clone(), e.clone())))
            .filter(|(_, e)| e.network_id == network_id)
            .collect();
        out.sort_by(|a, b| a.0.cmp(&b.0));
        out
    }

    /// The addresses under which containers reach the host: those of the configuration, else the default bridge's own.
    pub fn host_gateways(&self) -> Vec<IpAddr> {
        if !self.inner.config.host_gateways.is_empty() {
            return self.inner.config.host_gateways.clone();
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

    /// Names of the networks that have other subnets than when these endpoints came to be.
    pub fn left_behind(&self, endpoints: &[Endpoint]) -> Vec<String> {
        let state = self.inner.state.lock();
        let outside = |endpoint: &&Endpoint| {
            let net = state.networks.get(&endpoint.network_id);
            net.filter(|net| net.record.driver == "bridge")
                .is_some_and(|net| {
                    let within = |address| net.pools.iter().any(|pool| pool.subnet().contains(&address));
                    !endpoint.addresses().into_iter().all(within)
                })
        };
        let left = endpoints.iter().filter(outside);
        left.map(|endpoint| endpoint.network.clone()).collect()
    }

    pub fn emit(&self, action: &str, endpoint: &Endpoint, container: &str) {
        let attributes = [
            ("container", container),
            ("name", &endpoint.network),
            ("type", &endpoint.driver),
        ];
        let attributes = attributes
            .iter()
            .map(|(k, v)| (k.to_string(), v.to_string()))
            .collect();
        self.inner
            .events
            .publish("network", action, &endpoint.network_id, attributes);
    }

    /// Traffic of one interface of a container.
    pub fn counters(
        &self,
        container: &str,
        endpoint: &Endpoint,
    ) -> Result<shoal_node_drivers_network::Counters> {
        match &endpoint.attach {
            Attach::Veth { host_link, .. } => self.inner.links.counters(host_link).map_err(driver),
            Attach::Sub { .. } => {
                let netns = self
                    .held_netns(container)
                    .ok_or_else(|| system("its network is gone"))?;
                Links::counters_inside(&netns, &endpoint.name).map_err(driver)
            }
            Attach::None => Err(system("no interface of its own")),
        }
    }

    /// Returns the bridges that the daemon creates itself, as opposed to those of the user.
    pub(super) fn own_bridges(&self) -> Vec<netplan::Bridge> {
        let state = self.inner.state.lock();
        let own = state.networks.values().filter(|net| !net.record.link_of_user);
        own.filter_map(|net| net.bridge.clone()).collect()
    }

    /// Removes a network's file durably. A missing file is no error.
    pub(super) fn unsave(&self, id: &str) -> Result<()> {
        let path = self.inner.dir.join(format!("{id}.json"));
        files::remove_file(&path)
            .and_then(|()| files::sync_dir(&self.inner.dir))
            .map_err(crate::error::io("remove", path.display()))
    }

    pub(super) fn save(&self, record: &Record) -> Result<()> {
        let name = format!("{}.json", record.id);
        files::replace_json(&self.inner.dir, &name, record, Durability::Synced)
            .map_err(crate::error::io("write network", &record.name))
    }
}
