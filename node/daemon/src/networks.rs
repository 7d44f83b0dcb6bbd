//! `docker network …` over both kinds: those of this host, which the engine has, and those of the cluster, which a
//! manager knows.

use async_trait::async_trait;
use http::Method;
use serde::de::DeserializeOwned;
use shoal_api_backend::{Class, Error, Forwarding, Networks, Result, Route, Swarm as _};
use shoal_api_http::escaped;
use shoal_api_types::network::*;
use shoal_api_types::swarm::Service;
use shoal_api_types::{Filters, Slice};
use shoal_node_engine::{NameFilter, OverlayNetworks, PruneFilter, SWARM_SCOPE_LABEL};
use shoal_node_membership::Swarm;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A list of networks does not wait for a cluster that has no leader.
const LIST_PATIENCE: Duration = Duration::from_secs(3);
const SWARM: &str = "swarm";
const OVERLAY: &str = "overlay";

pub struct AllNetworks {
    engine: Arc<dyn Networks>,
    overlays: OverlayNetworks,
    membership: Swarm,
    /// Options of overlay networks made here, where these do not say otherwise.
    overlay_options: BTreeMap<String, String>,
}

impl AllNetworks {
    pub fn new(
        engine: Arc<dyn Networks>,
        overlays: OverlayNetworks,
        membership: Swarm,
        overlay_options: BTreeMap<String, String>,
    ) -> Self {
        Self {
            engine,
            overlays,
            membership,
            overlay_options,
        }
    }

    async fn of_cluster(&self, filters: &Filters) -> Result<Vec<Network>> {
        match self.membership.route().await {
            Route::Local => self.membership.control()?.networks(filters.clone()).await,
            Route::Remote(duplex) => {
                let filters = serde_json::to_string(&filters.0).map_err(|e| Error::system(e.to_string()))?;
                let path = format!("/swarm/networks?filters={}", escaped(&filters));
                read(&shoal_api_http::ask(duplex, Method::GET, &path, NOTHING).await?)
            }
            Route::Refuse(error) => Err(error),
        }
    }

    /// None on a single host, and on a worker that does not serve the cluster's API.
    async fn listed_by_cluster(&self, filters: &Filters) -> Result<Option<Vec<Network>>> {
        if self.membership.info().await.local_node_state == "inactive" {
            return Ok(None);
        }
        if !filters.matches("scope", SWARM) {
            return Ok(Some(Vec::new()));
        }
        match self.of_cluster(filters).await {
            Err(error) if error.message.contains("not a swarm manager") => Ok(None),
            listed => listed.map(Some),
        }
    }

    async fn one_of_cluster(&self, id: &str, verbose: bool) -> Result<Network> {
        match self.membership.route().await {
            Route::Local => self.membership.control()?.network(id, verbose).await,
            Route::Remote(duplex) => {
                let path = format!("/swarm/networks/{}?verbose={verbose}", escaped(id));
                read(&shoal_api_http::ask(duplex, Method::GET, &path, NOTHING).await?)
            }
            Route::Refuse(error) => Err(error),
        }
    }

    async fn remove_of_cluster(&self, id: &str) -> Result<()> {
        match self.membership.route().await {
            Route::Local => self.membership.control()?.remove_network(id).await,
            Route::Remote(duplex) => {
                let path = format!("/swarm/networks/{}", escaped(id));
                shoal_api_http::ask(duplex, Method::DELETE, &path, NOTHING)
                    .await
                    .map(drop)
            }
            Route::Refuse(error) => Err(error),
        }
    }

    /// The ids or names of the networks that a rollback of some service would need.
    async fn of_rollbacks(&self) -> Result<Vec<String>> {
        let services: Vec<Service> = match self.membership.route().await {
            Route::Local => self.membership.control()?.services(Filters::new(), false).await?,
            Route::Remote(duplex) => {
                read(&shoal_api_http::ask(duplex, Method::GET, "/services", NOTHING).await?)?
            }
            Route::Refuse(error) => return Err(error),
        };
        let specs = services.iter().flat_map(|service| &service.previous_spec);
        let networks = specs.flat_map(|spec| spec.task_template.networks.iter().chain(&spec.networks));
        Ok(networks.map(|network| network.target.clone()).collect())
    }

    /// Whether the cluster has a network of this name, as far as it answers.
    async fn has_cluster(&self, name: &str) -> bool {
        if name.is_empty() || !self.is_member().await {
            return false;
        }
        let asked = tokio::time::timeout(LIST_PATIENCE, self.one_of_cluster(name, false));
        asked
            .await
            .is_ok_and(|found| found.is_ok_and(|network| network.name == name))
    }

