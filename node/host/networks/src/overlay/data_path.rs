//! Probes of the data path: this node's beacon, its periodic rounds, and the probes that managers request.

use super::{Current, OverlayNetworks};
use crate::table::NetworkTable;
use parking_lot::Mutex;
use shoal_api_backend::{Error, Result};
use shoal_node_core_network::overlay::{
    Avoided, BeaconPlan, Condition, Evidence, HostProbe, Layout, NodeId, Path, Paths,
};
use shoal_node_drivers_network::overlay::{Beacon, probe_hosts, request_echoes};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// Longer than the kernel keeps a visitor's attempt.
const REMEMBER_DOWN: Duration = Duration::from_secs(90);

#[derive(Default)]
pub(super) struct DataPath {
    /// Locked before `State::now`.
    beacon: Mutex<OwnBeacon>,
    condition: watch::Sender<Option<Condition>>,
    lasting: watch::Sender<Vec<Path>>,
    warning: Mutex<Option<String>>,
    /// When each task on the ingress network was last known to be down.
    down_at: Mutex<BTreeMap<Ipv4Addr, Instant>>,
    /// Signals that the ranking of tasks may have changed.
    pub ranking: watch::Sender<()>,
}

#[derive(Default)]
struct OwnBeacon {
    beacon: Option<Arc<Beacon>>,
    configured: Option<BeaconPlan>,
    vouches: bool,
    /// The last attempt to configure it failed, and that is in the log.
    failing: bool,
}

impl OwnBeacon {
    fn get_or_create(&mut self) -> shoal_node_drivers_network::Result<&Beacon> {
        let beacon = self
            .beacon
            .take()
            .map_or_else(|| Beacon::create().map(Arc::new), Ok)?;
        Ok(&**self.beacon.insert(beacon))
    }
}

impl Current {
    pub(super) fn paths(&mut self) -> Arc<Paths> {
        let compute = || Arc::new(self.layout.as_ref().map(Layout::paths).unwrap_or_default());
        self.paths.get_or_insert_with(compute).clone()
    }

    pub(super) fn avoided(&self) -> Avoided {
        Avoided {
            broken: self.monitor.broken_paths(),
            stalled: self.stalls.nodes(),
            down: self.stalls.down_tasks(),
        }
    }
}

impl NetworkTable {
    /// Returns the namespace and the echo socket with which a task's shim keeps this node's beacon answering while the daemon
    /// is away.
    pub fn beacon(&self) -> Result<(OwnedFd, OwnedFd)> {
        let mut own = self.inner.overlay.data_path.beacon.lock();
        own.get_or_create()
            .and_then(|beacon| Ok((beacon.try_clone_fd()?, beacon.echo_socket()?)))
            .map_err(Error::internal)
    }

    /// Takes the beacon back from a shim, unless the daemon has it already. A task that was recovered first and had none may
    /// have caused an empty one to be created.
    pub fn adopt_beacon(&self, fd: OwnedFd) -> Result<()> {
        let mut own = self.inner.overlay.data_path.beacon.lock();
        if !own.beacon.as_deref().is_some_and(Beacon::has_interface) {
            own.beacon = Some(Arc::new(Beacon::of_fd(fd).map_err(Error::internal)?));
        }
        Ok(())
    }

    /// Returns the time since each task on the ingress network was last known to be down, if that was recently.
    pub(crate) fn down_ages(&self) -> BTreeMap<Ipv4Addr, Duration> {
        let down_at = self.inner.overlay.data_path.down_at.lock();
        down_at
            .iter()
            .map(|(address, at)| (*address, at.elapsed()))
            .collect()
    }

    /// Describes the broken paths to other nodes, for `docker info`.
    pub fn data_path_warning(&self) -> Option<String> {
        self.inner.overlay.data_path.warning.lock().clone()
    }
}

impl OverlayNetworks {
    /// Has a value while this node is at fault for a broken data path.
    pub fn condition(&self) -> watch::Receiver<Option<Condition>> {
        self.0.inner.overlay.data_path.condition.subscribe()
    }

