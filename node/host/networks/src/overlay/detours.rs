//! Leads a task's published and routed ports to servers that listen only on its host name.

use super::OverlayNetworks;
use shoal_api_backend::{Error, Result};
use shoal_node_drivers_network::overlay::{Detour, set_detours};
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddrV4};

impl OverlayNetworks {
    /// Only what arrives over the ingress network or by a port in host mode is led there, and not the container's other networks. Blocks.
    pub fn lead_to_servers(&self, container: &str, servers: &BTreeSet<SocketAddrV4>) -> Result<()> {
        let ingress = self.0.ingress_plan().map(|ingress| ingress.network.clone());
        let held = {
            let state = self.0.inner.state.lock();
            let held = state.allocations.get(container);
            held.and_then(|held| Some((held.netns.clone()?, held.endpoints.clone())))
        };
        let (netns, endpoints) =
            held.ok_or_else(|| Error::conflict("the container has no network of its own"))?;
        let mut detours = Vec::new();
        for endpoint in &endpoints {
            let Some(IpAddr::V4(entrance)) = endpoint.v4.map(|ip| ip.address) else {
                continue;
            };
            let is_ingress = Some(&endpoint.network_id) == ingress.as_ref();
            let is_visited = |server: &&SocketAddrV4| {
                is_ingress
                    || endpoint
                        .published
                        .iter()
                        .any(|port| port.container_port == server.port())
            };
            detours.extend(servers.iter().filter(is_visited).map(|&server| Detour {
                entrance,
                is_ingress,
                server,
            }));
        }
        set_detours(&netns, &detours).map_err(Error::internal)
    }
}
