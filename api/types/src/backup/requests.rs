//! Requests that run jobs. A name is that of a source, a member or a stack, optionally after `TARGET/`.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RunBackups {
    /// Empty for all.
    pub names: Vec<String>,
    /// Accepts volumes that were recreated, and a repository that is gone. Needs names.
    pub reset: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestoreBackup {
    pub name: String,
    /// Instead of a name: every source that awaits its restore. No file is replaced.
    pub all: bool,
    /// An id or its beginning. Empty for the last good backup.
    pub snapshot: String,
    pub node: String,
    /// Replaces volumes that have files.
    pub force: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CheckBackups {
    /// Empty for all.
    pub names: Vec<String>,
    /// Reads all data instead of a sample.
    pub read_all: bool,
}
