//! Ends `volume restore` only once the managers know that the standby copy has the replaced data.

use crate::health;
use crate::node::Node;
use async_trait::async_trait;
use shoal_api_backend::{Error, Result};
use shoal_node_core_cluster::standby::rules;
use shoal_node_volumes::RestoreReports;
use shoal_raft_objects::{Duty, StandbyOrder};
use std::sync::Weak;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Long enough for an election.
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub struct Restores(pub Weak<Node>);

#[async_trait]
impl RestoreReports for Restores {
    async fn report(&self, volume: &str) -> Result<()> {
        let Some(node) = self.0.upgrade() else {
            return Ok(());
        };
        let deadline = Instant::now() + TIMEOUT;
        while let Some(order) = find_unaware_order(&node, volume).await? {
            if Instant::now() >= deadline {
                // Without automatic failover, a restore needs no quorum.
                return order.settings.max_loss.map_or(Ok(()), |_| {
                    Err(Error::unavailable(format!(
                        "volume {volume} was restored, but no manager has confirmed that, so an automatic failover could \
                         undo it until this node reaches one: check `shoal service standby {}`",
                        order.name
                    )))
                });
            }
            node.restored.notify_waiters();
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}

/// The order for `volume`, if it still has the versions from before a restore.
async fn find_unaware_order(node: &Node, volume: &str) -> Result<Option<StandbyOrder>> {
    let is_own =
        |order: &&StandbyOrder| order.duty == Duty::Send && order.volumes.iter().any(|own| own == volume);
    let order = node.orders.lock().stored.iter().find(is_own).cloned();
    let Some(order) = order else {
        return Ok(None);
    };
    let found = health::describe(node, order.volumes.clone()).await?;
    Ok(rules::is_restored(&order.versions, &found).then_some(order))
}
