//! The cluster's networks.

use super::{Control, label, only};
use crate::convert::network as convert;
use crate::convert::service::invalid_argument;
use crate::error;
use crate::feature_level::{self, Scope};
use crate::ids::Ids;
use crate::ledger::WriteError;
use async_trait::async_trait;
use shoal_api_backend::{Class, ClusterNetworks, Error, Result};
use shoal_api_types::network::{
    Network as Shown, NetworkCreateRequest, NetworkCreateResponse, NetworkTask, NetworkUpdateRequest,
    NetworkUpdateResponse, PeerInfo, ServiceInfo,
};
use shoal_api_types::{Dict, Filters, Slice};
use shoal_node_core_cluster::allocator::networks::{self as allocate, Error as Impossible};
use shoal_node_core_cluster::{allocator, is_over, validate};
use shoal_node_drivers_plugins::kind;
use shoal_raft_consensus::State;
use shoal_raft_objects::network::{BUILT_IN_DRIVERS, PREDEFINED};
use shoal_raft_objects::{FeatureLevel, Kind, Network, NetworkId, Refusal, ServiceSpec, TaskState, Write};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Somebody else's network may take what was chosen; so often another choice is made.
const ATTEMPTS: usize = 16;
/// How long a new network waits for the subnet of a deleted one whose tasks are stopping.
const STOPPING_PATIENCE: Duration = Duration::from_secs(30);

#[async_trait]
impl ClusterNetworks for Control {
    async fn networks(&self, filters: Filters) -> Result<Vec<Shown>> {
        let dangling = filters
            .get_bool("dangling")
            .map_err(|v| Error::invalid(format!("invalid value for 'dangling': {v:?}")))?;
        let state = self.manager.ledger.current().await?;
        let listed = state.networks().iter().filter(|network| {
            !network.is_deleted()
                && wanted(network, &filters)
                && dangling.is_none_or(|d| d != is_used(&state, network))
        });
        Ok(listed.map(|network| convert::network(network)).collect())
    }

    /// `verbose` adds the services and tasks on it.
    async fn network(&self, id: &str, verbose: bool) -> Result<Shown> {
        let state = self.manager.ledger.current().await?;
        if PREDEFINED.contains(&id) {
            // Every node has one of its own; a service names it.
            return Ok(Shown {
                id: id.to_owned(),
                name: id.to_owned(),
                scope: "swarm".into(),
                driver: if id == "none" { "null" } else { id }.into(),
                ..Shown::default()
            });
        }
        let network = find_network(&state, id)?;
        let mut shown = convert::network(&network);
        shown.peers = peers(&state, &network);
        if verbose {
            shown.services = services(&state, &network);
        }
        Ok(shown)
    }

    async fn create_network(&self, request: NetworkCreateRequest) -> Result<NetworkCreateResponse> {
        let (spec, subnets) = convert::spec_from(&request)?;
        super::labels::check(super::labels::Place::Network, &spec.annotations.labels)?;
        let name = spec.annotations.name.clone();
        if PREDEFINED.contains(&name.as_str()) {
            return Err(Error::forbidden(format!(
                "operation is not permitted on predefined {name} network"
            )));
        }
        validate::network(&spec).map_err(|e| invalid_argument(&e.to_string()))?;
        if !BUILT_IN_DRIVERS.contains(&spec.driver.as_str()) {
            let found = self.manager.plugins.get(&spec.driver, kind::NETWORK).await;
            found.map_err(|error| {
                invalid_argument(&format!(
                    "could not load the network driver on the leader: {error}"
                ))
            })?;
            let feature = "a network of swarm scope with a plugin as its driver";
            feature_level::require(&self.manager.ledger, Scope::Nodes, FeatureLevel::V2, feature).await?;
        }
        if spec.node_settings().is_some() {
            let feature = "a network of swarm scope with options or subnets";
            feature_level::require(&self.manager.ledger, Scope::Nodes, FeatureLevel::V2, feature).await?;
        }
        let id = NetworkId::draw(&mut Ids);
        let patient_until = Instant::now() + STOPPING_PATIENCE;
        let mut attempts = 0;
        while attempts < ATTEMPTS {
            let (_, mut changes) = self.manager.ledger.consensus().watch();
            let state = self.manager.ledger.current().await?;
            if state.networks().named(&name).next().is_some() {
                return Err(Error::conflict(format!(
                    "network with name {name} already exists"
                )));
            }
            if spec.ingress
                && let Some(other) = state.networks().iter().find(|n| n.spec.ingress)
            {
                return Err(error::rpc(
                    Class::Conflict,
                    "AlreadyExists",
                    format!(
                        "ingress network ({}) is already present",
                        other.spec.annotations.name
                    ),
                ));
            }
            let network = match allocate::network(&state, id.clone(), spec.clone(), &subnets) {
                Ok(network) => network,
                // Perhaps with a deleted network whose tasks are stopping: a stack that is deployed anew has the same subnets.
                Err(Impossible::Overlap)
                    if Instant::now() < patient_until && state.networks().iter().any(|n| n.is_deleted()) =>
                {
                    let _ = tokio::time::timeout_at(patient_until, changes.next()).await;
                    continue;
                }
                Err(error) => return Err(impossible(error)),
            };
            attempts += 1;
            let warning = check_subnets(&state, &network)?;
            match self
                .manager
                .ledger
                .write(vec![Write::Create(network.into())])
                .await
            {
                Ok(_) => {
                    return Ok(NetworkCreateResponse {
                        id: id.to_string(),
                        warning,
                    });
                }
                Err(WriteError::Refused(Refusal::Stale { .. })) => {}
                Err(WriteError::Refused(Refusal::NameConflict { .. })) => {
                    return Err(Error::conflict(format!(
                        "network with name {name} already exists"
                    )));
                }
                Err(other) => return Err(other.into()),
            }
        }
        Err(Error::system(format!(
            "network {name}: could not allocate an id and a subnet: concurrent requests took each candidate"
        )))
    }

