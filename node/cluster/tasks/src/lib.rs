//! Runs a cluster's tasks on this node's engine.
//!
//! [`TaskRunner`] is the agent's executor: it gets a task's image and networks, then creates, starts, watches and removes
//! its container, or installs its plugin. [`Attachments`] puts users' own containers on the cluster's networks.
//!
//! `core/host::task` decides what that container is. This crate stores nothing and knows neither Raft nor HTTP.
//! `node/daemon` builds it and hands it to the agent.

mod attachments;
mod credential_helpers;
mod description;
mod detours;
mod end;
mod executor;
mod handshake;
mod health;
mod hooks;
mod image;
mod image_reports;
mod inventory;
mod lingering;
mod listening;
mod logs;
mod network_owner;
mod networks;
mod node_fault;
mod plugin_tasks;
mod prepare;
mod probe;
mod project_files;
mod runner;
mod start;
mod status;
mod volumes;

pub use attachments::Attachments;
pub use credential_helpers::CredentialHelpers;
pub use description::LastDescription;
pub use inventory::Inventory;
pub use runner::TaskRunner;
