//! Reconnects members whose addresses have changed. The plan needs a leader, which they may be unable to elect or to find.

use super::ports;
use super::retry::retry;
use crate::host::{Host, all};
use anyhow::{Result, ensure};
use shoal_api_types::swarm::Node;
use shoal_api_types::system::Info;
use shoal_node_core_provision::up::{Survey, addresses, firewall, is_down};
use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::time::Duration;

const REJOIN_TIMEOUT: Duration = Duration::from_secs(90);

/// `nodes` is the list of `control`, if it has a leader. Returns whether anything was attempted.
pub(super) async fn reconnect(
    hosts: &[Host],
    control: &Host,
    survey: &Survey,
    nodes: Option<&[Node]>,
) -> Result<bool> {
    let moved = addresses::moved_managers(survey);
    // The only manager keeps its quorum at any address, but loses its workers.
    let is_alone =
        |nodes: &[Node]| nodes.len() > 1 && nodes.iter().filter(|node| !is_down(node)).count() <= 1;
    if nodes.is_some_and(|nodes| moved.is_empty() || !is_alone(nodes)) {
        return Ok(false);
    }
    if !open_firewalls(hosts, survey).await? && moved.is_empty() {
        return Ok(false);
    }
    control.report("waiting for a leader");
    let on_host = async |index: usize, host: &Host| match moved.is_empty() || survey.servers[index].is_new() {
        true => Ok(()),
        false => announce(host, &moved).await,
    };
    let attempt = async || {
        all(hosts, &on_host).await?;
        control.get::<Vec<Node>>("/nodes").await
    };
    if let Err(error) = retry(REJOIN_TIMEOUT, attempt).await {
        eprintln!("WARNING: could not reconnect all nodes: {error:#}");
    }
    Ok(true)
}

/// Fails until the node uses its own new address, and that of another manager.
async fn announce(host: &Host, moved: &BTreeMap<String, SocketAddrV4>) -> Result<()> {
    host.post("/shoal/swarm/managers", moved).await?;
    let swarm = host.get::<Info>("/info").await?.swarm;
    let has_own = moved
        .get(&swarm.node_id)
        .is_none_or(|own| swarm.node_addr == own.ip().to_string());
    // With only its own, it could not report that address to the leader.
    let others = || moved.iter().filter(|(id, _)| **id != swarm.node_id);
    let knows_another = others().any(|(id, new)| {
        let mut known = swarm.remote_managers.iter();
        known.any(|known| known.node_id == *id && known.addr == new.to_string())
    });
    let is_current = has_own && (knows_another || others().next().is_none());
    ensure!(
        is_current,
        "it still uses the old ones; check that the provider's firewall admits the new ones"
    );
    Ok(())
}

/// Returns whether any firewall was closed to a member.
async fn open_firewalls(hosts: &[Host], survey: &Survey) -> Result<bool> {
    let opened = all(hosts, async |index, host| {
        let server = &survey.servers[index];
        let moved = firewall::shut_out(survey, server);
        if !moved.is_empty() {
            host.report("admitting the other nodes while this command runs");
            ports::admit_members(host, survey, server, &moved).await?;
        }
        Ok(!moved.is_empty())
    })
    .await?;
    Ok(opened.contains(&true))
}
