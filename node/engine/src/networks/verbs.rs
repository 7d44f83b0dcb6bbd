//! `docker network …`.

use super::make;
use super::record::Record;
use super::table::NetworkTable;
use crate::containers::Registry;
use crate::error::{Result, conflict, forbidden, invalid, not_found};
use crate::patterns::Patterns;
use crate::{clock, ids};
use async_trait::async_trait;
use shoal_api_backend as api;
use shoal_api_types::network::*;
use shoal_api_types::{Filters, Slice};
use shoal_node_core_host::labels::{self, Place};
use shoal_node_core_host::lifecycle::Time;
use std::collections::BTreeMap;
use std::net::IpAddr;

#[derive(Clone)]
pub struct Networks {
    table: NetworkTable,
    registry: Registry,
}

const FILTERS: [&str; 8] = [
    "dangling", "driver", "id", "label", "name", "scope", "type", "idOrName",
];

const INVALID_DANGLING: &str =
    r#"invalid value for filter 'dangling', must be "true" (or "1"), or "false" (or "0")"#;

/// The filters of `network prune`.
pub struct PruneFilter {
    filters: Filters,
    until: Option<Time>,
}

impl PruneFilter {
    pub fn new(filters: Filters) -> Result<Self> {
        if let Some(key) = filters.unknown_key(&["label", "label!", "until"]) {
            return Err(invalid(format!("invalid filter '{key}'")));
        }
        let until = crate::containers::until(&filters)?;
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

impl Networks {
    pub(crate) fn new(table: NetworkTable, registry: Registry) -> Self {
        Networks { table, registry }
    }

    /// What `host-gateway` stands for.
    pub fn host_gateways(&self) -> Vec<IpAddr> {
        self.table.host_gateways()
    }

    fn emit(&self, action: &str, record: &Record) {
        let attributes: BTreeMap<String, String> =
            [("name", record.name.clone()), ("type", record.driver.clone())]
                .map(|(k, v)| (k.to_string(), v))
                .into();
        self.table
            .inner
            .events
            .publish("network", action, &record.id, attributes);
    }

    fn delete(&self, record: &Record) -> Result<()> {
        let on = self.table.on(&record.id);
        if !on.is_empty() {
            let mut users: Vec<String> = on
                .iter()
                .map(|(id, e)| {
                    let name = self.registry.get(id).map(|h| h.name()).unwrap_or_default();
                    format!("name:{name:?} id:{:?}", ids::short(&e.endpoint_id))
                })
                .collect();
            users.sort();
            return Err(forbidden(format!(
                "error while removing network: network {} has active endpoints ({})",
                record.name,
                users.join(", ")
            )));
        }
        if record.config_only && self.table.all().iter().any(|r| r.config_from == record.name) {
            return Err(forbidden(format!(
                "error while removing network: configuration network {:?} is in use",
                record.name
            )));
        }
        let net = {
            let mut state = self.table.inner.state.lock();
            let mut endpoints = state.held.values().flat_map(|held| &held.endpoints);
            if endpoints.any(|endpoint| endpoint.network_id == record.id) {
                return Err(forbidden(format!(
                    "error while removing network: network {} has active endpoints",
                    record.name
                )));
            }
            state.networks.remove(&record.id)
        };
        let net = net.ok_or_else(|| not_found(format!("network {} not found", record.name)))?;
        if let Err(error) = self.table.destroy(record) {
            // Its file remains, so the network does.
            self.table
                .inner
                .state
                .lock()
                .networks
                .insert(record.id.clone(), net);
            self.table.mend()?;
            self.table.configure_firewall()?;
            return Err(error);
        }
        self.emit("destroy", record);
        Ok(())
    }
}

#[async_trait]
impl api::Networks for Networks {
    async fn list(&self, mut filters: Filters) -> Result<Vec<Network>> {
        if let Some(key) = filters.unknown_key(&FILTERS) {
            return Err(invalid(format!("invalid filter '{key}'")));
        }
        let dangling = filters
            .get_bool("dangling")
            .map_err(|_| invalid(INVALID_DANGLING))?;
        if let Some(kind) = filters.get("type").find(|t| !matches!(*t, "custom" | "builtin")) {
            return Err(invalid(format!("invalid filter: 'type'='{kind}'")));
        }
        let named = NameFilter::take(&mut filters);
        let mut out: Vec<Network> = Vec::new();
        for record in self.table.all() {
            let kind = if record.is_predefined() {
                "builtin"
            } else {
                "custom"
            };
            let label = |key: &str| record.labels.get(key).map(String::as_str);
            let used = || !self.table.on(&record.id).is_empty() || record.is_predefined();
            if filters.matches("type", kind)
                && named.selects(&record.name, &record.id)
                && filters.matches("driver", &record.driver)
                && filters.matches("scope", "local")
                && filters.matches_labels("label", label)
                && dangling.is_none_or(|d| d != used())
            {
                // The list leaves out who is on them.
                out.push(record.show(&[], &self.registry));
            }
        }
        out.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(out)
    }

    async fn inspect(&self, id: &str, _verbose: bool, scope: &str) -> Result<Network> {
        let record = self.table.find(id)?;
        if !matches!(scope, "" | "local") {
            return Err(crate::error::not_found(format!("network {id} not found")));
        }
        Ok(record.show(&self.table.on(&record.id), &self.registry))
    }

    async fn create(&self, request: NetworkCreateRequest) -> Result<NetworkCreateResponse> {
        let name = request.name.trim();
        if name.is_empty() {
            return Err(invalid("invalid name: name is empty"));
        }
        labels::check(
            Place::Network,
            &request.labels.clone().into_map(),
            &BTreeMap::new(),
        )
        .map_err(invalid)?;
        if name.contains('/') {
            return Err(invalid(format!("invalid network name: {name:?}")));
        }
        if matches!(name, "bridge" | "host" | "none" | "default" | "container") {
            return Err(forbidden(format!(
                "operation is not permitted on predefined {name} network"
            )));
        }
        match request.driver.as_str() {
            "" | "bridge" | "macvlan" | "ipvlan" => {}
            _ if request.config_only => {}
            "host" | "null" => {
                return Err(forbidden(format!(
                    "only one instance of {:?} network is allowed",
                    request.driver
                )));
            }
            other => {
                return Err(super::foreign::refusal(other));
            }
        }
        if request.ingress && !request.config_only {
            return Err(forbidden("Ingress network can only be global scope network"));
        }
        if self.table.all().iter().any(|r| r.name == name) {
            return Err(conflict(format!("network with name {name} already exists")));
        }
        let this = self.clone();
        let record = crate::launch::blocking(move || make::make(&this.table, request)).await?;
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
        let this = self.clone();
        crate::launch::blocking(move || this.delete(&record)).await
    }

    async fn connect(&self, id: &str, request: NetworkConnectRequest) -> Result<()> {
        let handle = self.registry.get(&request.container)?;
        let asked = super::asked::requested(request.endpoint_config.unwrap_or_default());
        let network = id.to_owned();
        handle
            .ask(|reply| crate::containers::Input::Connect {
                network,
                asked: Box::new(asked),
                reply,
            })
            .await
    }

    async fn disconnect(&self, id: &str, request: NetworkDisconnectRequest) -> Result<()> {
        let handle = match self.registry.get(&request.container) {
            // With force it may be that only an endpoint is left of it.
            Err(_) if request.force => {
                self.table.find_any(id).await?;
                return Err(crate::error::not_found(format!(
                    "endpoint {} not found",
                    request.container
                )));
            }
            handle => handle?,
        };
        let network = id.to_owned();
        handle
            .ask(|reply| crate::containers::Input::Disconnect {
                network,
                force: request.force,
                reply,
            })
            .await
    }

    async fn prune(&self, filters: Filters) -> Result<NetworkPruneReport> {
        let filter = PruneFilter::new(filters)?;
        let mut gone: Vec<String> = Vec::new();
        for record in self.table.all() {
            let label = |key: &str| record.labels.get(key).map(String::as_str);
            // The record of an overlay network is this node's view of a network that only the cluster removes.
            let kept =
                record.is_predefined() || record.config_only || record.driver == super::overlay::OVERLAY;
            if kept || !filter.selects_by(record.created, label) {
                continue;
            }
            let this = self.clone();
            let name = record.name.clone();
            if crate::launch::blocking(move || this.delete(&record))
                .await
                .is_ok()
            {
                gone.push(name);
            }
        }
        self.table.inner.events.pruned("network", 0);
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
