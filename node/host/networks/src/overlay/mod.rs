//! The cluster's networks on this host: the kernel, the table and the resolvers follow the plan.
//!
//! A cluster network is an ordinary network of the table, whose bridge `drivers/network::overlay` maintains. Its containers
//! also get rules that balance service addresses over tasks, and return routes for published ports.

mod container_rules;
mod data_path;
mod detours;
mod doctor;
mod names;
mod records;
mod saved_key;
mod underlay;

pub(super) use records::check_endpoint;

use super::attached::Attached;
use super::names::SharedZone;
use super::table::NetworkTable;
use crate::driver::Driver;
use crate::resolver_recovery::LoadedNames;
use container_rules::ContainerRules;
use parking_lot::Mutex;
use shoal_api_backend::{Error, Result};
use shoal_node_core_network::overlay::{
    self, Attachment, Changes, Departures, EndpointEntry, Findings, Layout, Monitor, NetworkUpdate,
    OverlayPlan, Paths, Stalls,
};
use shoal_node_drivers_network::Error as DriverError;
use shoal_node_drivers_network::overlay::{Overlays, Port};
use shoal_node_metrics::{Counter, counter};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

/// Docker's name for the bridge that gives containers on cluster networks external connectivity.
pub const GATEWAY_BRIDGE: &str = "docker_gwbridge";
/// Marks a host's instance of a network of swarm scope that has no configuration network.
pub const SWARM_SCOPE_LABEL: &str = "com.docker.swarm.network";
/// The interval for reading the nftables rules back; everything else is read each time.
const READ_RULES_EVERY: Duration = Duration::from_secs(5);

static REPAIRS: LazyLock<Counter> = LazyLock::new(|| {
    counter(
        "shoal_overlay_repairs",
        "Checks that found the kernel's overlay networks changed, and repaired them",
    )
});

pub(super) struct State {
    driver: Overlays,
    /// Locked before the table of networks.
    now: Mutex<Current>,
    /// Held while a plan is applied, so that an older one never overwrites a newer one.
    applying: Mutex<()>,
    data_path: data_path::DataPath,
    checks: underlay::Checks,
    saved_key: saved_key::SavedKey,
    /// The other nodes' addresses, which a new local subnet must avoid. Apart from `now`, because of the order of locks.
    pub node_addresses: Mutex<Vec<Ipv4Addr>>,
    /// The plan's, for the rules of containers' private ports.
    pub members: Mutex<Arc<BTreeSet<Ipv4Addr>>>,
}

#[derive(Default)]
struct Current {
    /// `None` until the first update from the managers; the kernel is left unchanged until then.
    layout: Option<Layout>,
    /// The number of updates received.
    updates: u64,
    /// The kernel may not match the previous plan.
    stale: bool,
    /// The zones that hold the cluster's names.
    zones: BTreeMap<String, SharedZone>,
    /// By container.
    inside: HashMap<String, Arc<ContainerRules>>,
    read_at: Option<Instant>,
    monitor: Monitor,
    stalls: Stalls,
    findings: Findings,
    departures: Departures,
    /// Computed from the layout on demand.
    paths: Option<Arc<Paths>>,
}

impl Current {
    fn plan(&self) -> Option<&OverlayPlan> {
        self.layout.as_ref().map(Layout::plan)
    }

    /// Applies an update. Returns the new plan, the changes to apply (`None` for all of it), and whether to read the rules
    /// back.
    fn receive(&mut self, sid: &str, update: NetworkUpdate) -> (OverlayPlan, Option<Changes>, bool) {
        self.updates += 1;
        self.paths = None;
        let look = matches!(&update, NetworkUpdate::Changed(entries) if entries.is_empty());
        let changes = match update {
            // Changes are ignored until a full update has arrived.
            NetworkUpdate::Changed(entries) => self.layout.as_mut().and_then(|layout| layout.change(entries)),
            NetworkUpdate::Whole(node, network_entries) => {
                let mut layout = Layout::of(sid, &node, network_entries);
                if self.layout.is_none() || node.is_empty() {
                    self.monitor = Monitor::new(layout.is_isolated());
                    self.stalls = Stalls::default();
                    self.findings = Findings::default();
                }
                layout.avoid(self.avoided());
                self.layout = Some(layout);
                None
            }
        };
        let plan = self.plan().cloned().unwrap_or_default();
        if let Some(changes) = changes.filter(|_| !look && !self.stale) {
            return (plan, Some(changes), false);
        }
        self.stale = false;
        let due = self.read_at.is_none_or(|at| at.elapsed() >= READ_RULES_EVERY);
        if due {
            self.read_at = Some(Instant::now());
        }
        (plan, None, due)
    }
}

impl State {
    pub fn open(sid: &str, dir: &Path) -> std::result::Result<Self, DriverError> {
        LazyLock::force(&REPAIRS);
        let (driver, saved_key) = (Overlays::open(sid)?, saved_key::SavedKey::new(dir));
        if let Some(private) = saved_key.load(|| saved_key::Machine::this(sid)) {
            driver.restore_key(private);
        }
        Ok(Self {
            driver,
            saved_key,
            now: Mutex::default(),
            applying: Mutex::default(),
            data_path: Default::default(),
            checks: Default::default(),
            node_addresses: Mutex::default(),
            members: Mutex::default(),
        })
    }
}

