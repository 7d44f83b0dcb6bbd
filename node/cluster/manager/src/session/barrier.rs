//! Holds a session's standby orders and ingress entries until one linearizable read has returned.
//!
//! This replica may be behind that of the node's previous session, and an older state could lift a fence or bring back a
//! drained backend. The rest of the session does not wait.

use crate::dispatch::sessions::Entry;
use crate::manager::Manager;
use shoal_raft_consensus::State;
use shoal_raft_objects::FeatureLevel;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;

const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Barrier {
    /// The read, and the log index that it has returned.
    read: Option<(AbortOnDropHandle<()>, Arc<OnceLock<u64>>)>,
}

impl Barrier {
    pub fn has_begun(&self) -> bool {
        self.read.is_some()
    }

    /// Always false in a cluster that uses neither feature.
    pub fn is_passed(&mut self, manager: &Arc<Manager>, entry: &Arc<Entry>, state: &State) -> bool {
        if state
            .cluster()
            .is_none_or(|cluster| cluster.required_levels.nodes < FeatureLevel::V7)
        {
            return false;
        }
        let (_, index) = self.read.get_or_insert_with(|| {
            let index = Arc::new(OnceLock::new());
            let read = read_index(manager.clone(), entry.clone(), index.clone());
            (AbortOnDropHandle::new(shoal_node_spawn::spawn(read)), index)
        });
        index.get().is_some_and(|index| state.applied() >= *index)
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
