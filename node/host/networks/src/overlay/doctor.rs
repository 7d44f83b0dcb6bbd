//! The checks of `shoal network doctor`: the kernel against the plan, conflicts with other programs, probes to other nodes.

use super::OverlayNetworks;
use super::container_rules::ContainerRules;
use crate::cleanup::STALE_VETH_DELAY;
use crate::table::NetworkTable;
use shoal_api_backend::{Error, Result};
use shoal_node_core_network::overlay::{Layout, Outcome};
use shoal_node_drivers_network::overlay::{PortProbe, send_probes};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How often a difference in the fast path must be seen before it is reported.
const BYPASS_CHECKS: u32 = 3;
/// Ports that one warning names.
const PORTS_SHOWN_MAX: usize = 10;
/// Together long enough for a busy node to begin late, and shorter than a manager waits.
const PORT_ROUNDS: usize = 16;
const PORT_ROUND: Duration = Duration::from_millis(250);

impl OverlayNetworks {
    /// Returns `NODE:PORT` for the probes that do not arrive on the ports of plain and encrypted networks. All nodes must call it at the
    /// same time. Blocks for four seconds.
    pub fn probe_tunnel_port(&self) -> Result<Vec<String>> {
        let now = &self.0.inner.overlay.now;
        let paths = || now.lock().paths();
        let Some(own) = paths().beacon else {
            return Ok(Vec::new());
        };
        let has_tunnel = now.lock().plan().is_some_and(|plan| plan.tunnel.is_some());
        let mut probe = PortProbe::open(own, has_tunnel, paths().beacons()).map_err(Error::internal)?;
        for _ in 0..PORT_ROUNDS {
            // A node that has just joined may expect probes before it is known here.
            probe.exchange(paths().beacons().into_values(), PORT_ROUND);
        }
        Ok(probe
            .unheard()
            .map(|(node, port)| format!("{node}:{port}"))
            .collect())
    }

    /// Sends probes to the other nodes over each network, and describes those that fail. Blocks for up to two seconds.
    pub fn probe(&self) -> Result<Vec<String>> {
        let probes = self
            .0
            .inner
            .overlay
            .now
            .lock()
            .layout
            .as_ref()
            .map(Layout::probes);
        let probes = probes.unwrap_or_default();
        let outcomes = send_probes(&probes).map_err(Error::internal)?;
        let results = || probes.iter().zip(&outcomes);
        let replied = results().filter(|(_, outcome)| **outcome != Outcome::NoReply);
        let working: BTreeSet<_> = replied.map(|(probe, _)| &probe.path).collect();
        let findings =
            results().filter_map(|(probe, outcome)| probe.finding(*outcome, working.contains(&probe.path)));
        Ok(findings.collect())
    }

    /// Returns what the same checks keep finding in the background. Conflicts and broken paths are warnings of `docker info`.
    pub fn lasting_findings(&self) -> Vec<String> {
        let now = self.0.inner.overlay.now.lock();
        let unavailable = now.plan().into_iter().flat_map(|plan| plan.problems.values());
        unavailable
            .map(|problem| problem.why.clone())
            .chain(now.findings.lasting())
            .collect()
    }

    /// Describes the differences between the plan and this host. Blocks.
    pub fn compare(&self) -> Result<Vec<String>> {
        let state = &self.0.inner.overlay;
        let (plan, containers) = {
            let now = state.now.lock();
            let containers: Vec<(String, Arc<ContainerRules>)> = now
                .inside
                .iter()
                .map(|(id, rules)| (id.clone(), rules.clone()))
                .collect();
            (now.plan().cloned().unwrap_or_default(), containers)
        };
        let mut found = state.driver.compare(&plan).map_err(Error::internal)?;
        found.extend(self.compare_bypass()?);
        found.extend(self.0.overlay_conflicts());
        found.extend(
            plan.problems
                .values()
                .map(|p| format!("network {}: {}", p.name, p.why)),
        );
        for (container, rules) in containers {
            match rules.converge(&plan, true, false) {
                Ok(differences) => found.extend(
                    differences
                        .into_iter()
                        .map(|difference| format!("container {container}: {difference}")),
                ),
                Err(error) => found.push(format!("container {container}: {error}")),
            }
        }
        Ok(found)
    }

    /// Compares several times, because a container that has just exited stays in the tables until its veth is deleted.
    fn compare_bypass(&self) -> Result<Vec<String>> {
        let state = &self.0.inner.overlay;
        let look = || {
            let plan = state.now.lock().plan().cloned().unwrap_or_default();
            state.driver.bypass(&plan, || self.0.overlay_veths(), true, false)
        };
        for _ in 1..BYPASS_CHECKS {
            if look().map_err(Error::internal)?.is_empty() {
                return Ok(Vec::new());
            }
            std::thread::sleep(STALE_VETH_DELAY);
        }
        look().map_err(Error::internal)
    }
}

impl NetworkTable {
    /// Describes the VXLAN ids and ports that cluster networks share with other programs of this host.
    pub(crate) fn overlay_conflicts(&self) -> Vec<String> {
        let driver = &self.inner.overlay.driver;
        let ports = driver.port_conflicts(PORTS_SHOWN_MAX).into_iter();
        ports.chain(driver.unusable().into_values()).collect()
    }
}