    /// The broken paths that the managers are to know.
    pub fn broken_paths(&self) -> watch::Receiver<Vec<Path>> {
        self.0.inner.overlay.data_path.lasting.subscribe()
    }

    /// Lists the tasks that the proxy uses only as a last resort; `None` until the cluster's networks are known.
    pub fn outranked_tasks(&self) -> Option<BTreeSet<String>> {
        let now = self.0.inner.overlay.now.lock();
        let tasks = now.layout.as_ref()?.outranked_tasks();
        Some(tasks.into_iter().map(ToString::to_string).collect())
    }

    /// Signals that those tasks may have changed.
    pub fn ranking_changes(&self) -> watch::Receiver<()> {
        self.0.inner.overlay.data_path.ranking.subscribe()
    }

    /// Runs one round of probes, and routes requests around broken paths, stalled hosts and tasks that are down. Blocks.
    /// `is_assigned`: a manager has sent this daemon its tasks. `cross_checked` and the result are those of `Monitor::record`.
    pub fn check_paths(
        &self,
        is_assigned: bool,
        cross_checked: bool,
        timeout: Duration,
    ) -> Result<Vec<NodeId>> {
        let state = &self.0.inner.overlay;
        self.configure_beacon(is_assigned);
        self.report_down_tasks();
        let paths = state.now.lock().paths();
        if is_assigned {
            self.check_in_background(&paths);
        }
        let round = state.now.lock().monitor.next_round(&paths);
        let probes = round.into_iter().map(|path| (paths.path_probe(&path), path));
        // Side by side, since each may wait for its whole timeout.
        let results = std::thread::scope(|scope| {
            let stalls =
                std::thread::Builder::new().spawn_scoped(scope, || self.check_stalls(&paths, timeout));
            if let Err(error) = stalls {
                tracing::debug!(%error, "could not start sending echo requests");
            }
            self.send_probes(probes, timeout)
        })?;
        let silent = state.now.lock().monitor.record(&results, cross_checked);
        self.report_paths();
        self.apply_findings()?;
        self.remember_down_tasks();
        Ok(silent)
    }

    /// Updates what the beacon tells other nodes about this node's tasks.
    pub(super) fn report_down_tasks(&self) {
        let state = &self.0.inner.overlay;
        if let Some(beacon) = &state.data_path.beacon.lock().beacon
            && let Some(layout) = &state.now.lock().layout
        {
            beacon.set_report(layout.down_report());
        }
    }

    fn remember_down_tasks(&self) {
        let state = &self.0.inner.overlay;
        let down = Vec::from_iter(state.now.lock().layout.iter().flat_map(Layout::down_addresses));
        let mut down_at = state.data_path.down_at.lock();
        down_at.retain(|_, at| at.elapsed() < REMEMBER_DOWN);
        down_at.extend(down.into_iter().map(|address| (address, Instant::now())));
    }

    fn check_stalls(&self, paths: &Paths, timeout: Duration) {
        let state = &self.0.inner.overlay;
        let round = state.now.lock().stalls.next_round(paths);
        let Some((beacon, plan)) = self.own_beacon().filter(|_| !round.is_empty()) else {
            return;
        };
        let hosts = Vec::from_iter(round.values().copied());
        let results = request_echoes(&beacon, plan, &hosts, timeout)
            .inspect_err(|error| tracing::debug!(%error, "could not send echo requests"));
        let (before, after) = {
            let Current { stalls, layout, .. } = &mut *state.now.lock();
            let before = stalls.nodes();
            for (node, echo) in round.keys().zip(results.unwrap_or_default()) {
                stalls.record(node, echo.is_stalled());
                if let Some((layout, report)) = layout.as_ref().zip(echo.report) {
                    stalls.record_down(node, layout.read_down_report(node, &report));
                }
            }
            (before, stalls.nodes())
        };
        for node in after.difference(&before) {
            tracing::warn!(%node, "could not reach any process of a node whose kernel replies; avoiding its tasks");
        }
    }

