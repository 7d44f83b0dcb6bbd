//! Compose projects as stacks: the decisions of `shoal stack`.
//!
//! [`Document`] is the output of `docker compose config`. [`translate()`] turns it into a [`Stack`], [`plan()`] compares that with
//! a [`Cluster`], [`fit`] predicts the scheduler, [`progress`] judges the rollout and [`undo`] selects what a rollback writes.
//! [`volumes`] asks the leader where the data is.
//!
//! This crate never interpolates or merges files, and reads no file, clock or socket. The CLI calls it.

mod cluster;
mod conflicts;
pub mod diff;
mod document;
pub mod fit;
pub mod images;
pub mod jobs;
mod loopback;
mod names;
mod placement;
mod plan;
pub mod progress;
pub mod project_files;
mod reader;
mod replicas;
pub mod revision;
mod stack;
mod subnets;
mod translate;
pub mod undo;
pub mod volumes;

pub use cluster::Cluster;
pub use document::{DOCUMENT_BYTES_MAX, Document};
pub use names::service_name;
pub use placement::remembered_node;
pub use plan::{Action, Plan, Step, plan};
pub use reader::{Finding, Findings, UNKNOWN_KEY};
pub use shoal_node_core_cluster::status;
pub use stack::{Build, Content, ContentKind, Network, STACK_LABEL, Service, Stack, Target, waves};
pub use translate::{FILE_BYTES_MAX, File, NOT_A_FILE, Sources, translate};
