//! Sources: what is backed up, and how its last attempts ended. Raft and a target's catalog store [`Source`] as it is.

use super::{HeldPolicy, PauseReason};
use crate::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SourceKind {
    /// A replica, or a group of services.
    #[default]
    Service,
    /// Plain containers that share volumes.
    Container,
    /// The cluster's state and the catalog of sources.
    Cluster,
}

/// The data that one snapshot holds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Source {
    /// `SERVICE.SLOT`, `SERVICE.HOST` for a global service, a container's name or `cluster`, with `@NODE` if that is taken.
    /// Also the host of its snapshots.
    pub name: String,
    pub target: String,
    /// The path below the target's URL.
    pub repository: String,
    pub subject: Subject,
    /// False once the label or its owner is gone. The backups can still be restored.
    pub active: bool,
    /// When it last became active.
    pub since: Timestamp,
    /// It comes from a catalog or a restored cluster, and was neither restored nor backed up here.
    pub awaits_restore: bool,
    pub last: Option<GoodBackup>,
    /// The ids of the volumes in the last good backup, by name.
    pub identities: BTreeMap<String, String>,
    /// Set if the last backup failed.
    pub failure: Option<Failure>,
    /// Set if old snapshots could not be removed.
    pub retention_failure: Option<Failure>,
    /// Set if the last check of the repository failed.
    pub check_failure: Option<Failure>,
    pub pruned_at: Option<Timestamp>,
    pub checked_at: Option<Timestamp>,
    /// Oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub held: Vec<HeldPolicy>,
    /// The last backup before each sharp loss of data, oldest first. These and earlier snapshots do not expire.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub shrunk: Vec<GoodBackup>,
    /// `shoal backup run` has not finished with it, so a new leader backs it up.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub requested: bool,
    /// The number of the last backup that was begun. A snapshot with a higher one shows that this record was reverted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serial: Option<u64>,
}

/// Begins the repository of a source that awaits approval, which is never created. An earlier release would drop a field for
/// this, and so approve the source.
pub const UNAPPROVED: &str = "unapproved/";
const OF_NODES: &str = "nodes/";

impl Source {
    /// The host paths that it should save, and that its last backup could not copy.
    pub fn unsaved(&self) -> impl Iterator<Item = &UnsavedPath> {
        let all = self.last.iter().flat_map(|last| &last.unsaved);
        all.filter(|one| self.subject.folders.contains(&one.path))
    }

    /// Whether its last backup has only the files, although it should have a dump too.
    pub fn lacks_dump(&self) -> bool {
        let lacks = |last: &GoodBackup| !last.sizes.is_empty() && !last.sizes.contains_key(DUMP_ITEM);
        self.subject.adds_dump && self.last.as_ref().is_some_and(lacks)
    }

    /// Describes the data that it leaves out, apart from what is excluded.
    pub fn omissions(&self) -> Vec<String> {
        let unsaved = self.unsaved().map(|one| format!("host path {}", one.path));
        self.subject.skipped.iter().cloned().chain(unsaved).collect()
    }

    /// The counts that its volumes must have reached. Forgetting a volume's identity accepts older data.
    pub fn required_counts(&self) -> crate::transfer::BackupCounts {
        let mut counts = self
            .last
            .as_ref()
            .map(|last| last.counts.clone())
            .unwrap_or_default();
        counts.retain(|name, _| self.identities.contains_key(name));
        counts
    }

    /// Whether it is a restricted worker's container that no admin has approved yet.
    pub fn awaits_approval(&self) -> bool {
        self.repository.starts_with(UNAPPROVED)
    }

    /// The part of the repository's name that follows from its service or container.
    pub fn base_repository(&self) -> &str {
        let of_node = || Some(self.repository.strip_prefix(OF_NODES)?.split_once('/')?.1);
        self.repository
            .strip_prefix(UNAPPROVED)
            .or_else(of_node)
            .unwrap_or(&self.repository)
    }

    /// A repository that no other node's names or labels can select.
    pub fn own_repository(&self) -> String {
        format!("{OF_NODES}{}/{}", self.subject.node_id, self.base_repository())
    }

