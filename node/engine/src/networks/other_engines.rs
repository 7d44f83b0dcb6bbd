//! Refuses or reports what this daemon would share with another engine on the host: bridges, subnets, VXLAN ids, ports.

use super::record::Record;
use super::table::{NetworkTable, driver};
use crate::error::{Result, forbidden};
use shoal_node_core_host::netplan::{link_prefix, other_engines};
use shoal_node_drivers_network::dockerd_runs;
use std::collections::BTreeSet;

/// The result of the last look at the host.
#[derive(Default)]
pub(super) struct OtherEngines {
    pub docker_bridges: BTreeSet<String>,
    bridge_conflicts: Vec<String>,
    /// Conflicts that are in the log already.
    logged: BTreeSet<String>,
}

impl NetworkTable {
    /// Whether the bridge exists and another engine uses it.
    pub(super) fn is_taken(&self, name: &str) -> Result<bool> {
        let links = &self.inner.links;
        if links.get(name).map_err(driver)?.is_none() {
            return Ok(false);
        }
        let bridges = links.bridges().map_err(driver)?;
        let bridge = bridges.iter().find(|bridge| bridge.name == name);
        Ok(bridge.is_some_and(|bridge| bridge.is_taken(&link_prefix(&self.inner.sid), dockerd_runs)))
    }

    /// Refuses a new bridge network on the bridge or the subnet of another engine.
    pub(super) fn check_unshared(&self, record: &Record) -> Result<()> {
        if other_engines::is_engine_bridge(&record.link) && self.is_taken(&record.link)? {
            return Err(forbidden(format!(
                "cannot create network {}: bridge {} is in use by another container engine",
                record.name, record.link
            )));
        }
        for address in record.plan().iter().flat_map(|bridge| &bridge.addresses) {
            let subnet = address.trunc();
            if let Some(other) = self
                .inner
                .links
                .colliding_bridge(subnet, &record.link)
                .map_err(driver)?
            {
                return Err(forbidden(format!(
                    "{}: subnet {subnet} is in use on bridge {other}",
                    super::make::OVERLAPS
                )));
            }
        }
        Ok(())
    }

    /// Looks at the host's bridges again. Returns whether Docker's have changed, and the nftables rules with them.
    pub(super) fn inspect_other_engines(&self) -> Result<bool> {
        let host = self.inner.links.bridges().map_err(driver)?;
        let conflicts = other_engines::conflicts(&self.own_bridges(), &host);
        let docker_bridges = other_engines::docker_bridges(&host);
        let changed = {
            let mut known = self.inner.other_engines.lock();
            known.bridge_conflicts = conflicts;
            std::mem::replace(&mut known.docker_bridges, docker_bridges) != known.docker_bridges
        };
        let all = self.conflicts();
        self.log_conflicts(&all);
        self.inner.other_engines.lock().logged = all.into_iter().collect();
        Ok(changed)
    }

    /// Describes everything that is shared with other programs, for `docker info`.
    pub fn conflicts(&self) -> Vec<String> {
        let mut all = self.inner.other_engines.lock().bridge_conflicts.clone();
        all.extend(self.overlay_conflicts());
        all
    }

    /// Logs those that are new.
    pub(super) fn log_conflicts(&self, conflicts: &[String]) {
        let mut known = self.inner.other_engines.lock();
        for conflict in conflicts {
            if known.logged.insert(conflict.clone()) {
                tracing::warn!(conflict, "network conflict with another program on this host");
            }
        }
    }
}
