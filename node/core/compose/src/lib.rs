//! Compose projects as stacks: the decisions of `shoal stack`.
//!
//! [`Document`] is the output of `docker compose config`. [`translate()`] turns it into a [`Stack`], [`plan()`] compares that with
//! a [`Cluster`], [`fit`] predicts the scheduler, [`progress`] judges the rollout. [`history`] chooses the revision to return to,
//! [`restore`] the services that return, and [`undo`] keeps what protects their data. [`differences`] records what each changed.
//! [`volumes`] asks the leader where the data is. [`selection`] limits a deploy to named services, [`one_off`] derives the
//! service of `stack run`, and [`removal`] decides what is removed, and when.
//!
//! This crate never interpolates or merges files, and reads no file, clock or socket. The CLI and the leader call it.

mod cluster;
mod conflicts;
pub mod diff;
pub mod differences;
mod document;
pub mod earlier_data;
pub mod first_run;
pub mod fit;
mod handover;
pub mod history;
pub mod images;
pub mod inputs;
pub mod jobs;
mod loopback;
mod name_clashes;
mod names;
pub mod namesake;
pub mod one_off;
mod order;
mod own_names;
mod placement;
mod plan;
pub mod progress;
pub mod project_files;
mod reader;
pub mod removal;
mod replicas;
pub mod restore;
pub mod revision;
mod routes;
pub mod selection;
mod stack;
mod subnets;
mod succession;
mod traefik_ports;
mod translate;
pub mod undo;
pub mod unset;
mod version;
pub mod volumes;

pub use cluster::Cluster;
pub use document::{DOCUMENT_BYTES_MAX, Document};
pub use handover::Handover;
pub use names::{listed, service_name};
pub use placement::remembered_node;
pub use plan::{Action, Plan, Step, plan, plan_before_handover};
pub use reader::{Finding, Findings, UNKNOWN_KEY, merged};
pub use shoal_node_core_cluster::status;
pub use shoal_node_core_host::task::routed_port::STILL_SERVES;
pub use stack::{
    Build, BuildSecret, Content, ContentKind, Network, STACK_LABEL, Service, Stack, Target, waves,
};
pub use translate::{FILE_BYTES_MAX, File, NOT_A_FILE, Sources, translate};
pub use version::Live;
pub use volumes::confirmed;