    /// Whether its repository's password also opens the backups of another node, among `all`.
    pub fn is_shared<'a>(&self, mut all: impl Iterator<Item = &'a Source>) -> bool {
        self.repository != self.own_repository()
            && all.any(|other| {
                (&other.target, &other.repository) == (&self.target, &self.repository)
                    && other.subject.node_id != self.subject.node_id
            })
    }
}

/// The part of a source that follows from its services or containers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Subject {
    pub kind: SourceKind,
    /// The service or container whose labels apply.
    pub owner: String,
    /// 0 for anything but a replica.
    pub slot: u64,
    /// The owner, and the services or containers that share its volumes.
    pub members: Vec<String>,
    /// The stack or the Compose project.
    pub stack: String,
    /// Empty on a single host.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node: String,
    pub volumes: Vec<String>,
    /// The host folders and files that are saved with the volumes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub folders: Vec<String>,
    /// The series keeps the scope with which 0.4.0 began it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub omits_folders: bool,
    /// The output of a command is saved instead of the volumes.
    pub dump: bool,
    /// The output of a command is saved with the files.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub adds_dump: bool,
    /// Volumes and host paths that the user has excluded or declared disposable.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub excluded: Vec<String>,
    /// Writable mounts that are not backed up, such as `bind mount /srv/files`.
    pub skipped: Vec<String>,
    /// The user has accepted that.
    pub allows_partial: bool,
    pub schedule: String,
    pub timezone: String,
    pub keep: String,
}

impl Subject {
    /// Whether it is one node's data of a global service.
    pub fn is_global(&self) -> bool {
        self.kind == SourceKind::Service && self.slot == 0
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct GoodBackup {
    pub snapshot: String,
    /// When it began, by the scheduler's clock.
    pub time: Timestamp,
    pub bytes: u64,
    /// 0 if it is unknown.
    pub files: u64,
    pub added_bytes: u64,
    pub duration_ms: u64,
    pub frozen_ms: u64,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub counts: crate::transfer::BackupCounts,
    /// By volume name, host path or [`DUMP_ITEM`]. Empty if they are unknown.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sizes: BTreeMap<String, SavedSize>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unsaved: Vec<UnsavedPath>,
    /// If it lacks its dump, the size of the last one that was saved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_dump: Option<SavedSize>,
}

/// Stands for the dump among the names of volumes.
pub const DUMP_ITEM: &str = "(dump)";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SavedSize {
    pub bytes: u64,
    pub files: u64,
}

/// A host path that a backup could not copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UnsavedPath {
    pub path: String,
    /// May name files, so it is only for admins.
    pub message: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Failure {
    pub kind: FailureKind,
    /// May quote a dump command's output, so it is only for admins.
    pub message: String,
    /// The first and the last of `count` failures in a row.
    pub since: Timestamp,
    pub time: Timestamp,
    pub count: u32,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureKind {
    /// A label is invalid, or there is nothing to back up.
    Config,
    /// The node is down or does not accept the job.
    Node,
    /// The node has no restic, or an old one.
    Restic,
    /// The target refuses the credentials or the key.
    Credentials,
    /// The target is unreachable, too slow or not mounted.
    Target,
    TargetFull,
    Locked,
    /// The repository is damaged or gone.
    Damaged,
    Dump,
    /// No consistent point could be taken.
    Point,
    /// A volume is missing or was recreated.
    Discontinued,
    /// A restore would replace files.
    NotEmpty,
    #[default]
    #[serde(other)]
    Other,
}

/// A source, with what follows from its target and the time.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SourceStatus {
    pub source: Source,
    pub paused: Option<PauseReason>,
    /// The next attempt. It is in the past while that waits or runs.
    pub next: Option<Timestamp>,
    /// A scheduled backup is long past its time.
    pub overdue: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct SnapshotSummary {
    #[serde(rename = "ID")]
    pub id: String,
    pub source: String,
    pub target: String,
    pub time: Timestamp,
    pub bytes: u64,
    pub volumes: Vec<String>,
    pub dump: bool,
}
