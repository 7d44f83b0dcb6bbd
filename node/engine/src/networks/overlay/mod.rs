//! The cluster's networks on this host: the kernel, the table and the resolvers follow the plan.
//!
//! A cluster network is a network of the table like any other, with a bridge that `drivers/network::overlay` keeps; what is
//! on other nodes comes with the plan. Containers are attached by the same veths. Beside that each of them gets the
//! table by which services' addresses lead to tasks, and the way back for what came by a published port.

mod doctor;
mod names;
mod part;
mod records;

pub(super) use records::check_endpoint;

use super::attached::Attached;
use super::names::SharedZone;
use super::table::{NetworkTable, driver};
use crate::error::{Result, conflict};
use parking_lot::Mutex;
use part::Part;
use shoal_node_core_host::overlay::{
    self, Attachment, Changes, EndpointEntry, Layout, NetworkUpdate, OverlayPlan,
};
use shoal_node_drivers_network::Error as DriverError;
use shoal_node_drivers_network::overlay::{Overlays, Port};
use std::collections::{BTreeMap, HashMap};
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The driver's name in a record.
pub const OVERLAY: &str = "overlay";
/// Docker's name for the bridge over which containers on cluster networks reach the world.
pub const GATEWAY_BRIDGE: &str = "docker_gwbridge";
/// Marks a host's instance of a network of swarm scope that has no configuration network.
pub const SWARM_SCOPE_LABEL: &str = "com.docker.swarm.network";
/// The nftables rules are read back so often; everything else each time.
const READ_RULES_EVERY: Duration = Duration::from_secs(5);

/// What is kept for the cluster's networks.
pub(super) struct State {
    driver: Overlays,
    /// Whoever needs this and the table of networks locks this first.
    now: Mutex<Now>,
    /// Held while the kernel is brought to a plan, so that an older one is never applied over a newer one.
    applying: Mutex<()>,
}

#[derive(Default)]
struct Now {
    /// Nothing before managers were heard: what is there stays as it is.
    layout: Option<Layout>,
    /// How often something was heard.
    heard: u64,
    /// The kernel may not have what the plan said before.
    doubtful: bool,
    /// The zones that the names were put into.
    zones: BTreeMap<String, SharedZone>,
    /// By container.
    inside: HashMap<String, Arc<Part>>,
    read_at: Option<Instant>,
}

impl Now {
    fn plan(&self) -> Option<&OverlayPlan> {
        self.layout.as_ref().map(Layout::plan)
    }

    /// Answers the plan from now on, and what of it is to be brought to the kernel: these changes, or all of it, and whether the
    /// nftables rules are to be read for that.
    fn hear(&mut self, sid: &str, update: NetworkUpdate) -> (OverlayPlan, Option<Changes>, bool) {
        self.heard += 1;
        let look = matches!(&update, NetworkUpdate::Changed(entries) if entries.is_empty());
        let changes = match update {
            // Of nothing, nothing changes: the whole comes first.
            NetworkUpdate::Changed(entries) => self.layout.as_mut().and_then(|layout| layout.change(entries)),
            NetworkUpdate::Whole(node, network_entries) => {
                self.layout = Some(Layout::of(sid, &node, network_entries));
                None
            }
        };
        let plan = self.plan().cloned().unwrap_or_default();
        if let Some(changes) = changes.filter(|_| !look && !self.doubtful) {
            return (plan, Some(changes), false);
        }
        self.doubtful = false;
        let due = self.read_at.is_none_or(|at| at.elapsed() >= READ_RULES_EVERY);
        if due {
            self.read_at = Some(Instant::now());
        }
        (plan, None, due)
    }
}

impl State {
    pub fn open(sid: &str) -> std::result::Result<Self, DriverError> {
        Ok(Self {
            driver: Overlays::open(sid)?,
            now: Mutex::default(),
            applying: Mutex::default(),
        })
    }
}

/// The cluster's networks on this host, for whoever hears what they should be.
#[derive(Clone)]
pub struct OverlayNetworks(pub(crate) NetworkTable);

