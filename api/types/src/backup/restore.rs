//! Restores, and the versions that they keep. A name of data that begins with `/` is a host folder.

use super::{StoredSnapshot, Subject};
use crate::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The id of the version that a standby has.
pub const STANDBY_VERSION: &str = "standby";
/// The version of a directory that has no files, in which a database starts anew for a dump.
pub const EMPTY_VERSION: &str = "empty";
/// Has the kept versions of host folders. It is beside a folder, or inside one that is a mount point.
pub const KEPT_DIRECTORY: &str = ".shoal-kept";
/// Begins the error of a restore whose node cannot read or write the data's disk.
pub const DISK_FAILED: &str = "the data's disk has failed";
const KEPT_PREFIX: &str = "kept-";

/// Body of `POST /shoal/data/restore`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestoreData {
    /// A stack, service, replica, container, volume or host folder.
    pub name: String,
    /// One file or directory: as a container sees it, on the host, as `VOLUME/PATH`, or relative to the only volume.
    pub path: String,
    /// Chooses the newest snapshots up to this time.
    pub at: Option<Timestamp>,
    /// A snapshot, a run, [`STANDBY_VERSION`], [`EMPTY_VERSION`] or [`KeptCopy::version`]. Empty for the newest.
    pub version: String,
    /// Restores beside the live data: for this stack, as this volume, or into this host folder.
    #[serde(rename = "As")]
    pub as_name: String,
    pub node: String,
    /// Deletes the live data before the download, once the whole snapshot was verified.
    pub discard_live: bool,
    /// Gives up an unfinished restore instead. What it has stopped stays stopped.
    pub cancel: bool,
    /// Reports what would be restored and stopped, and changes nothing.
    pub dry_run: bool,
}

/// Body of `POST /shoal/data/remove`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RemoveKept {
    pub name: String,
    pub version: String,
}

/// A volume, a host folder or a part of one, as it was when something replaced it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KeptCopy {
    /// The volume or folder that it was.
    pub name: String,
    /// The part of it; empty for all.
    pub path: String,
    /// When it was set aside, in Unix seconds. Copies with the same time are one version.
    pub until: i64,
    /// Such as `restore`. Empty for a promotion or a reset.
    pub reason: String,
    pub expires: Option<Timestamp>,
    /// A locked volume, or a path on the node.
    pub location: String,
    /// The stack or Compose project in a volume's labels.
    pub stack: String,
    /// Empty on a single host.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node: String,
}

impl KeptCopy {
    /// The reason of a copy that was in a restore's way, and had not been live.
    pub const OUTDATED: &str = "outdated";

    pub fn version(&self) -> String {
        format!("{KEPT_PREFIX}{}", self.until)
    }

    /// The inverse of [`Self::version`].
    pub fn parse_version(version: &str) -> Option<i64> {
        version.strip_prefix(KEPT_PREFIX)?.parse().ok()
    }
}

/// A node's part in a restore. Each can be repeated. `id` is also the time of the version that the restore keeps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all_fields = "PascalCase")]
pub enum VersionJob {
    /// Makes new copies beside the live data.
    Fill {
        id: i64,
        fill: Fill,
    },
    /// Refuses unless all snapshots that are to discard the live data fit in its place.
    CheckRoom {
        id: i64,
        /// The node must have space for new tasks afterwards.
        starts_tasks: bool,
    },
    /// Fills them once the services have stopped, for a fill that has reported `deferred`.
    FillStopped {
        id: i64,
        fill: Fill,
    },
    /// Makes all new copies live, and keeps what they replace.
    Switch {
        id: i64,
    },
    /// Deletes the new copies.
    Abort {
        id: i64,
    },
    /// Gives up the unfinished restores of this data.
    Cancel {
        names: Vec<String>,
    },
    /// Keeps data that now lives on another node.
    Keep {
        id: i64,
        names: Vec<String>,
    },
    ListKept,
    RemoveKept {
        until: i64,
        names: Vec<String>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    Snapshot(String),
    /// By its time.
    Kept(i64),
    /// By the id of its record.
    Standby(String),
    /// A directory without files.
    Empty,
}

/// What becomes of files that are in a restore's way.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replace {
    #[default]
    Refuse,
    Keep,
    /// They are kept for some days, or until the disk is full.
    Expire,
    Discard,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Fill {
    pub origin: Origin,
    /// The version's size with its holes; 0 if unknown.
    pub bytes: u64,
    /// From each name in the version to the name on the node.
    pub names: BTreeMap<String, String>,
    /// Restores only this relative path.
    pub path: String,
    pub replace: Replace,
    /// The folders whose present files belong to the restored services. Any other must be absent or empty.
    pub own_folders: Vec<String>,
    /// The names whose present files on the node are not the live data. They are kept as a version of their own.
    pub outdated: Vec<String>,
    /// The stack or project in the managers' records. A leader of 0.4.0 sends none.
    pub stack: Option<String>,
    /// The volumes are labelled for `stack`, and the version stays as it is.
    pub is_beside: bool,
    /// The node stops the plain containers that use the data, and starts them again.
    pub stops: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VersionReport {
    pub deferred: bool,
    /// An abort has come too late, or a cancellation has found a restore.
    pub changed: bool,
    pub kept: Vec<KeptCopy>,
    /// The containers that have not started again.
    pub warnings: Vec<String>,
}

/// What a restore has left to do once its copies are filled. Raft stores it with the services that it holds.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestorePlan {
    pub id: i64,
    /// As the user gave it.
    pub name: String,
    /// Repeats the request.
    pub command: String,
    pub steps: Vec<RestoreStep>,
}

/// The restore of one data set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RestoreStep {
    pub name: String,
    /// Of the source `name`. Empty unless the version is a snapshot.
    pub target: String,
    /// The source's last snapshot, if the step restores all of its data.
    pub latest: Option<StoredSnapshot>,
    pub subject: Subject,
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub fill: Fill,
    pub deferred: bool,
}

/// Keeps a service stopped until a restore has ended.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestoreHold {
    pub plan: RestorePlan,
    /// A user has stopped the service too.
    pub stays_stopped: bool,
    /// Why the last attempt to finish has failed.
    pub failure: String,
}
