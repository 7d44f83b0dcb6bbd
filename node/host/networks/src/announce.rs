//! Announces the addresses of a new interface in the background. Neighbours may still have the previous holder's MAC address.

use crate::driver::Driver;
use crate::endpoint::Endpoint;
use crate::overlay::GATEWAY_BRIDGE;
use crate::request::EndpointRequest;
use crate::table::{Inner, NetworkTable};
use shoal_api_backend::{Error, Result};
use shoal_api_types::labels::ADDRESSES;
use shoal_node_core_network::netplan::announce::Schedule;
use shoal_node_drivers_network::{Links, Netns};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// A new bridge port drops frames until the kernel has noticed its carrier.
const CARRIER_POLL: Duration = Duration::from_millis(10);
const CARRIER_POLLS_MAX: usize = 20;

impl NetworkTable {
    /// Returns at once. The endpoints must be in the table already.
    pub(crate) fn announce(&self, container: EndpointRequest<'_>, endpoints: &[Endpoint]) {
        // The cluster writes the neighbour entries of overlay networks, and MAC addresses on their gateway bridge never change.
        // But that of a fixed address moves between nodes, and the overlay's bridge must learn its new port.
        let is_fixed = container.of_task && container.config.labels.contains_key(ADDRESSES);
        let needed = |e: &&Endpoint| {
            !e.name.is_empty()
                && !e.awaits_join()
                && (e.driver != Driver::Overlay || is_fixed)
                && e.network != GATEWAY_BRIDGE
        };
        for endpoint in endpoints.iter().filter(needed) {
            // Earlier versions stored these options unchecked.
            let schedule = self.look(&endpoint.network_id, |record| {
                Schedule::parse(&record.options).ok()
            });
            let schedule = schedule.ok().flatten().unwrap_or_default();
            let announcer = Announcer {
                table: Arc::downgrade(&self.inner),
                container: container.id.to_owned(),
                endpoint: endpoint.clone(),
            };
            self.inner.runtime.spawn(async move {
                if let Err(error) = announcer.run(schedule).await {
                    tracing::debug!(id = announcer.container, %error, "could not announce a container's addresses (ARP, neighbor advertisement)");
                }
            });
        }
    }
}

/// Holds no namespace while it waits: that would keep the veth of a container that has exited.
struct Announcer {
    table: Weak<Inner>,
    container: String,
    endpoint: Endpoint,
}

impl Announcer {
    async fn run(&self, schedule: Schedule) -> Result<()> {
        let mut due = Instant::now();
        for _ in 0..schedule.count {
            sleep_until(due).await;
            due = Instant::now() + schedule.interval;
            for _ in 0..CARRIER_POLLS_MAX {
                sleep(CARRIER_POLL).await;
                let Some(netns) = self.netns() else { return Ok(()) };
                let (name, addresses) = (self.endpoint.name.clone(), self.endpoint.addresses());
                let sent =
                    shoal_node_spawn::spawn_blocking(move || Links::announce(&netns, &name, &addresses));
                if sent.await.map_err(Error::internal)?.map_err(Error::internal)? {
                    break;
                }
            }
        }
        Ok(())
    }

    /// `None` once the endpoint is gone: its addresses may be another container's by then.
    fn netns(&self) -> Option<Arc<Netns>> {
        let table = self.table.upgrade()?;
        let state = table.state.lock();
        let held = state.allocations.get(&self.container)?;
        let mut endpoints = held.endpoints.iter();
        endpoints.find(|e| e.endpoint_id == self.endpoint.endpoint_id)?;
        held.netns.clone()
    }
}
