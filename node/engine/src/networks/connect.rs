//! `docker network connect` and `disconnect`, on a container that runs: one more interface, or one less.

use super::addresses::give_back;
use super::attached::Grant;
use super::cleanup::Cleanup;
use super::endpoint::{Endpoint, default_routes};
use super::kernel::route;
use super::table::{NetworkTable, driver};
use crate::containers::Record as Container;
use crate::error::{Error, Result, forbidden, system};
use shoal_api_types::network::EndpointSettings;
use shoal_node_drivers_network::{Links, Netns};
use std::sync::Arc;

impl NetworkTable {
    /// Answers all endpoints of the container. `container` has the network among its own already. Blocks for some
    /// milliseconds at most, and holds nobody else up.
    pub fn connect(
        &self,
        container: &Container,
        network: &str,
        asked: &EndpointSettings,
        grant: Option<&Grant>,
    ) -> Result<Vec<Endpoint>> {
        let (before, netns) = self.holding(&container.id)?;
        let record = self.find(network)?;
        if before.iter().any(|e| e.network_id == record.id) {
            return Err(forbidden(format!(
                "endpoint with name {} already exists in network {}",
                container.name, record.name
            )));
        }
        let endpoint = self.granted_endpoint(container, network, asked, grant, &before)?;
        let mut after = before.clone();
        after.push(endpoint.clone());
        let mut new = vec![endpoint];
        let done = self.turn_gateway(container, &mut after).and_then(|(came, went)| {
            new.extend(came);
            for endpoint in &new {
                self.attach_one(&netns, endpoint, (false, false))?;
            }
            let after = self.rearrange(container, &before, after)?;
            self.enter_overlays(&container.id, &netns, &after)?;
            self.drop_gateway(&netns, went);
            self.announce(&container.id, &new);
            Ok(after)
        });
        if done.is_err() {
            for endpoint in &new {
                let _ = self.detach_one(&netns, endpoint);
                give_back(&mut self.inner.state.lock(), endpoint);
            }
        }
        done
    }

    /// Nobody is led over it any more.
    fn drop_gateway(&self, netns: &Netns, endpoint: Option<Endpoint>) {
        let Some(endpoint) = endpoint else { return };
        if let Err(error) = self.detach_one(netns, &endpoint) {
            tracing::warn!(%error, "could not remove an unused default route");
        }
        give_back(&mut self.inner.state.lock(), &endpoint);
    }

    /// Answers the endpoint that is gone and those that are left. `container` no longer has the network.
    pub fn disconnect(&self, container: &Container, network_id: &str) -> Result<(Endpoint, Vec<Endpoint>)> {
        let (before, netns) = self.holding(&container.id)?;
        let mut after = before.clone();
        let Some(at) = after.iter().position(|e| e.network_id == network_id) else {
            return Err(system(format!(
                "container {} is not connected to the network {network_id}",
                container.id
            )));
        };
        let gone = after.remove(at);
        let (came, went) = self.turn_gateway(container, &mut after)?;
        if let Some(came) = &came {
            self.attach_one(&netns, came, (false, false))?;
        }
        // Its ports go where there is another default route.
        if let Some(other) = after.first_mut() {
            other.published.extend(gone.published.iter().cloned());
        }
        // Nobody is led to it any more before it goes.
        let left = self.rearrange(container, &before, after)?;
        self.forget_names(&container.id, std::slice::from_ref(&gone));
        self.enter_overlays(&container.id, &netns, &left)?;
        self.detach_one(&netns, &gone)?;
        self.drop_gateway(&netns, went);
        give_back(&mut self.inner.state.lock(), &gone);
        Ok((gone, left))
    }

    fn holding(&self, container: &str) -> Result<(Vec<Endpoint>, Arc<Netns>)> {
        let state = self.inner.state.lock();
        let held = state.held.get(container);
        held.and_then(|held| Some((held.endpoints.clone(), held.netns.clone()?)))
            .ok_or_else(|| system(format!("container {container} has no network of its own")))
    }

    /// From some endpoints to others: routes, published ports, names.
    fn rearrange(
        &self,
        container: &Container,
        before: &[Endpoint],
        mut after: Vec<Endpoint>,
    ) -> Result<Vec<Endpoint>> {
        let (_, netns) = self.holding(&container.id)?;
        let mut guards = Vec::new();
        self.arrange_ports(container, &mut after, &mut guards)?;
        {
            let mut state = self.inner.state.lock();
            let Some(held) = state.held.get_mut(&container.id) else {
                return Err(system("the container has ended"));
            };
            held.endpoints = after.clone();
            held.guards.append(&mut guards);
            if after.iter().all(|e| e.published.is_empty()) {
                // Without a default route they are not held; the next one takes them again.
                held.guards.clear();
            }
            self.lead(&mut held.guards, &after);
        }
        let undo = |e: Error| {
            let mut state = self.inner.state.lock();
            if let Some(held) = state.held.get_mut(&container.id) {
                held.endpoints = before.to_vec();
            }
            e
        };
        let published = |all: &[Endpoint]| all.iter().any(|e| !e.published.is_empty());
        let moved = default_routes(before).0.map(|at| &before[at].endpoint_id)
            != default_routes(&after).0.map(|at| &after[at].endpoint_id)
            || before.len() > after.len();
        if (published(before) || published(&after)) && moved || self.inner.registry.any_linked() {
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
                    return Err(undo(driver(error)));
                }
                tracing::warn!(id = container.id, %error, "could not change the default route");
            }
        }
        self.sync_names(container, &after, None).map_err(undo)?;
        Ok(after)
    }
}
