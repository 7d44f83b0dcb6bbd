//! The move of a replica with its volumes, which Docker does not have.

use serde::{Deserialize, Serialize};

/// Body of `POST /shoal/services/{id}/move`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MoveRequest {
    pub slot: u64,
    pub node: String,
    /// Leaves the data of writable bind mounts and anonymous volumes behind.
    pub force: bool,
}

/// Stored in Raft under these names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MovePhase {
    /// The volumes are created on the target, locked.
    #[default]
    Preparing,
    /// The target gets the image and creates the container.
    Fetching,
    /// The data is copied while the replica runs.
    Copying,
    Stopping,
    /// The source's volumes are locked, and the last changes are copied.
    Syncing,
    /// The copy is complete and durable, and is unlocked.
    Activating,
    /// The replica may write to the copy. The move is never undone from here on.
    Starting,
    /// The source's volumes are deleted.
    Cleaning,
    Done,
    /// The source's volumes are unlocked, and the replica starts there again.
    Resuming,
    /// The incomplete copy is deleted.
    Discarding,
    Failed,
}

impl MovePhase {
    pub fn is_over(self) -> bool {
        matches!(self, Self::Done | Self::Failed)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Preparing => "preparing",
            Self::Fetching => "fetching",
            Self::Copying => "copying",
            Self::Stopping => "stopping",
            Self::Syncing => "syncing",
            Self::Activating => "activating",
            Self::Starting => "starting",
            Self::Cleaning => "cleaning",
            Self::Done => "done",
            Self::Resuming => "resuming",
            Self::Discarding => "discarding",
            Self::Failed => "failed",
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MoveStatus {
    /// Empty if the replica was on the target already.
    #[serde(rename = "ID")]
    pub id: String,
    /// A service whose explanation lists the move; empty if no service uses the volumes.
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    /// `SERVICE.SLOT`, or a volume's name if no replica leads the move.
    pub replica: String,
    /// The other replicas and jobs that move with it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub companions: Vec<String>,
    /// Names of nodes.
    pub source: String,
    pub target: String,
    pub volumes: Vec<String>,
    pub phase: MovePhase,
    pub message: String,
    /// Includes data that changed and was sent again, so it can exceed the total.
    pub copied_bytes: u64,
    pub total_bytes: u64,
    /// Nanoseconds from the decision to stop the old task until the new one was healthy.
    pub downtime: i64,
    /// Why the move has failed, or why its current step is repeated.
    pub error: String,
}