    async fn update_network(&self, id: &str, request: NetworkUpdateRequest) -> Result<NetworkUpdateResponse> {
        super::network_update::update(self, id, &request).await
    }

    async fn remove_network(&self, id: &str) -> Result<()> {
        loop {
            let state = self.manager.ledger.current().await?;
            let network = find_network(&state, id)?;
            if let Some(holder) = allocator::holder(&state, &network) {
                let why = match network.spec.ingress {
                    true => format!("ingress network cannot be removed because {holder} depends on it"),
                    false => format!("network {} is in use by {holder}", network.id),
                };
                return Err(error::rpc(Class::InvalidParameter, "FailedPrecondition", why));
            }
            let touched = network.meta.touched;
            // Tasks that are stopping may have something to say on it until they have ended.
            let write = if allocator::is_occupied(&state, &network.id) {
                let mut deleted = Network::clone(&network);
                deleted.delete();
                let object = deleted.into();
                Write::Update { object, touched }
            } else {
                Write::Delete {
                    kind: Kind::Network,
                    id: network.id.to_string(),
                    touched: Some(touched),
                }
            };
            match self.manager.ledger.write(vec![write]).await {
                Ok(_) => return Ok(()),
                // Changed or deleted by somebody else meanwhile.
                Err(WriteError::Refused(Refusal::Stale { .. } | Refusal::NotFound { .. })) => {}
                Err(other) => return Err(other.into()),
            }
        }
    }
}

/// Returns the warning for a new network. The hosts route the ingress network, so that one must not hide a node.
fn check_subnets(state: &State, network: &Network) -> Result<String> {
    let mut warnings = Vec::new();
    if let Some(overlap) = allocator::HostNetworks::of(state).overlap(network) {
        if network.spec.ingress && overlap.hides_host {
            return Err(invalid_argument(&format!(
                "{}; choose another, or none",
                overlap.reason
            )));
        }
        warnings.push(overlap.reason);
    }
    if network.subnets.iter().filter(|s| !s.subnet.contains(':')).count() > 1 {
        warnings.push("containers can use only the first IPv4 subnet of an overlay network".into());
    }
    Ok(warnings.join("; "))
}

fn impossible(error: Impossible) -> Error {
    match error {
        Impossible::Overlap => Error::forbidden(error.to_string()),
        Impossible::Invalid(_) => invalid_argument(&error.to_string()),
        Impossible::Exhausted | Impossible::NoVni => error::rpc(Class::System, "ResourceExhausted", error),
    }
}

