//! Standby copies of replicas' volumes and their promotion, which Docker does not have. Durations are in nanoseconds.

use super::MoveStatus;
use crate::Timestamp;
use serde::{Deserialize, Serialize};

/// A copy is stale after this many intervals plus the slack, which covers an election or a daemon's restart.
const STALE_INTERVALS: i64 = 3;
const STALE_SLACK: i64 = 60_000_000_000;

/// The standby copy of one replica or group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StandbyStatus {
    #[serde(rename = "ID")]
    pub id: String,
    /// The service that has the label.
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service: String,
    pub stack: String,
    pub slot: u64,
    /// `SERVICE.SLOT`.
    pub replica: String,
    /// The other members of its group.
    pub companions: Vec<String>,
    pub volumes: Vec<String>,
    /// Writable mounts that the copy leaves out, such as bind mounts.
    pub uncovered: Vec<String>,
    /// Names of nodes. `standby` is empty while no node can hold the copy.
    pub owner: String,
    pub standby: String,
    /// Rises whenever the owner changes.
    pub epoch: u64,
    pub state: StandbyState,
    /// Explains the state, such as the reason why a promotion waits.
    pub message: String,
    pub interval: i64,
    /// Whether failover is automatic.
    pub automatic: bool,
    /// 0 unless failover is automatic.
    pub max_loss: i64,
    /// Absent until the first copy is complete.
    pub point: Option<StandbyPoint>,
    pub problem: Option<StandbyProblem>,
    pub last_promotion: Option<PastPromotion>,
    /// Replaced volumes and copies, which may have writes that the live data lacks.
    pub kept: Vec<KeptVolume>,
}

impl StandbyStatus {
    pub fn is_stale(&self) -> bool {
        let age = self.point.as_ref().map(|point| point.age);
        let limit = self
            .interval
            .saturating_mul(STALE_INTERVALS)
            .saturating_add(STALE_SLACK);
        let exceeds_max_loss = self.automatic && age > Some(self.max_loss);
        self.state == StandbyState::Ready && (age > Some(limit) || exceeds_max_loss)
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StandbyState {
    /// The replica has no data yet, or no node can hold the copy.
    #[default]
    Pending,
    /// The first copy is incomplete.
    Copying,
    Ready,
    /// A promotion waits until the owner can no longer write.
    Fencing,
    /// The new owner publishes the copy as volumes.
    Activating,
}

impl StandbyState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Copying => "copying",
            Self::Ready => "ready",
            Self::Fencing => "fencing",
            Self::Activating => "activating",
        }
    }
}

/// The last point that the standby has stored completely.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StandbyPoint {
    pub taken_at: Timestamp,
    pub age: i64,
    /// The size of the changes that led to this point.
    pub sent_bytes: u64,
    /// The size of the volumes.
    pub total_bytes: u64,
    /// How long the containers were frozen for it.
    pub freeze_time: i64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StandbyProblem {
    pub kind: StandbyProblemKind,
    /// The cause and the remedy.
    pub message: String,
}

/// Stored in Raft under these names.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StandbyProblemKind {
    /// No node can hold the copy.
    NoNode,
    /// The service has no volume that can be copied.
    NoVolumes,
    Unreachable,
    StandbyFull,
    /// The owner has no room to capture a point.
    SourceFull,
    SourceMissing,
    SourceRecreated,
    /// The owner's volumes are older than the copy, as after a boot from an earlier image of its disk.
    SourceBehind,
    /// The owner's disk returns errors, or hangs.
    SourceFailed,
    /// The owner's tasks run without its daemon.
    DaemonStopped,
    FreezeTimeout,
    /// A container runs under an older shim, or without a lease.
    RestartNeeded,
    /// The standby could not fetch an image or the project files.
    ImageMissing,
    /// The owner is down, and the copy is not promoted automatically.
    PromotionRefused,
    #[default]
    #[serde(other)]
    Failed,
}

impl StandbyProblemKind {
    pub fn name(self) -> &'static str {
        match self {
            Self::NoNode => "no-node",
            Self::NoVolumes => "no-volumes",
            Self::Unreachable => "unreachable",
            Self::StandbyFull => "standby-full",
            Self::SourceFull => "source-full",
            Self::SourceMissing => "source-missing",
            Self::SourceRecreated => "source-recreated",
            Self::SourceBehind => "source-behind",
            Self::SourceFailed => "source-failed",
            Self::DaemonStopped => "daemon-stopped",
            Self::FreezeTimeout => "freeze-timeout",
            Self::RestartNeeded => "restart-needed",
            Self::ImageMissing => "image-missing",
            Self::PromotionRefused => "promotion-refused",
            Self::Failed => "failed",
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PastPromotion {
    pub at: Timestamp,
    /// The name of the previous owner.
    pub from: String,
    pub automatic: bool,
    /// The time of the promoted point. Later writes were lost.
    pub point_at: Timestamp,
}

/// A locked volume that stays until a user removes it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KeptVolume {
    pub node: String,
    pub name: String,
}

/// Body of `POST /shoal/services/{id}/promote`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PromoteRequest {
    /// May be omitted if the service has only one standby copy.
    pub slot: Option<u64>,
    /// Returns a preview and changes nothing.
    pub dry_run: bool,
    /// The epoch of the preview. Any other is refused, so that a repeated request does not switch back.
    pub epoch: Option<u64>,
    /// Refuses the request if writes would be lost, as when the owner has failed since the preview.
    pub lossless: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PromoteResponse {
    /// The status before the promotion.
    pub standby: StandbyStatus,
    /// The owner is healthy, so the replica is moved with all its writes.
    pub lossless: bool,
    /// The move of a lossless promotion; absent in a preview.
    #[serde(rename = "Move")]
    pub replica_move: Option<MoveStatus>,
    pub warnings: Vec<String>,
}