/// The cluster's networks on this host, for the receiver of the managers' updates.
#[derive(Clone)]
pub struct OverlayNetworks(pub NetworkTable);

impl OverlayNetworks {
    /// Applies an update to this host and its resolvers. An empty update compares the whole host with the plan. Blocks. The
    /// next call repairs a failure.
    pub fn apply(&self, update: NetworkUpdate) -> Result<()> {
        let table = &self.0;
        let state = &table.inner.overlay;
        let _turn = state.applying.lock();
        let is_check = matches!(&update, NetworkUpdate::Changed(entries) if entries.is_empty());
        let is_whole = matches!(&update, NetworkUpdate::Whole(..));
        let (plan, changes, recheck) = state.now.lock().receive(&table.inner.sid, update);
        if !is_check {
            state.data_path.ranking.send_replace(());
            self.report_down_tasks();
        }
        if changes.is_none() {
            let beacons = state.now.lock().paths().beacons();
            *state.node_addresses.lock() = beacons.into_values().map(|(_, address)| address).collect();
        }
        if is_whole {
            self.report_paths();
            if plan.segments.is_empty() {
                self.configure_beacon(false);
            }
        }
        let done = match &changes {
            Some(changes) => table.apply_changes(&plan, changes),
            None => table.apply(&plan, recheck, is_check),
        };
        if done.is_err() {
            state.now.lock().stale = true;
        }
        if changes.is_none() {
            self.reset_stranded(&plan);
        }
        // After the networks are in the table.
        table.put_names(changes.as_ref());
        if state.now.lock().layout.is_some() {
            table.resume_resolvers(LoadedNames::Cluster);
        }
        table.log_conflicts(&table.overlay_conflicts());
        done
    }

    /// Lets recovered containers resolve other names although the cluster's are unavailable. Blocks while an update is applied.
    pub fn stop_waiting_for_names(&self) {
        let _turn = self.0.inner.overlay.applying.lock();
        self.0.resume_resolvers(LoadedNames::Cluster);
    }

    /// Lists the standalone containers of this node that the managers know.
    pub fn own_containers(&self) -> Vec<EndpointEntry> {
        let now = self.0.inner.overlay.now.lock();
        let layout = now.layout.iter();
        layout.flat_map(Layout::own_containers).cloned().collect()
    }

    /// Returns the network once containers can join it, or the reason why it is unavailable on this host.
    pub fn applied(&self, network: &str) -> Result<Option<OverlayNetwork>> {
        let now = self.0.inner.overlay.now.lock();
        let Some(plan) = now.plan() else { return Ok(None) };
        if let Some(problem) = plan.problems.get(network) {
            return Err(Error::conflict(problem.why.clone()));
        }
        if let Some(reason) = self.0.inner.overlay.driver.unusable().remove(network) {
            return Err(Error::conflict(reason));
        }
        let segment = plan.segments.get(network).filter(|_| self.0.exists(network));
        Ok(segment.map(|segment| OverlayNetwork {
            name: segment.name.clone(),
            internal: segment.internal,
            ingress: plan.ingress.as_ref().is_some_and(|i| i.bridge == segment.bridge),
            subnet6: segment.six.map(|(subnet, _)| subnet.network()),
        }))
    }

    /// Whether this host knows the subnet of the address. A task may arrive before the change of its network is applied.
    pub fn has_subnet_of(&self, attachment: &Attachment) -> bool {
        let address = std::net::IpAddr::V4(attachment.address);
        let found = self.0.look(attachment.network.as_str(), |record| {
            record.subnets.iter().any(|subnet| subnet.net.contains(&address))
        });
        found.unwrap_or(false)
    }

    /// The public key of this host's encrypted tunnel; empty if the kernel supports none.
    pub fn key(&self) -> String {
        let key = self.0.inner.overlay.driver.key();
        key.as_ref().map(overlay::write_key).unwrap_or_default()
    }

    pub fn has_kernel_wireguard(&self) -> bool {
        self.0.inner.overlay.driver.has_kernel_wireguard()
    }

    /// The permanent MAC addresses of this host. Blocks.
    pub fn permanent_macs(&self) -> Vec<[u8; 6]> {
        shoal_node_drivers_network::permanent_macs()
            .inspect_err(|error| tracing::warn!(%error, "could not read the host's MAC addresses"))
            .unwrap_or_default()
    }

    /// Replaces the key, after the host has left its cluster.
    pub fn forget_key(&self) -> Result<()> {
        self.0
            .inner
            .overlay
            .driver
            .forget_key()
            .map_err(Error::internal)?;
        self.allow_saved_key(false);
        self.save_key();
        Ok(())
    }

    /// Lists the standalone containers on cluster networks.
    pub fn attached(&self) -> Vec<Attached> {
        self.0.attached()
    }
}

/// A cluster network that exists on this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OverlayNetwork {
    pub name: String,
    pub internal: bool,
    pub ingress: bool,
    subnet6: Option<Ipv6Addr>,
}

