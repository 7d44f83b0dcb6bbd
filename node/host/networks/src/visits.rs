//! Warnings about visitors that this host has seen and that were not served.

use crate::table::NetworkTable;
use shoal_api_backend::{Error, Result};
use shoal_node_core_network::visits;
use shoal_node_drivers_network::host_interfaces;
use std::time::Duration;

/// For a handshake that was under way at the first reading.
const REPLY_DELAY: Duration = Duration::from_millis(250);

impl NetworkTable {
    /// Blocks.
    pub fn visitor_warnings(&self) -> Vec<String> {
        let found = [self.hidden_clients(), self.dead_ports()].map(|found| {
            found.unwrap_or_else(|error| {
                tracing::debug!(%error, "could not read the record of recent connections");
                Vec::new()
            })
        });
        found.concat()
    }

    fn hidden_clients(&self) -> Result<Vec<String>> {
        let clients = self.inner.nft.stray_clients().map_err(Error::internal)?;
        if clients.is_empty() {
            return Ok(Vec::new());
        }
        let interfaces = host_interfaces().map_err(Error::internal)?;
        Ok(visits::hidden_clients(&self.inner.sid, &interfaces, &clients))
    }

    fn dead_ports(&self) -> Result<Vec<String>> {
        let read = || -> Result<_> {
            let (tried, accepted) = self.inner.nft.handshakes().map_err(Error::internal)?;
            Ok(visits::unanswered(&tried, &accepted, &self.down_ages()))
        };
        let first = read()?;
        if first.is_empty() {
            return Ok(Vec::new());
        }
        std::thread::sleep(REPLY_DELAY);
        Ok(visits::dead_ports(
            &(&first & &read()?),
            &self.plan()?.rules.published,
            self.ingress_plan().as_deref(),
        ))
    }
}
