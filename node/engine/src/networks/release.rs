//! Takes networks out of the kernel: one that is deleted, or all when the daemon stops.

use super::record::Record;
use super::sub;
use super::table::{NetworkTable, driver};
use crate::config::DEFAULT_BRIDGE;
use crate::error::Result;
use shoal_node_drivers_network::{Until, dockerd_runs};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// For all bridges together.
const VETHS_WAIT: Duration = Duration::from_millis(500);

impl NetworkTable {
    /// Removes the interface, rules and file of a network that has left the table. The file goes last: if the daemon is killed
    /// before that, its next start restores the whole network.
    pub(super) fn destroy(&self, record: &Record) -> Result<()> {
        let links = &self.inner.links;
        // Waits for a repair that still knows the network, and would create its interface again.
        drop(self.inner.converging.lock());
        let removed = if record.link_of_user {
            Ok(())
        } else if record.plan().is_some() {
            self.remove_from_firewall(std::slice::from_ref(&record.link));
            links.remove_soon(&record.link, Until::Begun).map_err(driver)
        } else {
            sub::remove_parent(links, record).and_then(|()| sub::remove_vlan(self, record))
        };
        if let Err(error) = removed {
            tracing::warn!(link = %record.link, %error, "could not remove a network's interface");
        }
        if let Err(error) = self.converge(false) {
            tracing::warn!(network = record.name, %error, "could not remove a network's rules");
        }
        self.unsave(&record.id)
    }

    /// Deletes this daemon's nftables rules and bridges when no container needs them; the next start makes them anew. On a
    /// node with cluster networks both stay: they lead to other nodes while its daemon is away.
    pub fn release_all(&self) -> Result<()> {
        if !self.overlay_links().is_empty() {
            return Ok(());
        }
        // Whoever keeps the rules as they should be finds nothing to do from now on.
        let _turn = self.inner.converging.lock();
        self.inner.ended.store(true, Ordering::Relaxed);
        let nft = &self.inner.nft;
        let others = || nft.has_other_daemons().unwrap_or(true);
        // Another daemon may use a bridge of the same name.
        if !others() {
            self.remove_from_firewall(&self.firewall_interfaces());
            self.remove_links();
        }
        let others = || others() || !self.inner.other_engines.lock().docker_bridges.is_empty();
        // The rules also keep a host from becoming a router that was none before its containers.
        if self.inner.forwarding.give_back(others) {
            nft.delete_table().map_err(driver)?;
        }
        Ok(())
    }

    fn remove_links(&self) {
        let links = &self.inner.links;
        let begun = Instant::now();
        // The kernel may still be at work on the veths of containers that have just ended.
        let remove = |bridge: &str| -> Result<()> {
            while !links.remove_unused(bridge).map_err(driver)? && begun.elapsed() < VETHS_WAIT {
                std::thread::sleep(Duration::from_millis(5));
            }
            Ok(())
        };
        for record in self.all().iter().filter(|record| !record.link_of_user) {
            let removed = match record.plan() {
                // A dockerd that started later has adopted it.
                Some(_) if record.link == DEFAULT_BRIDGE && dockerd_runs() => Ok(()),
                Some(_) => remove(&record.link),
                None => sub::remove_parent(links, record),
            };
            if let Err(error) = removed {
                tracing::warn!(link = %record.link, %error, "could not remove a network's interface");
            }
        }
    }
}
