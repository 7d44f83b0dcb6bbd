//! A node's membership in a cluster: init, join, leave, recovery, its listener, its agent, and its manager while it is one.
//!
//! [`Swarm`] is the one handle. It implements the cluster's half of `api/backend`, and routes each call to this node's manager or
//! to the leader. This crate makes no scheduling decision, touches no container and knows no HTTP. `node/daemon` opens it.

mod address;
mod error;
mod forward;
mod listener;
mod relocation;
mod state_file;
mod swarm;

pub use address::external as external_addresses;
pub use error::SwarmError;
pub use shoal_node_manager::host;
pub use shoal_raft_objects::FeatureLevel;
pub use state_file::is_member;
pub use swarm::{
    ActiveUsers, Config, ManagerFailure, MemberStatus, NodeAddress, Replica, Swarm, new_webhook_id,
};
