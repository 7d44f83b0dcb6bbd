//! `shoal swarm upgrade`.
//!
//! A repeated command continues from three records, because each of them can be out of reach: the cluster has the claim with
//! the original heartbeat period, a host has a mark until it is healthy, and the client has the hosts' addresses.

mod backup;
mod cluster;
mod command;
mod downgrade;
mod folder;
mod member;
mod options;
mod rollout;
mod survey;

pub use command::run;
pub use options::Options;