/// By id, by name, or by an unambiguous prefix of the id.
pub(super) fn find_network(state: &State, asked: &str) -> Result<Arc<Network>> {
    let known = |network: &&Arc<Network>| !network.is_deleted();
    if let Some(network) = state.network(&NetworkId::from(asked)).filter(known) {
        return Ok(network.clone());
    }
    if let Some(network) = state.networks().named(asked).find(known) {
        return Ok(network.clone());
    }
    let prefixed = state
        .networks()
        .iter()
        .filter(known)
        .filter(|n| !asked.is_empty() && n.id.as_str().starts_with(asked));
    only("network", asked, prefixed.cloned().collect())
}

/// Puts ids where a service's spec names networks, as Docker does.
pub(super) fn resolve(state: &State, spec: &mut ServiceSpec) -> Result<()> {
    for wanted in &mut spec.task_template.networks {
        if PREDEFINED.contains(&wanted.target.as_str()) {
            continue;
        }
        let network = find_network(state, &wanted.target)?;
        if network.spec.ingress {
            return Err(invalid_argument(&format!(
                "Service cannot be explicitly attached to the ingress network {:?}",
                network.spec.annotations.name
            )));
        }
        wanted.target = network.id.to_string();
    }
    Ok(())
}

fn wanted(network: &Network, filters: &Filters) -> bool {
    let spec = &network.spec;
    let name = &spec.annotations.name;
    filters.matches_prefix("id", network.id.as_str())
        && (!filters.contains("name") || filters.get("name").any(|n| name.contains(n)))
        && filters.matches("driver", &spec.driver)
        && filters.matches("scope", "swarm")
        && filters.matches("type", "custom")
        && filters.matches_labels("label", label(&spec.annotations.labels))
}

/// Whether a prune keeps it. A network to which a stack may return can still be removed by name.
fn is_used(state: &State, network: &Network) -> bool {
    let revisions = state.revisions().iter();
    let mut kept = revisions
        .flat_map(|revision| revision.restorable())
        .flat_map(|version| version.spec.task_template.networks.iter());
    network.spec.ingress
        || allocator::holder(state, network).is_some()
        || kept.any(|wanted| wanted.target == network.id.as_str())
}

/// The nodes that have something on it.
fn peers(state: &State, network: &Network) -> Slice<PeerInfo> {
    let mut nodes: BTreeSet<_> = state
        .tasks_of_network(&network.id)
        .filter(|task| !is_over(task))
        .map(|task| &task.node_id)
        .collect();
    let own = state.nodes().iter();
    nodes.extend(
        own.filter(|n| n.attachments.iter().any(|p| p.network == network.id))
            .map(|n| &n.id),
    );
    let peers: Vec<PeerInfo> = nodes
        .into_iter()
        .filter_map(|id| state.node(id))
        .map(|node| PeerInfo {
            name: node.description.hostname.clone(),
            ip: node.data_path().to_owned(),
        })
        .collect();
    if peers.is_empty() {
        return Slice::nil();
    }
    Slice(Some(peers))
}

fn services(state: &State, network: &Network) -> Dict<ServiceInfo> {
    let mut services: BTreeMap<String, ServiceInfo> = BTreeMap::new();
    for service in state.services().iter() {
        let vip = service
            .endpoint
            .virtual_ips
            .iter()
            .find(|v| v.network == network.id);
        if let Some(vip) = vip {
            let info = services.entry(service.spec.name.clone()).or_default();
            info.vip = vip.address.to_string();
            if network.spec.ingress {
                let ports = service.endpoint.ports.iter();
                let ports =
                    ports.map(|p| format!("Target: {}, Publish: {}", p.target_port, p.published_port));
                info.ports = Slice(Some(ports.collect()));
            }
        }
    }
    let tasks = state.tasks_of_network(&network.id);
    for task in tasks.filter(|task| task.status.state == TaskState::Running && !is_over(task)) {
        let Some(attachment) = task.networks.iter().find(|p| p.network == network.id) else {
            continue;
        };
        let host = state.node(&task.node_id).map(|n| n.data_path().to_owned());
        let shown = NetworkTask {
            name: task.name(),
            endpoint_id: task.id.to_string(),
            endpoint_ip: attachment.address.to_string(),
            info: [("Host IP".to_owned(), host.unwrap_or_default())].into(),
        };
        let info = services.entry(task.service.name.clone()).or_default();
        let mut tasks = std::mem::take(&mut info.tasks).0.unwrap_or_default();
        tasks.push(shown);
        info.tasks = Slice(Some(tasks));
    }
    Dict(Some(services))
}