impl OverlayNetwork {
    /// The IPv6 address of an attachment.
    pub fn six(&self, attachment: &Attachment) -> Option<Ipv6Addr> {
        self.subnet6.map(|subnet| attachment.six(subnet))
    }
}

impl NetworkTable {
    /// Returns the descriptor with which a task's shim keeps the tunnel's key for the next daemon, unless the kernel keeps it.
    pub fn tunnel_key(&self) -> Result<Option<OwnedFd>> {
        self.inner.overlay.driver.export_key().map_err(Error::internal)
    }

    pub fn adopt_tunnel_key(&self, fd: OwnedFd) -> Result<()> {
        self.inner.overlay.driver.adopt_key(fd).map_err(Error::internal)
    }

    pub(crate) fn ingress_plan(&self) -> Option<Arc<shoal_node_core_network::overlay::Ingress>> {
        self.inner.overlay.now.lock().plan()?.ingress.clone()
    }

    /// Applies the whole plan to the kernel. `is_check`: the plan has not changed, so any difference is damage.
    fn apply(&self, plan: &OverlayPlan, recheck: bool, is_check: bool) -> Result<()> {
        let state = &self.inner.overlay;
        let (found, done) = state.driver.converge(plan, recheck);
        REPAIRS.inc_by(u64::from(is_check && !found.is_empty() && done.is_ok()));
        for difference in &found {
            tracing::debug!(%difference, "updated cluster networks");
        }
        self.keep_records(plan)?;
        let (containers, mut differences) = (state.now.lock().inside.clone(), found.clone());
        for (id, rules) in containers {
            if let Err(error) = rules.converge(plan, recheck, true) {
                // The container has probably exited; the next check retries otherwise.
                tracing::debug!(%error, "could not update a container's service addresses");
                differences.push(format!("container {id}: {error}"));
            }
        }
        if is_check {
            state.now.lock().findings.record_differences(differences);
        }
        // A deleted bridge has lost its ports.
        if found.iter().any(|difference| difference.starts_with("create ")) {
            self.repair()?;
        }
        self.bypass(plan, recheck);
        let members = std::mem::replace(&mut *state.members.lock(), plan.members.clone());
        if members != plan.members {
            self.converge(false)?;
        }
        self.forward_for_overlays()?;
        done.map_err(Error::internal)
    }

    /// Applies only the changes since the previous plan.
    fn apply_changes(&self, plan: &OverlayPlan, changes: &Changes) -> Result<()> {
        let state = &self.inner.overlay;
        let (found, done) = state.driver.change(plan, changes);
        for difference in &found {
            tracing::debug!(%difference, "updated cluster networks");
        }
        if changes.special || !changes.addresses.is_empty() {
            let containers: Vec<Arc<ContainerRules>> = state.now.lock().inside.values().cloned().collect();
            for rules in containers {
                if let Err(error) = rules.change(plan, changes) {
                    tracing::debug!(%error, "could not update a container's service addresses");
                }
            }
        }
        // Recreated interfaces have new indexes, which the fast path needs.
        if found.iter().any(|difference| difference.starts_with("create ")) {
            self.repair()?;
            self.bypass(plan, false);
        } else if let Err(error) = state.driver.change_bypass(plan, changes) {
            tracing::debug!(%error, "could not update the overlay fast path; using bridges, and tasks on the ingress network are not isolated until the next check");
        }
        self.forward_for_overlays()?;
        done.map_err(Error::internal)
    }

    /// Whether service ports need IPv4 and IPv6 forwarding. IPv6 waits for the first port, because it makes the host a
    /// router.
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

    /// Sets up the fast path, on which frames bypass the bridges. On failure they use the bridges, which is only slower.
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

    /// The same with the current plan, if there is one.
    pub(super) fn bypass_again(&self) {
        let plan = self.inner.overlay.now.lock().plan().cloned();
        if let Some(plan) = plan {
            self.bypass(&plan, false);
        }
    }

    /// Lists the veths on cluster networks.
    fn overlay_veths(&self) -> Vec<Port> {
        let state = self.inner.state.lock();
        let held = state.allocations.values().flat_map(|held| &held.endpoints);
        held.filter(|endpoint| endpoint.driver == Driver::Overlay)
            .filter_map(|endpoint| {
                Some(Port {
                    bridge: endpoint.bridge()?.to_owned(),
                    host_link: endpoint.host_link()?.to_owned(),
                    mac: endpoint.mac,
                    addresses: endpoint.addresses(),
                })
            })
            .collect()
    }

    /// Repairs what another program has changed in the cluster's networks.
    pub(super) fn repair_overlays(&self) -> Result<()> {
        let _turn = self.inner.overlay.applying.lock();
        let plan = self.inner.overlay.now.lock().plan().cloned();
        plan.map_or(Ok(()), |plan| self.apply(&plan, true, true))
    }

    /// The netlink port ids of the sockets that write the overlay rules.
    pub(super) fn overlay_ports(&self) -> [u32; 3] {
        self.inner.overlay.driver.ports()
    }

    /// Lists the interfaces of cluster networks.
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
