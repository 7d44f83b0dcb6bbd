//! The requests to the source and the target of a volume that moves. Each may be repeated.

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
    /// Both: the volume moves with this container, its only user. Nothing is locked, and the target's must not have started.
    Attach(String),
    /// Source: describes the volume, or refuses to move it.
    Inspect,
    /// Source: unlocks the volume.
    Release,
    /// Source: deletes the volume if this move has locked it.
    Delete,
    /// Source: the same, but its files seed the standby copy with this id. Only for a node that `reads_manifests`.
    SeedStandby(String),
    /// Target: creates the volume, locked.
    Reserve(TransferReport),
    /// Target: unlocks the copy.
    Activate,
    /// Target: deletes the copy if it is still locked.
    Discard,
    /// Both: durably notes that the copies of all the move's volumes may be used from now on. Not for 0.4.0.
    Commit,
    /// Both: reports `is_committed` and `is_outgoing`, whatever the epoch. Not for 0.4.0.
    Recall,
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
    /// As a source, the node accepts [`Pass::MANIFEST`].
    pub reads_manifests: bool,
    /// As a target, the node can start from a standby copy of the volume.
    pub has_standby: bool,
    /// The node has had this move's [`TransferAction::Commit`].
    pub is_committed: bool,
    /// This move has locked the original, so it has no writes that the copy lacks.
    pub is_outgoing: bool,
    /// The volume's id, and those from before its earlier moves.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub folder: Option<MovedFolder>,
}

/// A host path on its source.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MovedFolder {
    pub is_file: bool,
    /// Without symbolic links.
    pub real_path: String,
    /// Equal on two nodes of one host if both see the same files.
    pub identity: String,
}

/// How often a volume was backed up. It is stored with the volume, so an earlier image of its disk has a lower count.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupCount {
    /// Tells the volume from a restored one. An image may predate its id.
    pub created_at: String,
    pub count: u64,
}

/// By volume.
pub type BackupCounts = BTreeMap<String, BackupCount>;

impl BackupCount {
    pub fn is_behind(&self, newest: &Self) -> bool {
        self.created_at == newest.created_at && self.count < newest.count
    }
}

/// Tells a volume from a later one of the same name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeIdentity {
    #[serde(rename = "ID")]
    pub id: String,
    /// A restore, a move or a promotion has published the volume, so it did not begin empty.
    pub filled: bool,
}

impl VolumeIdentity {
    /// Whether this volume's data may supersede the backups and standby copies of `previous`.
    pub fn continues(&self, previous: &VolumeIdentity) -> bool {
        self.id == previous.id || self.filled
    }
}

/// One copy of the changes since the pass `base`, or of everything if that is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Pass {
    pub id: String,
    pub base: String,
    /// The source locks the volume first.
    pub last: bool,
}

impl Pass {
    /// The `base` of a pass in the other direction, in which the target lists the blocks that it has already.
    pub const MANIFEST: &str = "manifest";
}

/// Passes are repeated while the volume is in use, until one is small or they stop shrinking.
#[derive(Debug, Default)]
pub struct LivePasses {
    count: usize,
    previous_bytes: Option<u64>,
}

impl LivePasses {
    const SMALL_BYTES: u64 = 8 << 20;
    const COUNT_MAX: usize = 6;

    pub fn repeats_after(&mut self, bytes: u64) -> bool {
        self.count += 1;
        let previous = self.previous_bytes.replace(bytes);
        let has_shrunk = previous.is_none_or(|previous| bytes <= previous / 4 * 3);
        bytes > Self::SMALL_BYTES && has_shrunk && self.count < Self::COUNT_MAX
    }
}