impl OverlayNetworks {
    /// Takes in what a node hears, and brings this host and its containers' resolvers to it; nothing new, and the whole host is
    /// compared with it. Blocks. What fails is brought about by the next call, whatever that one is told.
    pub fn apply(&self, update: NetworkUpdate) -> Result<()> {
        let table = &self.0;
        let state = &table.inner.overlay;
        let _turn = state.applying.lock();
        let (plan, changes, recheck) = state.now.lock().hear(&table.inner.sid, update);
        let done = match &changes {
            Some(changes) => table.apply_changes(&plan, changes),
            None => table.apply(&plan, recheck),
        };
        if done.is_err() {
            state.now.lock().doubtful = true;
        }
        // Into networks that are in the table by now.
        table.put_names(changes.as_ref());
        table.log_conflicts(&match &changes {
            Some(changes) => doctor::port_conflicts(changes.ports.iter()),
            None => state.driver.unusable().into_values().collect(),
        });
        done
    }

    /// Plain containers of this node that managers know of.
    pub fn own_containers(&self) -> Vec<EndpointEntry> {
        let now = self.0.inner.overlay.now.lock();
        let layout = now.layout.iter();
        layout.flat_map(Layout::own_containers).cloned().collect()
    }

    /// The network, once containers can be put on it; an error says why it cannot be had on this host.
    pub fn applied(&self, network: &str) -> Result<Option<OverlayNetwork>> {
        let now = self.0.inner.overlay.now.lock();
        let Some(plan) = now.plan() else { return Ok(None) };
        if let Some(problem) = plan.problems.get(network) {
            return Err(conflict(problem.why.clone()));
        }
        if let Some(reason) = self.0.inner.overlay.driver.unusable().remove(network) {
            return Err(conflict(reason));
        }
        let segment = plan.segments.get(network).filter(|_| self.0.exists(network));
        Ok(segment.map(|segment| OverlayNetwork {
            name: segment.name.clone(),
            internal: segment.internal,
            ingress: plan.ingress.as_ref().is_some_and(|i| i.bridge == segment.bridge),
            subnet6: segment.six.map(|(subnet, _)| subnet.network()),
        }))
    }

    /// The public key of this host's encrypted path, as nodes announce it; empty where there is no such path.
    pub fn key(&self) -> String {
        let key = self.0.inner.overlay.driver.key();
        key.as_ref().map(overlay::write_key).unwrap_or_default()
    }

    /// A new key: for a host that has left its cluster.
    pub fn forget_key(&self) -> Result<()> {
        self.0.inner.overlay.driver.forget_key().map_err(driver)
    }

    /// Users' own containers on them.
    pub fn attached(&self) -> Vec<Attached> {
        self.0.attached()
    }
}

/// A cluster network that is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverlayNetwork {
    pub name: String,
    pub internal: bool,
    pub ingress: bool,
    subnet6: Option<Ipv6Addr>,
}

impl OverlayNetwork {
    /// The IPv6 address of an attachment there.
    pub fn six(&self, attachment: &Attachment) -> Option<Ipv6Addr> {
        self.subnet6.map(|subnet| attachment.six(subnet))
    }
}

impl NetworkTable {
    /// Brings the kernel to the plan.
    fn apply(&self, plan: &OverlayPlan, recheck: bool) -> Result<()> {
        let state = &self.inner.overlay;
        let (found, done) = state.driver.converge(plan, recheck);
        for difference in &found {
            tracing::debug!(%difference, "updated cluster networks");
        }
        self.keep_records(plan)?;
        let parts: Vec<Arc<Part>> = state.now.lock().inside.values().cloned().collect();
        for part in parts {
            if let Err(error) = part.bring(plan, recheck, true) {
                // Its container ended meanwhile, most likely; the next look tells.
                tracing::debug!(%error, "could not update a container's service addresses");
            }
        }
        // A bridge that somebody deleted took its veths' ports with it.
        if found.iter().any(|difference| difference.starts_with("create ")) {
            self.mend()?;
        }
        self.bypass(plan, recheck);
        self.forward_for_overlays()?;
        done.map_err(driver)
    }