    /// Tests whether the tasks of these nodes are alive. Nodes that cannot be probed from here are left out. Blocks.
    pub fn probe_hosts(
        &self,
        hosts: Vec<(NodeId, Evidence)>,
        timeout: Duration,
    ) -> Result<Vec<(NodeId, bool)>> {
        let mut now = self.0.inner.overlay.now.lock();
        let (paths, stalled) = (now.paths(), now.stalls.nodes());
        drop(now);
        if hosts.iter().all(|(_, evidence)| *evidence == Evidence::Processes) {
            let found = hosts.into_iter().filter(|(node, _)| stalled.contains(node));
            return Ok(found.map(|(node, _)| (node, false)).collect());
        }
        let probes = hosts
            .into_iter()
            .map(|(node, evidence)| (paths.liveness_probe(&node, evidence), node));
        self.send_probes(probes, timeout)
    }

    pub(super) fn own_beacon(&self) -> Option<(Arc<Beacon>, BeaconPlan)> {
        let own = self.0.inner.overlay.data_path.beacon.lock();
        own.beacon.clone().zip(own.configured)
    }

    fn send_probes<K>(
        &self,
        probes: impl Iterator<Item = (HostProbe, K)>,
        timeout: Duration,
    ) -> Result<Vec<(K, bool)>> {
        let (probes, keys): (Vec<HostProbe>, Vec<K>) = probes.unzip();
        let (beacon, plan) = self.own_beacon().unzip();
        let replies = probe_hosts(beacon.as_deref().zip(plan), &probes, timeout).map_err(Error::internal)?;
        Ok(keys
            .into_iter()
            .zip(replies)
            .filter_map(|(key, replied)| Some((key, replied?)))
            .collect())
    }

    /// Sets up the beacon, or removes it from a node without cluster networks.
    pub(super) fn configure_beacon(&self, is_assigned: bool) {
        let state = &self.0.inner.overlay;
        let mut own = state.data_path.beacon.lock();
        let plan = state.now.lock().paths().beacon;
        // After a reboot, a new beacon must not vouch for tasks whose end no manager has learned of.
        let vouches = is_assigned || own.beacon.as_deref().is_some_and(Beacon::vouches);
        let is_done = match plan {
            Some(_) => (own.configured, own.vouches) == (plan, vouches),
            None => own.beacon.is_none(),
        };
        if is_done {
            return;
        }
        let done = own
            .get_or_create()
            .and_then(|beacon| beacon.configure(plan, vouches));
        own.vouches = vouches;
        own.configured = plan.filter(|_| done.is_ok());
        if !std::mem::replace(&mut own.failing, done.is_err())
            && let Err(error) = done
        {
            tracing::warn!(%error, "could not set up the beacon that answers probes while the daemon is away; retrying");
        }
    }

    /// Publishes the condition, the broken paths and the warning, and logs their changes.
    pub(super) fn report_paths(&self) {
        let state = &self.0.inner.overlay;
        let mut reported = state.data_path.warning.lock();
        let (condition, lasting, warning) = {
            let mut now = state.now.lock();
            let paths = now.paths();
            (
                now.monitor.condition(&paths),
                now.monitor.lasting(&paths),
                now.monitor.warning(&paths),
            )
        };
        state
            .data_path
            .condition
            .send_if_modified(|old| std::mem::replace(old, condition) != *old);
        state
            .data_path
            .lasting
            .send_if_modified(|old| std::mem::replace(old, lasting) != *old);
        if *reported != warning {
            match &warning {
                Some(reason) => tracing::warn!(reason, "could not reach other nodes on the data path"),
                None => tracing::info!("no data path to a node in service is broken any more"),
            }
            *reported = warning;
        }
    }

    fn apply_findings(&self) -> Result<()> {
        let state = &self.0.inner.overlay;
        let _turn = state.applying.lock();
        let plan = {
            let mut now = state.now.lock();
            let avoided = now.avoided();
            if !now.layout.as_mut().is_some_and(|layout| layout.avoid(avoided)) {
                return Ok(());
            }
            now.updates += 1;
            now.plan().cloned().unwrap_or_default()
        };
        state.data_path.ranking.send_replace(());
        let done = self.0.apply(&plan, false, false);
        state.now.lock().stale |= done.is_err();
        self.0.put_names(None);
        done
    }
}
