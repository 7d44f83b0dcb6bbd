//! `GET /shoal/data`: each data set with its versions.

use crate::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DataList {
    /// Sorted by stack and name.
    pub sets: Vec<DataStatus>,
    /// Names the nodes and targets that did not respond, and what the list therefore lacks.
    pub warnings: Vec<String>,
}

/// Volumes and host folders that stay on one node, and are captured at one instant.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DataStatus {
    /// `SERVICE.SLOT` or a container's name; a volume's if nothing else is known of it.
    pub name: String,
    /// The stack or the Compose project.
    pub stack: String,
    /// It belongs to services, not to plain containers.
    pub is_service: bool,
    /// The services or containers that have it, or had it.
    pub members: Vec<String>,
    pub node: String,
    /// Volumes by name, and host folders by path.
    pub contents: Vec<String>,
    pub protection: DataProtection,
    /// The targets to which it is backed up.
    pub targets: Vec<String>,
    /// Explain the protection, and why no version is live.
    pub notes: Vec<String>,
    /// The live one, and then the newest first.
    pub versions: Vec<ListedVersion>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DataProtection {
    /// Its backups or its standby copy are current, and omit nothing.
    Protected,
    Partial,
    /// The first backup or copy is not complete yet.
    Pending,
    /// Its backups or its standby copy fail, are overdue or are paused.
    Stale,
    Disposable,
    /// No service or container has it any more.
    Unused,
    #[default]
    #[serde(other)]
    Unprotected,
}

impl DataProtection {
    pub fn name(self) -> &'static str {
        match self {
            Self::Protected => "protected",
            Self::Partial => "partial",
            Self::Pending => "pending",
            Self::Stale => "stale",
            Self::Disposable => "disposable",
            Self::Unused => "unused",
            Self::Unprotected => "unprotected",
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ListedVersion {
    /// Selects it in a restore.
    #[serde(rename = "ID")]
    pub id: String,
    pub kind: ListedKind,
    /// When it was captured or set aside. Absent for the live one.
    pub time: Option<Timestamp>,
    /// A node, or a snapshot's target.
    pub location: String,
    pub bytes: Option<u64>,
    /// Volumes, host folders and `(dump)`. Empty for a snapshot whose target was not read.
    pub contents: Vec<String>,
    /// The run that a snapshot shares with the others of its stack.
    pub run: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ListedKind {
    #[default]
    Live,
    Standby,
    Snapshot,
    /// Replaced by a restore, promotion, reset or conversion.
    Kept,
}

impl ListedKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Live => "live",
            Self::Standby => "standby",
            Self::Snapshot => "snapshot",
            Self::Kept => "kept",
        }
    }
}