    async fn is_member(&self) -> bool {
        self.membership.info().await.local_node_state == "active"
    }
}

const NOTHING: Option<&()> = None;

/// Whether it may be this host's instance of a network of swarm scope.
fn is_dependent(own: &Network) -> bool {
    !own.config_from.network.is_empty() || own.labels.get(SWARM_SCOPE_LABEL).is_some()
}

fn merged(mut all: Vec<Network>, cluster: Option<Vec<Network>>, named: &NameFilter) -> Vec<Network> {
    if let Some(cluster) = cluster {
        // Of these the cluster knows best: one that is deleted is here until its last task has ended.
        // The part of one that each host makes for itself is no network of its own to a user.
        let is_part = |own: &Network| {
            is_dependent(own)
                && cluster
                    .iter()
                    .any(|n| n.name == own.name && n.driver == own.driver)
        };
        all.retain(|own| own.driver != OVERLAY && !is_part(own));
        all.extend(cluster);
        all.sort_by(|a, b| a.name.cmp(&b.name));
    }
    all.retain(|network| named.selects(&network.name, &network.id));
    all
}

fn taken(name: &str) -> Error {
    Error::conflict(format!("network with name {name} already exists"))
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body)
        .map_err(|e| Error::system(format!("could not decode a manager's response: {e}")))
}

#[async_trait]
impl Networks for AllNetworks {
    async fn list(&self, mut filters: Filters) -> Result<Vec<Network>> {
        let named = NameFilter::take(&mut filters);
        let own = self.engine.list(filters.clone()).await?;
        let cluster = self.listed_by_cluster(&filters).await;
        let cluster = cluster.map_err(|error| error.context("could not list the cluster's networks"))?;
        Ok(merged(own, cluster, &named))
    }

    async fn list_available(&self, mut filters: Filters) -> Result<(Vec<Network>, bool)> {
        let named = NameFilter::take(&mut filters);
        let own = self.engine.list(filters.clone()).await?;
        Ok(
            match tokio::time::timeout(LIST_PATIENCE, self.listed_by_cluster(&filters)).await {
                Ok(Ok(cluster)) => (merged(own, cluster, &named), false),
                _ => (merged(own, None, &named), true),
            },
        )
    }

    async fn inspect(&self, id: &str, verbose: bool, scope: &str) -> Result<Network> {
        let own = match scope {
            SWARM => Err(Error::not_found(format!("network {id} not found"))),
            _ => self.engine.inspect(id, verbose, scope).await,
        };
        match own {
            Ok(own) if own.driver == OVERLAY => match self.one_of_cluster(&own.id, verbose).await {
                // This host knows its own containers on it.
                Ok(shown) => Ok(Network {
                    containers: own.containers,
                    ..shown
                }),
                // Deleted; its name may be another's by now.
                Err(error) if error.class == Class::NotFound => self.one_of_cluster(id, verbose).await,
                Err(_) => Ok(own),
            },
            Ok(own) if is_dependent(&own) && scope != "local" && self.is_member().await => {
                match self.one_of_cluster(&own.name, verbose).await {
                    Ok(shown) if shown.name == own.name => Ok(Network {
                        containers: own.containers,
                        ..shown
                    }),
                    _ => Ok(own),
                }
            }
            Err(error) if error.class == Class::NotFound && scope != "local" && self.is_member().await => {
                self.one_of_cluster(id, verbose).await
            }
            own => own,
        }
    }

