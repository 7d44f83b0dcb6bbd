//! The cluster's records of local volumes, which Docker does not have. A name that begins with `/` is a host path.

use super::ServiceSpec;
use crate::Timestamp;
use serde::{Deserialize, Serialize};

/// The state of one node's copy of a volume. Stored in Raft under these names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CopyState {
    /// The node was chosen, and no task has written to the volume yet.
    Reserved,
    /// It exists, and no task is known to have used it.
    #[default]
    Found,
    Current,
    /// The data was continued in another copy.
    Outdated,
    /// A user has given it up.
    Released,
    /// It no longer exists. The record stays while ended tasks or the node's report still name the volume.
    Removed,
    /// A plugin or a network file system has the files, so other nodes may reach them too.
    External,
}

impl CopyState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Reserved => "reserved",
            Self::Found => "found",
            Self::Current => "current",
            Self::Outdated => "outdated",
            Self::Released => "released",
            Self::Removed => "removed",
            Self::External => "external",
        }
    }
}

/// An item of `GET /shoal/volume-records`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeRecord {
    pub name: String,
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// The node's name; empty if it was removed.
    pub node: String,
    pub state: CopyState,
    pub epoch: u64,
    /// `SERVICE.SLOT`; empty if no task has used the copy.
    pub last_user: String,
    /// When that task was created.
    pub last_used_at: Option<Timestamp>,
    /// The last user's stack.
    pub stack: String,
    /// The copy is the current one, but its node does not find it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub missing: bool,
}

/// Body of `POST /shoal/volume-records/plan`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumePlanRequest {
    /// The specs that are about to be written, and the unchanged ones of the same stack.
    pub services: Vec<ServiceSpec>,
    /// The names of services that are removed first.
    pub pruned: Vec<String>,
    /// Volumes that must exist already.
    pub external: Vec<String>,
    /// The node, by name or id, that must have the data of all groups. It also chooses among copies of unknown age.
    pub data_node: String,
    /// The node for new data, if it is suitable. An unknown one is ignored.
    pub preferred_node: String,
    /// Stores the chosen nodes, unless something is refused.
    pub reserve: bool,
    /// Refuses changed project files that a volume would not take. The cluster must have their archives.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub check_files: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumePlan {
    /// One for each copy that the services will use, sorted by name.
    pub volumes: Vec<PlannedVolume>,
    pub refusals: Vec<VolumeFinding>,
    pub notes: Vec<VolumeFinding>,
    /// For new ports in host mode that programs of the nodes have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub port_refusals: Vec<VolumeFinding>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PlannedVolume {
    pub name: String,
    /// The node's name; empty if the scheduler will choose it.
    pub node: String,
    /// It does not exist yet.
    pub new: bool,
    pub services: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeFinding {
    /// The service's full name.
    pub service: String,
    pub message: String,
}
