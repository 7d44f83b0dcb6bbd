//! The record of one node's copy of a local volume or a writable host path, and the survey that finds such copies.
//!
//! A record outlives tasks, services, stacks and its node. It needs [`FeatureLevel::V5`](crate::FeatureLevel::V5) on all managers.

use crate::{Meta, NodeId, Task, Time, VolumeId};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub use shoal_api_types::swarm::CopyState;

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Volume {
    pub id: VolumeId,
    pub meta: Meta,
    /// A volume's name, or an absolute path.
    pub name: String,
    pub node: NodeId,
    /// For the time after the node was removed, or its host has joined again.
    pub hostname: String,
    pub state: CopyState,
    /// Exceeds the epochs of the name's other copies at the time when this one becomes current.
    pub epoch: u64,
    pub last_user: Option<VolumeUser>,
    /// Only while it is `Found`: it had no files when it was last surveyed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub empty: bool,
    /// While it is `Found`, see [`FoundVolume::identity`]. Otherwise see [`Volume::mark_changed`].
    #[serde(skip_serializing_if = "String::is_empty")]
    pub identity: String,
    /// The services that have this data, or had it when they were removed. Sorted by name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<DataMember>,
    /// Only while it is `Current`: its node does not find it, and has not reported its removal.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub missing: bool,
    /// Only while it is `missing`: the node has the volume, but from before its newest backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reverted: bool,
}

/// A service's use of a volume or host path.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct DataMember {
    pub service: String,
    pub stack: String,
    pub slots: BTreeSet<u64>,
    /// In the container. Empty for a generated name, and for data that the service only follows.
    pub path: String,
    pub writes: bool,
    /// Its image's repository, by which it is recognised under another name.
    pub program: String,
    /// Its labels for backups and standby copies.
    pub policy: BTreeMap<String, String>,
    /// The member that is the same service under another name, and has the newer policy.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub successor: String,
    /// Only for a writer. Earlier builds record none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub layout: Option<DataLayout>,
}

/// Where a service sees the files of one copy. The guard compares a new spec with this once the service is removed.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct DataLayout {
    /// By path in the container: the subpath of each writable mount of the copy.
    pub subpaths: BTreeMap<String, String>,
    /// The paths of the other mounts that may hide a part of it.
    pub covered: BTreeSet<String>,
    /// The variables and flags that name a database's directory, with their values.
    pub settings: BTreeMap<String, String>,
}

/// A replica, by name: it is the same after its service was removed and created again.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeUser {
    pub service: String,
    pub slot: u64,
    pub stack: String,
    /// The service had `shoal.volumes.affinity=strict`.
    pub strict: bool,
    /// The log index and the wall time at which its task was created.
    pub index: u64,
    pub at: Time,
}

impl Volume {
    pub fn new(name: &str, node: &NodeId, state: CopyState) -> Self {
        Self {
            id: Self::id_of(name, node),
            name: name.to_owned(),
            node: node.clone(),
            state,
            ..Self::default()
        }
    }

    /// Changes a field that all releases know. Managers that drop `members` and `missing` would otherwise skip an update of these,
    /// and come to another `meta.touched`.
    pub fn mark_changed(&mut self) {
        self.identity = self
            .identity
            .parse::<u64>()
            .unwrap_or(0)
            .wrapping_add(1)
            .to_string();
    }

    /// The name comes first, so that a table lists the copies of a volume together.
    pub fn id_of(name: &str, node: &NodeId) -> VolumeId {
        format!("{name}@{node}").into()
    }
}

/// The beginning of the names that a replica's anonymous volumes get. A service's name has no dots.
pub fn generated_prefix(service: &str, slot: u64) -> String {
    format!("{service}.{slot}.")
}

/// A manager's request to a node for the volumes that it has.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct VolumeQuery {
    /// Volumes and absolute paths.
    pub names: Vec<String>,
    /// Services whose volumes with a [generated name](generated_prefix) are reported too.
    pub services: Vec<String>,
    /// The anonymous volumes of these services' newest containers get their generated names first.
    pub adopt: bool,
    /// Subpaths to examine, of volumes in `names`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub folders: Vec<FolderQuery>,
    /// Data that was removed or has a substitute is reported too. Earlier managers would take it for existing data.
    pub removals: bool,
    /// The node first takes whatever it has under `names` for the data, even a [substitute](FoundVolume::substitute).
    pub accept: bool,
    /// The task that a change would create. The node reports only the data that its image would leave behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub successor: Option<Box<Task>>,
    /// Protocols and addresses that a change would publish. The node reports only those that a program of its host has, as `PROTOCOL ADDRESS`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<(String, std::net::SocketAddr)>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct FolderQuery {
    pub volume: String,
    pub subpath: String,
    /// Project files whose merge is tried without a write. If empty, the node looks for files that tasks wrote.
    pub seed: String,
}

/// The response to a [`FolderQuery`]. A node before 0.5.0 sends none.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct FoundFolder {
    pub query: FolderQuery,
    /// The first few files that the merge would skip, or that tasks wrote.
    pub files: Vec<String>,
}

/// A volume or path that exists on the node. The incomplete copy of a move is left out.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct FoundVolume {
    pub name: String,
    /// It belongs to a plugin, mounts a network file system or a device, or is a path on a network file system.
    pub external: bool,
    /// It is the locked original of a move.
    pub outgoing: bool,
    /// It is an empty directory, or a path that is neither a directory nor a regular file.
    pub empty: bool,
    /// For a path: equal on two nodes of one host if both see the same files.
    pub identity: String,
    /// Running containers that can write to it and are no tasks.
    pub writers: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub folders: Vec<FoundFolder>,
    /// It does not exist, because the daemon has removed it, or a user has deleted the folder. See [`VolumeQuery::removals`].
    pub removed: bool,
    /// It is not the one that the node knew under this name. See [`VolumeQuery::removals`].
    pub substitute: bool,
    /// For a path: the same without symbolic links.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub real_path: String,
    /// The objection to a [`VolumeQuery::successor`].
    #[serde(skip_serializing_if = "String::is_empty")]
    pub refusal: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<shoal_api_types::transfer::BackupCount>,
}
