//! Backup jobs: restic's work on this node's volumes and dumps, and on the repository from which a cluster is recovered.
//!
//! A job is self-contained, keeps no state but a restore's journal and the list of protected data, and is cancelled when its future is dropped. This crate never decides when a job
//! runs. Called by `node/backups/scheduler`, directly or through `api/http` on the volume's node.

mod cluster;
mod contents;
mod counts;
mod disks;
mod dump;
mod error;
mod jobs;
mod manifest;
mod protected;
mod remote;
mod restore;
mod upload;
mod volumes;

pub use cluster::{ClusterBackup, SavedState};
pub use error::api_error;
pub use jobs::Jobs;
