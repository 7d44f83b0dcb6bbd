//! Serves the list of problems, and sends its changes to webhooks.
//!
//! ```text
//! /shoal/problems ─▶ backend ─▶ collect: this node's report, the other nodes', the manager's replica
//! /shoal/webhooks ─▶ backend ─▶ node/cluster/membership: Raft, or a file on a single host
//! notifier: collects while there is a webhook ─▶ sender, one per webhook ─▶ post
//! ```
//! `node/core/problems` has all rules. The list is computed for each request and never stored. No log line and no error has any
//! part of a webhook's URL. Opened by `node/daemon`.

mod backend;
mod collect;
mod notifier;
mod post;
mod sender;

pub use notifier::notify;
pub use shoal_api_outbound::Proxies;

use shoal_raft_objects::Time;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

pub struct ProblemService {
    pub swarm: shoal_node_membership::Swarm,
    pub containers: shoal_node_engine::Containers,
    pub overlays: shoal_node_engine::OverlayNetworks,
    pub plugins: shoal_node_plugins::Manager,
    pub conditions: shoal_node_conditions::Conditions,
    pub ingress: shoal_node_ingress_keeper::Keeper,
    pub backups: shoal_node_backups_scheduler::Scheduler,
    pub monitor: Arc<dyn shoal_api_backend::Monitor>,
    pub proxies: Proxies,
    /// Holds what a manager has sent without a quorum. It is deleted when the node leaves.
    pub swarm_dir: PathBuf,
}

fn wall_time() -> Time {
    Time::ZERO.after(UNIX_EPOCH.elapsed().unwrap_or_default())
}
