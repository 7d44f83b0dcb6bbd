//! The messages that managers send in sessions, built from the cluster's objects.

use shoal_api_wire::dispatcher::{Change, Manager, Managers, Peer, Peers, Welcome, change};
use shoal_node_core_cluster::{assignments, keys, mesh};
use shoal_raft_consensus::State;
use shoal_raft_objects::{NodeId, codec};
use std::time::Duration;
use tonic::Status;

/// The cluster without its secrets, and what the agent has to know for its session.
pub fn welcome(state: &State, node: &NodeId, grace: Duration) -> Welcome {
    let shown = keys::cluster_for(state, node);
    let spec = &shown.spec;
    Welcome {
        // Nothing in it can fail to be encoded.
        cluster: codec::encode(&shown).unwrap_or_default().into(),
        nodes: state.nodes().len() as u64,
        managers: state.managers().count() as u64,
        heartbeat_ms: u64::try_from(spec.heartbeat_period / 1_000_000).unwrap_or(1000),
        grace_ms: u64::try_from(grace.as_millis()).unwrap_or(u64::MAX),
        worker_forwarding: shoal_node_core_host::labels::worker_forwarding(&spec.annotations.labels),
    }
}

/// The change as it is sent, and its size in bytes.
pub fn assignment(change: assignments::Change) -> Result<(Change, usize), Status> {
    fn encoded<T: serde::Serialize>(value: &T) -> Result<bytes::Bytes, Status> {
        codec::encode(value)
            .map(Into::into)
            .map_err(|e| Status::internal(e.to_string()))
    }
    let change = match change {
        assignments::Change::NetworkEntry(entry) => change::Change::NetworkEntry(encoded(entry.as_ref())?),
        assignments::Change::RemoveNetworkEntry(key) => change::Change::RemoveNetworkEntry(key),
        assignments::Change::Task(task) => change::Change::Task(encoded(task.as_ref())?),
        assignments::Change::Secret(secret) => change::Change::Secret(encoded(secret.as_ref())?),
        assignments::Change::Config(config) => change::Change::Config(encoded(config.as_ref())?),
        assignments::Change::RemoveTask(id) => change::Change::RemoveTask(id.to_string()),
        assignments::Change::RemoveSecret(id) => change::Change::RemoveSecret(id.to_string()),
        assignments::Change::RemoveConfig(id) => change::Change::RemoveConfig(id.to_string()),
    };
    let size = match &change {
        change::Change::Task(bytes)
        | change::Change::Secret(bytes)
        | change::Change::Config(bytes)
        | change::Change::NetworkEntry(bytes) => bytes.len(),
        change::Change::RemoveTask(id)
        | change::Change::RemoveNetworkEntry(id)
        | change::Change::RemoveSecret(id)
        | change::Change::RemoveConfig(id) => id.len(),
    };
    Ok((Change { change: Some(change) }, size + 16))
}

pub(super) fn manager_list(state: &State) -> Managers {
    let managers = state.managers().filter_map(|node| {
        Some(Manager {
            addr: node.manager.as_ref()?.addr.clone(),
            node_id: node.id.to_string(),
            hostname: node.description.hostname.clone(),
        })
    });
    Managers {
        managers: managers.collect(),
    }
}

pub(super) fn image_peers(state: &State, node: &NodeId) -> Peers {
    let peers = mesh::image_peers(state, node).into_iter().filter_map(|peer| {
        Some(Peer {
            addr: peer.images_peer()?.to_owned(),
            node_id: peer.id.to_string(),
        })
    });
    Peers {
        peers: peers.collect(),
    }
}
