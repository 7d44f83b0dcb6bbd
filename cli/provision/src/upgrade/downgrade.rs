//! Checks that an earlier build knows the features that the cluster has used.

use super::cluster::Cluster;
use super::member::Member;
use crate::install::Unpacked;
use anyhow::{Context, Error, Result};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use shoal_node_core_network::overlay::mtu::needs_route_mtu;
use shoal_node_core_provision::upgrade::downgrade;

/// Reads the levels from a backup in memory, which every release can provide.
pub async fn ensure_compatible(cluster: &Cluster<'_>, tried: &[(&Member<'_>, Unpacked)]) -> Result<()> {
    // A build of unknown level is either refused by its version, or has the release of a manager.
    let lower = tried.iter().filter(|(member, package)| {
        (1..member.facts.feature_level.unwrap_or(u32::MAX)).contains(&package.feature_level)
    });
    let Some((member, package)) = lower.min_by_key(|(_, package)| package.feature_level) else {
        return Ok(());
    };
    let failed = "could not read which features the cluster has used";
    let key: shoal_raft_backup::Key = rand::random();
    let bytes = cluster.backup(&STANDARD.encode(key)).await.context(failed)?;
    let state = shoal_raft_backup::decode(&bytes[..], &key)
        .await
        .context(failed)?;
    let stored = state.cluster().context(failed)?;
    let required = stored.required_levels.managers.max(stored.required_levels.nodes);
    let uses: Vec<_> = stored
        .first_uses
        .iter()
        .map(|(level, name)| (level.0, name.as_str()))
        .collect();
    downgrade::check_features(&member.package.version, package.feature_level, required.0, &uses)
        .map_err(Error::msg)?;
    let narrow: Vec<_> = state
        .networks()
        .iter()
        .filter(|network| !network.is_deleted() && needs_route_mtu(&network.spec))
        .map(|network| network.spec.annotations.name.as_str())
        .collect();
    downgrade::check_networks(&member.package.version, &narrow).map_err(Error::msg)
}
