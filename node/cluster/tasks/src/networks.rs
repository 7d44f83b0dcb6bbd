//! Cluster networks as the agent's tasks need them.

use crate::runner::{TaskRunner, fatal};
use shoal_api_backend::{Class, Containers, ListContainers, Networks};
use shoal_api_types::Filters;
use shoal_api_types::network::{ConfigReference, NetworkCreateRequest};
use shoal_node_agent::TaskError;
use shoal_node_core_host::task::TaskNetworks;
use shoal_node_core_network::overlay::NetworkUpdate;
use shoal_node_engine::{
    GATEWAY_BRIDGE, OverlayNetwork, OverlayNetworks, SWARM_SCOPE_LABEL, gateway_bridge_request,
};
use shoal_raft_objects::{NetworkEntry, NodeNetwork, Task};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a task waits for its networks on this host, and how often they are looked for.
const PATIENCE: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// What cannot be had may only be late: a node's address that is not known yet.
const DOUBT: Duration = Duration::from_secs(2);
/// Nothing new is sent to a task that is to be stopped; what was begun has so long to end.
const EXCHANGE: Duration = Duration::from_millis(300);

/// Applies the update to this host.
pub async fn apply(overlays: &OverlayNetworks, update: NetworkUpdate) -> Result<(), TaskError> {
    let overlays = overlays.clone();
    let leaves = matches!(&update, NetworkUpdate::Whole(node, _) if node.is_empty());
    // Not for a change of tasks alone, which has to be cheap.
    let is_of_network = |entry: &Arc<NetworkEntry>| matches!(**entry, NetworkEntry::Network(_));
    let saves_key = match &update {
        NetworkUpdate::Whole(..) => true,
        NetworkUpdate::Changed(entries) => {
            entries.is_empty() || entries.values().flatten().any(is_of_network)
        }
    };
    let apply = move || {
        let done = overlays.apply(update);
        if saves_key {
            overlays.save_key();
        }
        done?;
        if leaves { overlays.forget_key() } else { Ok(()) }
    };
    let done = shoal_node_spawn::spawn_blocking(apply).await;
    done.map_err(fatal)?
        .map_err(|e| TaskError::Temporary(e.to_string()))
}

/// Runs blocking probes. A failure to send them says nothing about other nodes, so it has no results.
pub async fn probe<T: Send + 'static>(
    send: impl FnOnce() -> shoal_api_backend::Result<Vec<T>> + Send + 'static,
) -> Vec<T> {
    let results = shoal_node_spawn::spawn_blocking(send).await.map_err(fatal);
    results
        .and_then(|results| results.map_err(fatal))
        .unwrap_or_else(|error| {
            tracing::debug!(%error, "could not probe the data path");
            Vec::new()
        })
}

/// Waits until the task's networks are there.
pub async fn of_task(runner: &TaskRunner, task: &Task) -> Result<TaskNetworks, TaskError> {
    let mut found = TaskNetworks {
        shared: crate::network_owner::find(runner, task).await?,
        ..TaskNetworks::default()
    };
    let mut present = Vec::new();
    for attachment in &task.networks {
        let network = wait(&runner.overlays, attachment.network.as_str()).await?;
        if !runner.overlays.has_subnet_of(attachment) {
            let name = &network.name;
            return Err(TaskError::Temporary(format!(
                "the new subnet of network {name} is not available on this node yet"
            )));
        }
        let six = network.six(attachment);
        found
            .cluster
            .push((network.name.clone(), attachment.clone(), six));
        present.push(network);
    }
    for network in &task.node_networks {
        ensure_own(runner.networks.as_ref(), network).await?;
        found.own.push((network.name.clone(), network.aliases.clone()));
    }
    let users = || present.iter().filter(|network| !network.ingress);
    // A task that is on internal networks alone has no default route; one that is only published has.
    if !present.is_empty() && (users().count() == 0 || users().any(|network| !network.internal)) {
        ensure_gateway(runner.networks.as_ref()).await?;
        found.gateway = Some(GATEWAY_BRIDGE);
    }
    Ok(found)
}

/// Returns once containers can be put on the network.
pub async fn wait(overlays: &OverlayNetworks, network: &str) -> Result<OverlayNetwork, TaskError> {
    let since = Instant::now();
    loop {
        match overlays.applied(network) {
            Ok(Some(network)) => return Ok(network),
            Err(error) if since.elapsed() >= DOUBT => return Err(fatal(error)),
            Ok(None) if since.elapsed() >= PATIENCE => {
                return Err(TaskError::Temporary(format!(
                    "network {network} is not available on this node yet"
                )));
            }
            _ => tokio::time::sleep(LOOK_EVERY).await,
        }
    }
}

