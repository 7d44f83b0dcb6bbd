//! This node's report on the network around it, and the background checks that send large packets.

use super::OverlayNetworks;
use crate::names::HOST_FILE;
use parking_lot::Mutex;
use shoal_node_core_network::overlay::path_mtu::PathMtu;
use shoal_node_core_network::overlay::{Layout, Paths};
use shoal_node_core_network::underlay::{self, Underlay};
use shoal_node_drivers_network::overlay::{measure_paths, send_probes};
use shoal_node_drivers_network::{Result, host_interfaces};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Has the servers behind systemd-resolved's stub.
const RESOLVED_FILE: &str = "/run/systemd/resolve/resolv.conf";

#[derive(Default)]
pub(super) struct Checks {
    /// Locked while a check runs.
    progress: Mutex<Progress>,
    mtu: watch::Sender<Option<u32>>,
}

#[derive(Default)]
struct Progress {
    paths: PathMtu,
    probed_at: Option<Instant>,
}

impl Progress {
    fn is_due(&self) -> bool {
        self.probed_at.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL)
    }
}

impl OverlayNetworks {
    /// Reads the host's addresses, routes and name servers. Blocks.
    pub fn underlay(&self) -> Option<Underlay> {
        let interfaces = host_interfaces()
            .inspect_err(|error| tracing::warn!(%error, "could not read the host's addresses and routes"))
            .ok()?;
        let files =
            [HOST_FILE, RESOLVED_FILE].map(|file| shoal_node_os::file::read_text(file).unwrap_or_default());
        Some(Underlay {
            mtu: *self.0.inner.overlay.checks.mtu.borrow(),
            broken_paths: self.broken_paths().borrow().clone(),
            ..underlay::describe(&self.0.inner.sid, &interfaces, &files.join("\n"))
        })
    }

    /// The address to which the other nodes send this node's overlay traffic.
    pub fn data_path_address(&self) -> Option<Ipv4Addr> {
        let now = self.0.inner.overlay.now.lock();
        Some(now.plan()?.segments.values().next()?.local)
    }

    /// The size of the largest packet that reaches all other nodes.
    pub fn path_mtu(&self) -> watch::Receiver<Option<u32>> {
        self.0.inner.overlay.checks.mtu.subscribe()
    }

    /// Starts a check if one is due. It may wait seconds for replies, which must not delay the detection of broken paths.
    pub(super) fn check_in_background(&self, paths: &Arc<Paths>) {
        let progress = self.0.inner.overlay.checks.progress.try_lock();
        if !progress.is_some_and(|progress| progress.is_due() || progress.paths.is_urgent(&paths.beacons())) {
            return;
        }
        let (this, paths) = (self.clone(), paths.clone());
        self.0.inner.runtime.spawn_blocking(move || {
            let Some(mut progress) = this.0.inner.overlay.checks.progress.try_lock() else {
                return;
            };
            let mut done = this.measure_mtu(&mut progress.paths, &paths);
            if progress.is_due() {
                progress.probed_at = Some(Instant::now());
                done = done.and(this.probe_networks());
            }
            if let Err(error) = done {
                tracing::debug!(%error, "could not probe the data path");
            }
        });
    }

    fn measure_mtu(&self, known: &mut PathMtu, paths: &Paths) -> Result<()> {
        let (nodes, targets): (Vec<_>, Vec<_>) = known.next_check(paths.beacons()).into_iter().unzip();
        if let Some((beacon, plan)) = self.own_beacon().filter(|_| !nodes.is_empty()) {
            for (node, measured) in nodes.into_iter().zip(measure_paths(&beacon, plan, &targets)?) {
                known.record(node, measured);
            }
        }
        let mtu = match (known.smallest(), paths.beacon) {
            (None, Some(own)) => Some(link_mtu(own.local)?),
            (mtu, _) => mtu,
        };
        if self
            .0
            .inner
            .overlay
            .checks
            .mtu
            .send_if_modified(|old| std::mem::replace(old, mtu) != mtu)
        {
            tracing::info!(mtu, "measured the MTU of the data path");
        }
        Ok(())
    }

    fn probe_networks(&self) -> Result<()> {
        let probes = {
            let now = &mut *self.0.inner.overlay.now.lock();
            let all = now.layout.as_ref().map(Layout::probes).unwrap_or_default();
            now.findings.next_probes(all, &now.monitor.broken_paths())
        };
        let outcomes = send_probes(&probes)?;
        self.0
            .inner
            .overlay
            .now
            .lock()
            .findings
            .record_probes(&probes, outcomes);
        Ok(())
    }
}

/// The MTU for a node without peers. Behind NAT no interface has its address, and nothing limits it.
fn link_mtu(address: Ipv4Addr) -> Result<u32> {
    let mut links = host_interfaces()?.into_iter();
    let link = links.find(|link| link.addresses.iter().any(|own| own.addr() == address));
    Ok(link.map_or(u16::MAX.into(), |link| link.mtu))
}
