//! A directory of a container or a volume, for the file browser.

use crate::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Directory {
    /// Sorted by name.
    pub entries: Vec<FileEntry>,
    /// The directory has more entries than one response holds.
    pub truncated: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FileEntry {
    pub name: String,
    #[serde(rename = "Type")]
    pub kind: FileKind,
    pub size: u64,
    /// The permission bits.
    pub mode: u32,
    #[serde(rename = "UID")]
    pub uid: u32,
    #[serde(rename = "GID")]
    pub gid: u32,
    pub modified_at: Timestamp,
    pub link_target: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FileKind {
    File,
    Directory,
    Symlink,
    #[default]
    Other,
}
