//! `docker network connect` and `disconnect` on a running container.

use crate::addresses::release_addresses;
use crate::attached::Grant;
use crate::cleanup::Cleanup;
use crate::endpoint::{Endpoint, default_routes};
use crate::kernel::route;
use crate::request::EndpointRequest;
use crate::table::NetworkTable;
use shoal_api_backend::{Error, Result};
use shoal_api_types::network::EndpointSettings;
use shoal_node_drivers_network::{Links, Netns};
use std::sync::Arc;

impl NetworkTable {
    /// Adds an endpoint and returns all of the container's. `container` already lists the network. Blocks.
    pub fn connect(
        &self,
        container: EndpointRequest<'_>,
        network: &str,
        settings: &EndpointSettings,
        grant: Option<&Grant>,
    ) -> Result<Vec<Endpoint>> {
        let (before, netns) = self.endpoints_and_netns(container.id)?;
        let record = self.find(network)?;
        if before.iter().any(|e| e.network_id == record.id) {
            return Err(Error::forbidden(format!(
                "endpoint with name {} already exists in network {}",
                container.name, record.name
            )));
        }
        let endpoint = self.granted_endpoint(container, network, settings, grant, &before)?;
        let mut after = before.clone();
        after.push(endpoint.clone());
        let mut new = vec![endpoint];
        let done = self
            .update_gateway(container, &mut after)
            .and_then(|(added, removed)| {
                new.extend(added);
                for endpoint in &new {
                    self.attach_one(&netns, endpoint, (false, false))?;
                }
                let after = self.rearrange(container, &before, after)?;
                self.enter_overlays(container.id, &netns, &after)?;
                self.drop_gateway(&netns, removed);
                self.announce(container.id, &new);
                Ok(after)
            });
        if done.is_err() {
            for endpoint in &new {
                let _ = self.detach_one(&netns, endpoint);
                release_addresses(&mut self.inner.state.lock(), endpoint);
            }
        }
        done
    }

    /// Removes the endpoint on the gateway bridge, which no route uses any more.
    fn drop_gateway(&self, netns: &Netns, endpoint: Option<Endpoint>) {
        let Some(endpoint) = endpoint else { return };
        if let Err(error) = self.detach_one(netns, &endpoint) {
            tracing::warn!(%error, "could not remove an unused default route");
        }
        release_addresses(&mut self.inner.state.lock(), &endpoint);
    }

    /// Returns the removed endpoint and the remaining ones. `container` no longer lists the network.
    pub fn disconnect(
        &self,
        container: EndpointRequest<'_>,
        network_id: &str,
    ) -> Result<(Endpoint, Vec<Endpoint>)> {
        let (before, netns) = self.endpoints_and_netns(container.id)?;
        let mut after = before.clone();
        let Some(at) = after.iter().position(|e| e.network_id == network_id) else {
            return Err(Error::system(format!(
                "container {} is not connected to the network {network_id}",
                container.id
            )));
        };
        let gone = after.remove(at);
        let (added, removed) = self.update_gateway(container, &mut after)?;
        if let Some(added) = &added {
            self.attach_one(&netns, added, (false, false))?;
        }
        // Its ports move to the next default route.
        if let Some(other) = after.first_mut() {
            other.published.extend(gone.published.iter().cloned());
        }
        // Routes and names stop using it before it is removed.
        let left = self.rearrange(container, &before, after)?;
        self.forget_names(container.id, std::slice::from_ref(&gone));
        self.enter_overlays(container.id, &netns, &left)?;
        self.detach_one(&netns, &gone)?;
        self.drop_gateway(&netns, removed);
        release_addresses(&mut self.inner.state.lock(), &gone);
        Ok((gone, left))
    }

    fn endpoints_and_netns(&self, container: &str) -> Result<(Vec<Endpoint>, Arc<Netns>)> {
        let state = self.inner.state.lock();
        let held = state.allocations.get(container);
        held.and_then(|held| Some((held.endpoints.clone(), held.netns.clone()?)))
            .ok_or_else(|| Error::system(format!("container {container} has no network of its own")))
    }

    /// Updates routes, published ports and names for a new set of endpoints.
    fn rearrange(
        &self,
        container: EndpointRequest<'_>,
        before: &[Endpoint],
        mut after: Vec<Endpoint>,
    ) -> Result<Vec<Endpoint>> {
        let (_, netns) = self.endpoints_and_netns(container.id)?;
        let mut guards = Vec::new();
        self.arrange_ports(container, &mut after, &mut guards)?;
        {
            let mut state = self.inner.state.lock();
            let Some(held) = state.allocations.get_mut(container.id) else {
                return Err(Error::system("the container has exited"));
            };
            held.endpoints = after.clone();
            held.guards.append(&mut guards);
            if after.iter().all(|e| e.published.is_empty()) {
                // Ports are released without a default route, and reserved again with the next one.
                held.guards.clear();
            }
            self.update_proxies(&mut held.guards, &after);
        }
        let undo = |e: Error| {
            let mut state = self.inner.state.lock();
            if let Some(held) = state.allocations.get_mut(container.id) {
                held.endpoints = before.to_vec();
            }
            e
        };
        let published = |all: &[Endpoint]| all.iter().any(|e| !e.published.is_empty());
        let moved = default_routes(before).0.map(|at| &before[at].endpoint_id)
            != default_routes(&after).0.map(|at| &after[at].endpoint_id)
            || before.len() > after.len();
        if (published(before) || published(&after)) && moved || self.inner.containers.any_linked() {
            self.converge(false).map_err(undo)?;
            let _ = self.inner.cleaning.send(Cleanup::Published(after.clone()));
        }
        // The route of a family that does not change stays: the container may have set its own.
        for v6 in [false, true] {
            let new = route(&after, v6);
            if route(before, v6) == new {
                continue;
            }
            if let Err(error) = Links::set_default_route(&netns, v6, new.as_ref()) {
                // The container may have reconfigured an interface that it had already, as VPN clients do.
                if new.is_some_and(|route| before.iter().all(|e| e.name != route.name)) {
                    return Err(undo(Error::internal(error)));
                }
                tracing::warn!(id = container.id, %error, "could not change the default route");
            }
        }
        self.sync_names(container, &after, None).map_err(undo)?;
        Ok(after)
    }
}
