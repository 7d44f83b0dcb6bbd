//! The reason why the managers stopped a task.

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StopReason {
    NodeDown,
    NodeRemoved,
    NodeDrained,
    NodeCondition,
    NodeReturned,
    LeaseExpired,
    Constraints,
    Updated,
    ScaledDown,
    ServiceRemoved,
    Rebalanced,
    Moved,
    RunEnded,
    ServiceStopped,
    Promoted,
    DataBehind,
    /// Stored by a later build.
    #[serde(other)]
    Unknown,
}

impl StopReason {
    pub fn text(self) -> &'static str {
        match self {
            Self::NodeDown => "its node was down",
            Self::NodeRemoved => "its node was removed",
            Self::NodeDrained => "its node was drained",
            Self::NodeCondition => "its node had a full or hung disk, or a broken data path",
            Self::NodeReturned => "the node of the task that it was to replace returned",
            Self::LeaseExpired => "its lease expired",
            Self::Constraints => "its node no longer met the constraints",
            Self::Updated => "the service was updated",
            Self::ScaledDown => "the service was scaled down",
            Self::ServiceRemoved => "the service was removed",
            Self::Rebalanced => "the service was rebalanced",
            Self::Moved => "a move of the replica began or ended",
            Self::RunEnded => "the job's run was ended or superseded",
            Self::ServiceStopped => "the service was stopped",
            Self::Promoted => "its standby copy was promoted",
            Self::DataBehind => "its volumes were older than their standby copy",
            Self::Unknown => "unknown to this version",
        }
    }

    /// Whether a fault caused the stop, and not a user's request.
    pub fn is_fault(self) -> bool {
        matches!(self, Self::NodeDown | Self::NodeCondition | Self::LeaseExpired)
    }
}