/// Whether a start has failed for want of one of the task's cluster networks. They are applied apart from the tasks, so one can
/// still leave with the node's previous task after this one has seen it. It then returns.
pub async fn was_missing(overlays: &OverlayNetworks, task: &Task, error: &str) -> bool {
    for on in &task.networks {
        match wait(overlays, on.network.as_str()).await {
            Ok(network) if error.ends_with(&format!("network {} not found", network.name)) => return true,
            Err(TaskError::Temporary(_)) => return true,
            _ => {}
        }
    }
    false
}

/// Says why a network would not connect the task. `announced` is the key that the other nodes have of this one. Blocks.
pub fn disconnection(overlays: &OverlayNetworks, task: &Task, announced: Option<&str>) -> Option<String> {
    let is_unknown = || announced.is_some_and(|key| key != overlays.key());
    let mut networks = task.networks.iter().map(|on| on.network.as_str());
    networks.find_map(|id| match overlays.applied(id) {
        Err(error) => Some(error.message),
        Ok(Some(network)) if overlays.needs_key(id) && is_unknown() => Some(format!(
            "network {} is encrypted, and only a manager can give this node's new key to the other nodes",
            network.name
        )),
        Ok(_) => None,
    })
}

/// Docker's bridge for the default route of containers on cluster networks. They do not reach each other over it.
pub async fn ensure_gateway(networks: &dyn Networks) -> Result<(), TaskError> {
    if networks.inspect(GATEWAY_BRIDGE, false, "local").await.is_ok() {
        return Ok(());
    }
    match networks.create(gateway_bridge_request()).await {
        Ok(_) => Ok(()),
        // Another task was faster.
        Err(e) if e.class == Class::Conflict => Ok(()),
        Err(e) => Err(fatal(e)),
    }
}

/// Creates this host's instance of a network of swarm scope that is no overlay.
async fn ensure_own(networks: &dyn Networks, wanted: &NodeNetwork) -> Result<(), TaskError> {
    if networks.inspect(&wanted.name, false, "local").await.is_ok() {
        return Ok(());
    }
    let mut request = NetworkCreateRequest {
        name: wanted.name.clone(),
        driver: wanted.driver.clone(),
        ..NetworkCreateRequest::default()
    };
    if wanted.config_from.is_empty() {
        let settings = wanted.settings.clone().unwrap_or_default();
        let ipam = settings.ipam.map(serde_json::from_value).transpose();
        request.ipam =
            ipam.map_err(|e| fatal(format!("network {}: invalid IPAM settings: {e}", wanted.name)))?;
        request.options = settings.options.into();
        request.internal = settings.internal;
        request.enable_ipv6 = settings.ipv6.then_some(true);
        request.labels.insert(SWARM_SCOPE_LABEL, String::new());
    } else {
        request.config_from = Some(ConfigReference {
            network: wanted.config_from.clone(),
        });
    }
    match networks.create(request).await {
        Ok(_) => Ok(()),
        // Another task was faster.
        Err(e) if e.class == Class::Conflict => Ok(()),
        Err(e) => Err(fatal(format!("network {}: {e}", wanted.name))),
    }
}

/// Takes these networks away, as far as no container is on them any more.
pub async fn forget_own(runner: &TaskRunner, names: &str) {
    for name in names.split(',').filter(|name| !name.is_empty()) {
        // The names are a label's, which a container can also inherit from a deployer's image.
        let network = runner.networks.inspect(name, false, "local").await;
        let is_instance = network.is_ok_and(|network| {
            !network.config_from.network.is_empty() || network.labels.contains_key(SWARM_SCOPE_LABEL)
        });
        if !is_instance {
            continue;
        }
        let mut filters = Filters::new();
        filters.add("network", name);
        let on = ListContainers {
            all: true,
            filters,
            ..ListContainers::default()
        };
        if !runner
            .containers
            .list(on)
            .await
            .is_ok_and(|found| found.is_empty())
        {
            continue;
        }
        if let Err(error) = runner.networks.remove(name).await {
            tracing::debug!(network = name, %error, "could not remove an unused network");
        }
    }
}

/// The task's exchanges under way may end before it is told to.
pub async fn finish_exchanges(containers: &dyn Containers, task: &Task) {
    if task.networks.is_empty() {
        return;
    }
    let running = containers.inspect(&task.name(), false).await;
    if running.is_ok_and(|c| c.state.running) {
        tokio::time::sleep(EXCHANGE).await;
    }
}
