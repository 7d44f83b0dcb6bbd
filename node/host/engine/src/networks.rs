//! The `docker network` API over `node/host/networks`: filters, events, and requests to containers.

use crate::blocking::blocking;
use crate::clock;
use crate::error::{Result, forbidden, invalid, not_found};
use crate::events::Events;
use crate::filters::Patterns;
use crate::host::Host;
use crate::metrics::METRICS;
use crate::state::{Input, Registry};
use async_trait::async_trait;
use shoal_api_backend as api;
use shoal_api_types::network::*;
use shoal_api_types::{Filters, Slice};
use shoal_node_core_host::lifecycle::Time;
use shoal_node_networks::{Driver, NetworkRecord, NetworkTable, requested_endpoint};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

#[derive(Clone)]
pub struct Networks {
    table: NetworkTable,
    registry: Registry,
    events: Events,
    host: Arc<Host>,
}

const INVALID_DANGLING: &str =
    r#"invalid value for filter 'dangling', must be "true" (or "1"), or "false" (or "0")"#;

/// The filters of `network prune`.
pub struct PruneFilter {
    filters: Filters,
    until: Option<Time>,
}

impl PruneFilter {
    pub fn new(filters: Filters) -> Result<Self> {
        let until = crate::filters::until(&filters)?;
        Ok(PruneFilter { filters, until })
    }

    pub fn selects(&self, network: &Network) -> bool {
        let label = |key: &str| network.labels.get(key).map(String::as_str);
        self.selects_by(clock::from_nanos(network.created.unix_nanos()), label)
    }

    fn selects_by<'l>(&self, created: Time, label: impl Fn(&str) -> Option<&'l str>) -> bool {
        let excluded = self.filters.contains("label!") && self.filters.matches_labels("label!", &label);
        !excluded
            && self.until.is_none_or(|until| created <= until)
            && self.filters.matches_labels("label", &label)
    }
}

/// The `name` and `id` filters of `network ls`, which are regular expressions.
pub struct NameFilter {
    names: Patterns,
    ids: Patterns,
}

impl NameFilter {
    /// Takes its keys out of `filters`.
    pub fn take(filters: &mut Filters) -> Self {
        let (names, ids) = (Patterns::of(filters, "name"), Patterns::of(filters, "id"));
        filters.0.retain(|key, _| key != "name" && key != "id");
        NameFilter { names, ids }
    }

    pub fn selects(&self, name: &str, id: &str) -> bool {
        self.names.find_in(name) && self.ids.find_in(id)
    }
}

/// The record of an overlay network is this node's view of a network that only the cluster removes.
fn is_never_pruned(record: &NetworkRecord) -> bool {
    record.is_predefined() || record.config_only || record.driver == Driver::Overlay
}

impl Networks {
    /// Keeps exactly these TCP ports of the ingress open in firewalld and ufw. A failure is retried within a minute.
    pub async fn open_in_firewall(&self, ports: Vec<u16>) {
        let table = self.table.clone();
        if let Err(error) = blocking(move || table.open_in_firewall(ports)).await {
            tracing::warn!(%error, "could not change the ingress's ports in the host's firewall");
        }
    }

    pub(crate) fn new(table: NetworkTable, registry: Registry, events: Events, host: Host) -> Self {
        Networks {
            table,
            registry,
            events,
            host: Arc::new(host),
        }
    }

    /// What `host-gateway` stands for.
    pub fn host_gateways(&self) -> Vec<IpAddr> {
        self.table.host_gateways()
    }

    fn emit(&self, action: &str, record: &NetworkRecord) {
        let attributes: BTreeMap<String, String> =
            [("name", record.name.clone()), ("type", record.driver.to_string())]
                .map(|(k, v)| (k.to_string(), v))
                .into();
        self.events.publish("network", action, &record.id, attributes);
    }

    async fn delete(&self, record: NetworkRecord) -> Result<()> {
        let this = self.clone();
        blocking(move || this.table.remove(&record).map(|()| this.emit("destroy", &record))).await
    }
}