    async fn create(&self, mut request: NetworkCreateRequest) -> Result<NetworkCreateResponse> {
        let of_cluster =
            !request.config_only && (request.driver == OVERLAY || request.scope == SWARM || request.ingress);
        let name = request.name.trim().to_owned();
        // Another driver than the overlay's cannot be the cluster's; the engine says of an ingress network why.
        let is_overlay = request.driver == OVERLAY
            || request.driver.is_empty() && request.ingress && self.is_member().await;
        if !of_cluster || (request.ingress && !is_overlay) {
            if self.has_cluster(&name).await {
                return Err(taken(&name));
            }
            return self.engine.create(request).await;
        }
        if request.driver == OVERLAY && request.scope == "local" {
            return Err(Error::forbidden(
                "cannot downgrade network scope for overlay networks",
            ));
        }
        if let Some(ipam) = &request.ipam
            && !matches!(ipam.driver.as_str(), "" | "default")
        {
            return Err(self.overlays.refuse_ipam_driver(&ipam.driver).await);
        }
        if request.driver != OVERLAY && !self.is_member().await {
            return Err(Error::forbidden(
                "cannot create a swarm scoped network when swarm is not active",
            ));
        }
        if self
            .engine
            .inspect(&name, false, "")
            .await
            .is_ok_and(|n| n.name == name && n.driver != OVERLAY)
        {
            return Err(taken(&name));
        }
        if request.driver == OVERLAY && request.config_from.is_none() {
            let options = request.options.to_mut();
            for (key, value) in &self.overlay_options {
                options.entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
        match self.membership.route().await {
            Route::Local => self.membership.control()?.create_network(request).await,
            Route::Remote(duplex) => read(
                &shoal_api_http::ask(duplex, Method::POST, "/swarm/networks/create", Some(&request)).await?,
            ),
            // As in Docker, this request is forbidden outside a swarm, where others are unavailable.
            Route::Refuse(error) => match self.membership.info().await.local_node_state == "inactive" {
                true => Err(Error::forbidden(error.message)),
                false => Err(error),
            },
        }
    }

    async fn remove(&self, id: &str) -> Result<()> {
        match self.engine.inspect(id, false, "").await {
            Ok(own) if is_dependent(&own) && self.has_cluster(&own.name).await => {
                self.remove_of_cluster(&own.name).await
            }
            Ok(own) if own.driver != OVERLAY => self.engine.remove(id).await,
            Ok(own) => match self.remove_of_cluster(&own.id).await {
                // Deleted before; its name may be another's by now.
                Err(error) if error.class == Class::NotFound && own.id != id => {
                    self.remove_of_cluster(id).await
                }
                done => done,
            },
            Err(error) if error.class == Class::NotFound && self.is_member().await => {
                self.remove_of_cluster(id).await
            }
            Err(error) => Err(error),
        }
    }

    async fn connect(&self, id: &str, request: NetworkConnectRequest) -> Result<()> {
        self.engine.connect(id, request).await
    }

    async fn disconnect(&self, id: &str, request: NetworkDisconnectRequest) -> Result<()> {
        self.engine.disconnect(id, request).await
    }

    async fn examine(&self) -> Result<Vec<String>> {
        let overlays = self.overlays.clone();
        let done = shoal_node_spawn::spawn_blocking(move || overlays.compare()).await;
        done.map_err(|e| Error::system(e.to_string()))?
    }

    async fn examine_all(&self) -> Result<Vec<Examined>> {
        match self.membership.route().await {
            Route::Local => self.membership.control()?.examine_networks().await,
            Route::Remote(duplex) => {
                read(&shoal_api_http::ask(duplex, Method::GET, "/swarm/doctor", NOTHING).await?)
            }
            Route::Refuse(error) => Err(error),
        }
    }

    async fn unused(&self) -> Result<Vec<String>> {
        let own = self.engine.unused().await?;
        let is_manager = self.membership.ping_state() == "active/manager";
        let mut dangling = Filters::new();
        dangling.add("dangling", "true");
        let is_unused = |network: &Network| match network.scope == SWARM {
            true => is_manager && !network.ingress,
            // Removing this host's instance of a network would remove the cluster's.
            false => own.contains(&network.id) && !is_dependent(network),
        };
        // A network that is not listed is not removed.
        let (mut listed, _) = self.list_available(dangling).await?;
        listed.retain(is_unused);
        if listed.iter().any(|network| network.scope == SWARM) {
            let needed = self.of_rollbacks().await?;
            listed.retain(|network| !needed.contains(&network.id) && !needed.contains(&network.name));
        }
        Ok(listed.into_iter().map(|network| network.id).collect())
    }

    async fn prune(&self, filters: Filters) -> Result<NetworkPruneReport> {
        let mut report = self.engine.prune(filters.clone()).await?;
        if !self.is_member().await {
            return Ok(report);
        }
        let list = async |filters: Filters| {
            let found = tokio::time::timeout(LIST_PATIENCE, self.of_cluster(&filters)).await;
            found.ok().and_then(Result::ok).unwrap_or_default()
        };
        let mut gone = report.networks_deleted.0.take().unwrap_or_default();
        if !gone.is_empty() {
            // A network of swarm scope is not gone because this host's instance of it is.
            let cluster = list(Filters::new()).await;
            gone.retain(|name| cluster.iter().all(|network| network.name != *name));
        }
        // Cleaning up a worker must not touch the rest of the cluster, even if the worker forwards requests.
        if self.membership.ping_state() == "active/manager" {
            let selected = PruneFilter::new(filters)?;
            let mut unused = Filters::new();
            unused.add("dangling", "true");
            for network in list(unused).await {
                if selected.selects(&network) && self.remove_of_cluster(&network.id).await.is_ok() {
                    gone.push(network.name);
                }
            }
        }
        if !gone.is_empty() {
            report.networks_deleted = Slice(Some(gone));
        }
        Ok(report)
    }
}
