//! The work that one node does on one repository. A job is self-contained: the node stores no target and no key.

use super::{FailureKind, S3Credentials, Secret};
use crate::Timestamp;
use crate::transfer::VolumeIdentity;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The repository with the cluster's state. Every target has it.
pub const CLUSTER_REPOSITORY: &str = "cluster";
/// Begins the tag with the number of files that a snapshot should have.
pub const FILES_TAG: &str = "files=";
/// restic's tag for the remains of a damaged snapshot.
pub const REPAIRED_TAG: &str = "repaired";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Repository {
    /// The target in restic's notation: `/DIR` or `s3:https://HOST/BUCKET/PREFIX`.
    pub location: String,
    /// The path below `location`.
    pub name: String,
    pub password: Secret,
    pub credentials: S3Credentials,
    /// The target is paused: nothing is written, not even a lock.
    pub read_only: bool,
    /// A backup may create the repository. False once it is known to have existed.
    pub may_init: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Job {
    pub repository: Repository,
    pub operation: Operation,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
pub enum Operation {
    /// Reports restic's version, and ignores the repository.
    Version,
    Backup(BackupJob),
    /// Backups from one point, each into its own repository.
    BackupAll(Vec<(Repository, BackupJob)>),
    Snapshots,
    /// `prune` also deletes the data that no snapshot needs.
    Forget {
        ids: Vec<String>,
        prune: bool,
    },
    /// `subset` is the part of the data to read, as `5%` or `3/20`; empty checks only the structure.
    Check {
        subset: String,
    },
    /// Drops lost and corrupt data from the index, so that the next backup uploads it again.
    RepairData,
    /// Replaces each snapshot that still lacks data with an incomplete one that has the rest.
    RepairSnapshots,
    /// Reports the identities of those volumes and host paths that exist, and ignores the repository.
    Identify {
        names: Vec<String>,
    },
    /// Tells the node `node_id` which volumes and host paths of its plain containers have backups. Ignores the repository.
    Protected {
        node_id: String,
        names: Vec<String>,
    },
    /// Replaces the snapshot's volumes once all are on disk. `force` allows volumes that have files.
    Restore {
        snapshot: String,
        force: bool,
        /// From the name in the snapshot to the name on this node. Empty for all volumes, under their own names.
        volumes: BTreeMap<String, String>,
        /// The source's stack or project in the managers' records. A leader of 0.4.0 sends none.
        #[serde(default)]
        stack: Option<String>,
    },
    Versions(super::VersionJob),
    /// Responds with a file, or with a directory as a tar archive, instead of a report.
    Read {
        origin: super::Origin,
        name: String,
        path: String,
    },
    /// Responds with the dump instead of a report.
    ReadDump {
        snapshot: String,
    },
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupJob {
    /// Names the source in its snapshots, on whichever node it runs.
    pub host: String,
    /// Without commas.
    pub tags: Vec<String>,
    /// Volumes and host paths, each with its identity at the last backup. With a dump alone, only the identities are checked.
    pub volumes: BTreeMap<String, Option<VolumeIdentity>>,
    /// Paths in the snapshot that are left out.
    pub exclude: Vec<String>,
    pub dump: Option<DumpCommand>,
    /// The dump is saved with the files, and not alone.
    pub adds_dump: bool,
    /// The files are not due, so nothing is saved if the dump fails.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_dump: bool,
    /// The host paths from which the dump may come, and whose files are not saved.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dumped_paths: Vec<String>,
    /// The host paths are accepted with the disks that they have now.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reset: bool,
    pub max_freeze_ms: u64,
    /// Those that the volumes must have reached.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub counts: crate::transfer::BackupCounts,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DumpCommand {
    pub container: String,
    /// For the container's `sh -c`. It may contain a password.
    pub command: Secret,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct JobReport {
    pub restic_version: String,
    pub versions: super::VersionReport,
    /// Oldest first. After a backup or a restore, its one snapshot.
    pub snapshots: Vec<StoredSnapshot>,
    pub frozen_ms: u64,
    /// The results of `BackupAll`, in its order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Result<JobReport, JobError>>,
    /// Why a backup of `BackupAll` has a point of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own_point: Option<String>,
    /// Of the volumes that were backed up or restored.
    pub identities: BTreeMap<String, VolumeIdentity>,
    /// Of each part of a backup of files.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sizes: BTreeMap<String, super::SavedSize>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unsaved: Vec<super::UnsavedPath>,
    /// Why the snapshot has only the files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dump_failure: Option<JobError>,
    /// Of the volumes that were backed up.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub counts: crate::transfer::BackupCounts,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StoredSnapshot {
    pub id: String,
    pub time: Timestamp,
    pub host: String,
    pub tags: Vec<String>,
    /// It has every file of its source. No other snapshot counts as a backup.
    pub complete: bool,
    pub volumes: Vec<String>,
    pub dump: bool,
    pub bytes: u64,
    /// The growth of the repository.
    pub added_bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct JobError {
    pub kind: FailureKind,
    pub message: String,
}

impl JobError {
    pub fn new(kind: FailureKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
        }
    }

    /// Puts what was attempted before the message.
    pub fn context(self, attempt: impl fmt::Display) -> Self {
        Self::new(self.kind, format!("{attempt}: {}", self.message))
    }
}

impl fmt::Display for JobError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for JobError {}
