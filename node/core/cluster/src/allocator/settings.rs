//! The settings of overlay networks that follow the cluster: the MTU between its nodes, and its encryption.

use super::renumber;
use crate::draft::Draft;
use shoal_api_types::labels::ENCRYPT;
use shoal_node_core_network::overlay::mtu;
use shoal_raft_objects::network::ENCRYPTED;
use shoal_raft_objects::{ClusterSpec, FeatureLevel, Network, NetworkSpec, Write};
use shoal_raft_store::State;

/// The value of `encrypted` on a network that is encrypted only because the whole cluster is.
const BY_CLUSTER: &str = "cluster";

pub fn encrypts_all(cluster: &ClusterSpec) -> bool {
    cluster
        .annotations
        .labels
        .get(ENCRYPT)
        .is_some_and(|value| value == "true")
}

fn is_cluster_encrypted(state: &State) -> bool {
    state.cluster().is_some_and(|cluster| encrypts_all(&cluster.spec))
}

/// Refuses encryption while a node lacks a key, since that node would lose its networks.
pub fn check_keys(state: &State) -> Result<(), String> {
    match state
        .nodes()
        .iter()
        .find(|node| node.description.data_path_key.is_empty())
    {
        Some(node) => Err(format!(
            "node {} cannot encrypt: load the kernel module wireguard or tun there, and restart its daemon",
            node.display_name()
        )),
        None => Ok(()),
    }
}

/// Applies a user's choice for one network.
pub fn set_encryption(state: &State, spec: &mut NetworkSpec, on: bool) -> Result<(), String> {
    if on {
        check_keys(state)?;
        spec.driver_options.insert(ENCRYPTED.into(), "true".into());
    } else if is_cluster_encrypted(state) {
        return Err("the whole cluster is encrypted: run `shoal swarm update --encrypt=false` first".into());
    } else {
        spec.driver_options.remove(ENCRYPTED);
    }
    adjust(state, spec, path_mtu(state));
    Ok(())
}

/// Converts the spec of a new overlay network to its stored form.
pub(super) fn initialize(state: &State, spec: &mut NetworkSpec) {
    // Options that were copied from another network are the user's own choice.
    if let Some(value) = spec
        .driver_options
        .get_mut(ENCRYPTED)
        .filter(|value| *value == BY_CLUSTER)
    {
        *value = "true".into();
    }
    mtu::subtract_headers(spec);
    adjust(state, spec, path_mtu(state));
}

/// Updates the existing networks, and removes the retired subnets that have become empty.
pub(crate) fn update_networks(draft: &mut Draft<'_>, nodes_changed: bool) {
    let state = draft.committed();
    // On an older node, running containers would keep their MTU and stop learning names.
    let all_follow = || {
        let mut serving = state.nodes().iter().filter(|node| node.is_in_service());
        serving.all(|node| node.description.feature_level() >= FeatureLevel::V8)
    };
    let path = (nodes_changed && all_follow()).then(|| path_mtu(state)).flatten();
    for network in state
        .networks()
        .iter()
        .filter(|n| n.spec.is_overlay() && !n.is_deleted())
    {
        let is_vacated =
            renumber::retired(network).is_some() && renumber::remaining(state, network).next().is_none();
        if !nodes_changed && !is_vacated {
            continue;
        }
        let mut changed = Network::clone(network);
        changed.subnets.retain(|subnet| !(subnet.retired && is_vacated));
        adjust(state, &mut changed.spec, path);
        if changed != **network {
            draft.append(vec![Write::Update {
                object: changed.into(),
                touched: network.meta.touched,
            }]);
        }
    }
}

fn adjust(state: &State, spec: &mut NetworkSpec, path: Option<u32>) {
    if !is_cluster_encrypted(state) {
        spec.driver_options
            .retain(|key, value| key != ENCRYPTED || value != BY_CLUSTER);
    } else if !spec.encrypted() {
        spec.driver_options.insert(ENCRYPTED.into(), BY_CLUSTER.into());
    }
    if let Some(path) = path {
        mtu::fit_path(spec, path);
    }
}

/// A node that is down counts with its last report, so that a reboot changes nothing.
fn path_mtu(state: &State) -> Option<u32> {
    state
        .nodes()
        .iter()
        .filter_map(|node| node.description.underlay.as_ref()?.mtu)
        .min()
}
