//! Runs a cluster's tasks on this node's engine.
//!
//! [`TaskRunner`] is the agent's executor: it gets a task's image and networks, then creates, starts, watches and removes
//! its container. [`Attachments`] puts users' own containers on the cluster's networks.
//!
//! `core/host::task` decides what that container is. This crate stores nothing and knows neither Raft nor HTTP.
//! `node/daemon` builds it and hands it to the agent.

mod attachments;
mod credential_helpers;
mod health;
mod image;
mod image_reports;
mod listening;
mod logs;
mod networks;
mod runner;
mod volume_drivers;

pub use attachments::Attachments;
pub use credential_helpers::CredentialHelpers;
pub use runner::TaskRunner;
pub use volume_drivers::VolumeDrivers;
