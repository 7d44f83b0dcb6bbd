//! Hands over the leadership if the other managers cannot call this one, as `core/cluster::leader_calls` decides.

use crate::clock::uptime;
use crate::manager::Manager;
use shoal_node_core_cluster::leader_calls::check_interval;
use std::time::Duration;

const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub(super) async fn run(manager: &Manager) {
    let consensus = manager.ledger.consensus();
    let me = consensus.me();
    manager.calls.lock().begin_term();
    loop {
        let interval = check_interval(manager.heartbeats.timing(), consensus.disk_allowance());
        tokio::time::sleep(interval).await;
        let mut voters = consensus.members();
        voters.retain(|member| member.votes);
        let responding = voters
            .iter()
            .filter(|member| member.peer.id != me.id && member.reachable == Some(true))
            .map(|member| member.peer.node.clone())
            .collect();
        if !manager.calls.lock().check(responding, voters.len(), uptime()) {
            continue;
        }
        tracing::warn!(
            addr = me.addr,
            "the other managers cannot connect to this leader; transferring leadership"
        );
        if let Err(error) = consensus.transfer_leader(None, HAND_OVER_TIMEOUT).await {
            tracing::debug!(%error, "could not confirm the transfer of leadership");
        }
    }
}
