//! The leader's requests to the source and the target of a volume that moves. Each may be repeated.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One volume of one move.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Transfer {
    #[serde(rename = "Move")]
    pub move_id: String,
    pub volume: String,
    /// Rises with each phase. A node refuses a lower one than it has seen, which is a former leader's.
    pub epoch: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferAction {
    /// Ends a pass that still runs. Reports the last complete one, or the disk error that ended it.
    #[default]
    Status,
    /// Source: refuses if this container has files in an anonymous volume.
    CheckContainer(String),
    /// Source: describes the volume, or refuses to move it.
    Inspect,
    /// Source: unlocks the volume.
    Release,
    /// Source: deletes the volume if this move has locked it.
    Delete,
    /// Target: creates the volume, locked.
    Reserve(TransferReport),
    /// Target: unlocks the copy.
    Activate,
    /// Target: deletes the copy if it is still locked.
    Discard,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TransferReport {
    pub labels: BTreeMap<String, String>,
    pub options: BTreeMap<String, String>,
    /// Without holes.
    pub bytes: u64,
    /// The id of the last complete pass; empty for none.
    pub pass: String,
}

/// One copy of the changes since the pass `base`, or of everything if that is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pass {
    pub id: String,
    pub base: String,
    /// The source locks the volume first.
    pub last: bool,
}
