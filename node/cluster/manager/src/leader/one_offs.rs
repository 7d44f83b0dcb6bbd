//! Removes the services of `shoal stack run` whose clients are gone.

use crate::manager::Manager;
use shoal_node_core_cluster::one_off;
use shoal_raft_consensus::State;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn run(manager: &Manager) {
    let ledger = &manager.ledger;
    let since = ledger.now().clock;
    let expired =
        |state: &State| one_off::expire(state, &manager.stack_locks.lock(), since, ledger.now().clock);
    loop {
        tokio::time::sleep(INTERVAL).await;
        if expired(&ledger.state()).is_empty() {
            continue;
        }
        if let Err(error) = ledger.change(|state| Ok((expired(state), ()))).await {
            tracing::warn!(%error, "could not remove the service of a one-off command");
        }
    }
}