#[async_trait]
impl api::Networks for Networks {
    async fn list(&self, mut filters: Filters) -> Result<Vec<Network>> {
        let dangling = filters
            .get_bool("dangling")
            .map_err(|_| invalid(INVALID_DANGLING))?;
        if let Some(kind) = filters.get("type").find(|t| !matches!(*t, "custom" | "builtin")) {
            return Err(invalid(format!("invalid filter: 'type'='{kind}'")));
        }
        let named = NameFilter::take(&mut filters);
        let mut out: Vec<Network> = Vec::new();
        for record in self.table.all() {
            // In `CreateNetwork`, some plugins list the networks to find conflicts, and must not find the new one.
            if self.table.is_being_created(&record.id) {
                continue;
            }
            let kind = if record.is_predefined() {
                "builtin"
            } else {
                "custom"
            };
            let label = |key: &str| record.labels.get(key).map(String::as_str);
            let used = || !self.table.on(&record.id).is_empty() || record.is_predefined();
            if filters.matches("type", kind)
                && named.selects(&record.name, &record.id)
                && filters.matches("driver", record.driver.as_str())
                && filters.matches("scope", "local")
                && filters.matches_labels("label", label)
                && dangling.is_none_or(|d| d != used())
            {
                // The list leaves out who is on them.
                out.push(record.show(&[], |_| String::new()));
            }
        }
        out.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(out)
    }

    async fn inspect(&self, id: &str, _verbose: bool, scope: &str) -> Result<Network> {
        let record = self.table.find(id)?;
        if !matches!(scope, "" | "local") {
            return Err(not_found(format!("network {id} not found")));
        }
        Ok(self.table.inspect(&record))
    }

    async fn create(&self, request: NetworkCreateRequest) -> Result<NetworkCreateResponse> {
        let template = request
            .config_from
            .as_ref()
            .and_then(|from| self.table.find(&from.network).ok());
        if request.options.contains_key("parent")
            || template.is_some_and(|template| template.options.contains_key("parent"))
        {
            self.host.admit(|own| own.against_parent(&request.driver))?;
        }
        let table = self.table.clone();
        let create = blocking(move || table.create(request));
        let record = METRICS.network_actions.time("create", create).await?;
        self.emit("create", &record);
        Ok(NetworkCreateResponse {
            id: record.id,
            warning: String::new(),
        })
    }

    async fn remove(&self, id: &str) -> Result<()> {
        let record = self.table.find(id)?;
        if record.is_predefined() {
            return Err(forbidden(format!(
                "{} is a pre-defined network and cannot be removed",
                record.name
            )));
        }
        METRICS.network_actions.time("delete", self.delete(record)).await
    }

    async fn connect(&self, id: &str, request: NetworkConnectRequest) -> Result<()> {
        let handle = self.registry.get(&request.container)?;
        let asked = requested_endpoint(request.endpoint_config.unwrap_or_default());
        let network = id.to_owned();
        let connect = handle.ask(|reply| Input::Connect {
            network,
            asked: Box::new(asked),
            reply,
        });
        METRICS.network_actions.time("connect", connect).await
    }

    async fn disconnect(&self, id: &str, request: NetworkDisconnectRequest) -> Result<()> {
        let handle = match self.registry.get(&request.container) {
            // With force it may be that only an endpoint is left of it.
            Err(_) if request.force => {
                self.table.find_any(id).await?;
                return Err(not_found(format!("endpoint {} not found", request.container)));
            }
            handle => handle?,
        };
        let network = id.to_owned();
        let disconnect = handle.ask(|reply| Input::Disconnect {
            network,
            force: request.force,
            reply,
        });
        METRICS.network_actions.time("disconnect", disconnect).await
    }

    async fn unused(&self) -> Result<Vec<String>> {
        let views: Vec<_> = self.registry.all().iter().map(|handle| handle.view()).collect();
        let is_unused = |record: &NetworkRecord| {
            !is_never_pruned(record)
                && self.table.on(&record.id).is_empty()
                && !views
                    .iter()
                    .any(|view| view.record.networks.contains_key(&record.name))
        };
        Ok(self
            .table
            .all()
            .into_iter()
            .filter(is_unused)
            .map(|record| record.id)
            .collect())
    }

    async fn prune(&self, filters: Filters) -> Result<NetworkPruneReport> {
        let filter = PruneFilter::new(filters)?;
        let mut gone: Vec<String> = Vec::new();
        for record in self.table.all() {
            let label = |key: &str| record.labels.get(key).map(String::as_str);
            if is_never_pruned(&record) || !filter.selects_by(record.created, label) {
                continue;
            }
            let name = record.name.clone();
            if self.delete(record).await.is_ok() {
                gone.push(name);
            }
        }
        self.events.pruned("network", 0);
        Ok(NetworkPruneReport {
            networks_deleted: if gone.is_empty() {
                Slice::nil()
            } else {
                gone.into()
            },
        })
    }

    async fn examine(&self) -> Result<Vec<String>> {
        Err(api::Error::not_implemented("examining a cluster's networks"))
    }

    async fn examine_all(&self) -> Result<Vec<Examined>> {
        Err(api::Error::not_implemented("examining a cluster's networks"))
    }
}
