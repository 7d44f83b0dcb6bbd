//! A session's orders for standby copies.
//!
//! They wait for one linearizable read: this replica may be behind that of the node's previous session, and an older order
//! could lift a fence. The rest of the session does not wait.

use crate::dispatch::sessions::Entry;
use crate::manager::Manager;
use shoal_api_wire::dispatcher::StandbyOrders;
use shoal_node_core_cluster::standby;
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, NodeId, StandbyOrder, codec};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct OrderFeed {
    /// The read, and the log index that it has returned.
    read: Option<(AbortOnDropHandle<()>, Arc<OnceLock<u64>>)>,
    sent: Option<Vec<StandbyOrder>>,
}

impl OrderFeed {
    /// Returns the orders if they have changed.
    pub fn next(
        &mut self,
        manager: &Arc<Manager>,
        entry: &Arc<Entry>,
        state: &State,
        node: &NodeId,
    ) -> Result<Option<StandbyOrders>, Status> {
        if state
            .cluster()
            .is_none_or(|cluster| cluster.required_levels.nodes < FeatureLevel::V7)
        {
            return Ok(None);
        }
        let (_, index) = self.read.get_or_insert_with(|| {
            let index = Arc::new(OnceLock::new());
            let read = read_index(manager.clone(), entry.clone(), index.clone());
            (AbortOnDropHandle::new(tokio::spawn(read)), index)
        });
        if index.get().is_none_or(|index| state.applied() < *index) {
            return Ok(None);
        }
        let orders = standby::orders(state, node);
        if self.sent.as_ref() == Some(&orders) {
            return Ok(None);
        }
        let encoded = codec::encode(&orders).map_err(|error| Status::internal(error.to_string()))?;
        self.sent = Some(orders);
        Ok(Some(StandbyOrders {
            orders: encoded.into(),
        }))
    }
}

async fn read_index(manager: Arc<Manager>, entry: Arc<Entry>, index: Arc<OnceLock<u64>>) {
    loop {
        if let Ok(state) = manager.ledger.current().await {
            index.get_or_init(|| state.applied());
            return entry.wake.notify_one();
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
