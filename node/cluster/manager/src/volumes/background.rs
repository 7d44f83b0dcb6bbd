//! The leader's surveys that no request asks for: for tasks that wait, and for volumes that were removed on their node.

use crate::manager::Manager;
use shoal_api_backend::Result;
use shoal_node_core_cluster::PROPOSAL_WRITES_MAX;
use shoal_node_core_cluster::volumes::{records, survey};
use std::time::Duration;

const WAITING_INTERVAL: Duration = Duration::from_secs(3);
/// In these intervals.
const UNCONFIRMED_INTERVAL: u64 = 20;

/// Runs until it is dropped.
pub(crate) async fn run(manager: &Manager) {
    for round in 1..=u64::MAX {
        tokio::time::sleep(WAITING_INTERVAL).await;
        if let Err(error) = look(manager, round % UNCONFIRMED_INTERVAL == 0).await {
            tracing::debug!(error = error.message, "could not survey the nodes' volumes");
        }
    }
}

async fn look(manager: &Manager, at_all: bool) -> Result<()> {
    let state = manager.ledger.state();
    if !records::enabled(&state) {
        return Ok(());
    }
    if let Some(query) = survey::of_waiting(&state) {
        super::survey(manager, &query, None).await?;
    }
    if !at_all {
        return Ok(());
    }
    for (node, query) in survey::of_unconfirmed(&state) {
        super::survey(manager, &query, Some(&node)).await?;
    }
    for writes in survey::forget_unused(&manager.ledger.state()).chunks(PROPOSAL_WRITES_MAX) {
        manager.ledger.write(writes.to_vec()).await?;
    }
    Ok(())
}
