//! Runs backups when they are due, and serves `/shoal/backups`. It works on the leader or a single host.
//!
//! ```text
//! schedule ─▶ discover: labels to sources ─▶ node/cluster/membership: Raft, or a single host's files
//!     └─▶ backup, maintain ─┐
//! api ─▶ targets, restore ──┴▶ turns: one job per repository ─▶ dispatch ─▶ node/backups/jobs, on the volumes' node
//! ```
//! `node/core/backup` has the rules, and `core/cluster/keys` says which node may get a job. Only results are stored: a job ends
//! with its leader, and the next leader finds the source still due or requested. Opened by `node/daemon`.

mod api;
mod backup;
mod discover;
mod dispatch;
mod listing;
mod machine;
mod maintain;
mod manual;
mod node_checks;
mod progress;
mod protected;
mod recover;
mod repair;
mod restore;
mod reverts;
mod schedule;
mod series;
mod store;
mod suspend;
mod targets;
mod turns;

use shoal_api_types::Timestamp;
use shoal_node_backups_jobs::Jobs;
use shoal_node_membership::Swarm;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::sync::{Mutex, RwLock};

#[derive(Clone)]
pub struct Scheduler {
    swarm: Swarm,
    jobs: Jobs,
    started: Timestamp,
    turns: turns::Turns,
    restores: restore::Restores,
    /// Held while sources are added or removed, so that an outdated view undoes nothing.
    cataloging: Arc<Mutex<()>>,
    /// Read-locked by each `shoal backup run`, so that its records are not taken for those of a former leader.
    requests: Arc<RwLock<()>>,
    /// By node id, the protected data that this leader has told it of.
    announced: Arc<Mutex<BTreeMap<String, Vec<String>>>>,
    checks: Arc<Mutex<node_checks::Checks>>,
    copied: Arc<Mutex<Option<machine::Copied>>>,
}

impl Scheduler {
    pub fn new(swarm: Swarm, jobs: Jobs, data_root: &Path) -> Self {
        Self {
            swarm,
            jobs,
            started: now(),
            turns: turns::Turns::default(),
            restores: restore::Restores::default(),
            cataloging: Arc::default(),
            requests: Arc::default(),
            announced: Arc::default(),
            checks: Arc::default(),
            copied: Arc::new(Mutex::new(machine::Copied::detect(data_root))),
        }
    }
}

fn now() -> Timestamp {
    SystemTime::now().into()
}
