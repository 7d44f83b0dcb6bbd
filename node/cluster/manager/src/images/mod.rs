//! Resolves the image names of services. `core/cluster::images` decides; this module queries the nodes and stores the result.
//!
//! A request that deploys a name tries for a moment (`deploy`). What it cannot resolve is stored as pending, and the leader
//! continues in the background (`background`). It also maintains spare copies of what services need (`spares`).

mod adopt;
pub(crate) mod background;
pub(crate) mod deploy;
pub(crate) mod lookup;
pub(crate) mod needed;
pub(crate) mod project_files;
pub(crate) mod queries;
mod slow_registries;
pub(crate) mod spares;
mod trust;

use crate::dispatch::Sessions;
use crate::ledger::Ledger;
use parking_lot::Mutex;
use shoal_raft_objects::NodeId;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::oneshot;

pub(crate) struct Resolver {
    ledger: Ledger,
    sessions: Arc<Sessions>,
    slow_registries: slow_registries::SlowRegistries,
    next_query: AtomicU64,
    /// Queries on this manager's sessions that wait for their response.
    queries: Mutex<HashMap<(NodeId, u64), oneshot::Sender<bytes::Bytes>>>,
}

impl Resolver {
    pub fn new(ledger: Ledger, sessions: Arc<Sessions>) -> Self {
        Self {
            ledger,
            sessions,
            slow_registries: Default::default(),
            next_query: Default::default(),
            queries: Default::default(),
        }
    }
}