    /// The same where the kernel has an earlier plan, and this one differs from it in a few places.
    fn apply_changes(&self, plan: &OverlayPlan, changes: &Changes) -> Result<()> {
        let state = &self.inner.overlay;
        let (found, done) = state.driver.change(plan, changes);
        for difference in &found {
            tracing::debug!(%difference, "updated cluster networks");
        }
        if changes.special || !changes.addresses.is_empty() {
            let parts: Vec<Arc<Part>> = state.now.lock().inside.values().cloned().collect();
            for part in parts {
                if let Err(error) = part.change(plan, changes) {
                    tracing::debug!(%error, "could not update a container's service addresses");
                }
            }
        }
        // Others by then, which frames are to be sent by.
        if found.iter().any(|difference| difference.starts_with("create ")) {
            self.mend()?;
            self.bypass(plan, false);
        } else if let Err(error) = state.driver.change_bypass(plan, changes) {
            tracing::debug!(%error, "could not update the overlay fast path; using bridges until the next check");
        }
        self.forward_for_overlays()?;
        done.map_err(driver)
    }

    /// Whether the host has to forward IPv4, and IPv6, for published ports of services. The latter only once somebody may come by
    /// it, for who forwards is a router to others.
    pub(super) fn overlays_forward(&self) -> [bool; 2] {
        let now = self.inner.overlay.now.lock();
        let ingress = now.plan().and_then(|plan| plan.ingress.as_ref());
        let six = ingress.is_some_and(|ingress| ingress.address6.is_some() && !ingress.balance.is_empty());
        [ingress.is_some(), six]
    }

    fn forward_for_overlays(&self) -> Result<()> {
        match self.inner.forwarding.is_on(self.overlays_forward()) {
            true => Ok(()),
            false => self.converge(false).map(drop),
        }
    }

    /// Frames of containers bypass the bridges. Where that fails they go by the bridges, which only takes longer.
    pub(super) fn bypass(&self, plan: &OverlayPlan, recheck: bool) {
        let applied = self
            .inner
            .overlay
            .driver
            .bypass(plan, || self.overlay_veths(), recheck, true);
        match applied {
            Ok(found) => {
                for difference in found {
                    tracing::debug!(%difference, "updated cluster networks");
                }
            }
            Err(error) => {
                tracing::warn!(%error, "could not set up the overlay fast path; using bridges")
            }
        }
    }

    /// The same as far as managers were heard.
    pub(super) fn bypass_again(&self) {
        let plan = self.inner.overlay.now.lock().plan().cloned();
        if let Some(plan) = plan {
            self.bypass(&plan, false);
        }
    }

    /// How containers are attached to cluster networks.
    fn overlay_veths(&self) -> Vec<Port> {
        let state = self.inner.state.lock();
        let held = state.held.values().flat_map(|held| &held.endpoints);
        held.filter(|endpoint| endpoint.driver == OVERLAY)
            .filter_map(|endpoint| {
                Some(Port {
                    bridge: endpoint.bridge()?.to_owned(),
                    host_link: endpoint.host_link()?.to_owned(),
                    mac: endpoint.mac,
                })
            })
            .collect()
    }

    /// Puts right what somebody else has changed of the cluster's networks.
    pub(super) fn mend_overlays(&self) -> Result<()> {
        let _turn = self.inner.overlay.applying.lock();
        let plan = self.inner.overlay.now.lock().plan().cloned();
        plan.map_or(Ok(()), |plan| self.apply(&plan, true))
    }

    /// The numbers of the sockets by which their nftables rules are written.
    pub(super) fn overlay_ports(&self) -> [u32; 3] {
        self.inner.overlay.driver.ports()
    }

    /// Their interfaces.
    pub(super) fn overlay_links(&self) -> Vec<String> {
        let now = self.inner.overlay.now.lock();
        let plans = || now.plan().into_iter();
        let segments = plans().flat_map(|plan| plan.segments.values());
        let tunnels = plans().filter_map(|plan| Some(plan.tunnel.as_ref()?.link.clone()));
        segments
            .flat_map(|s| [s.bridge.clone(), s.vxlan.clone()])
            .chain(tunnels)
            .collect()
    }
}
