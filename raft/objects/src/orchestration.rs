//! The state of a service's schedule, runs and rebalance. All of it needs `FeatureLevel::V3` on the managers.

use crate::id::{NodeId, TaskId};
use crate::meta::Time;
use serde::{Deserialize, Serialize};
use shoal_api_types::swarm::{RebalanceStatus, RunState};

/// A job's position in its schedule, by the wall clock.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ScheduleCursor {
    /// The labels that `next` was computed from.
    pub expression: String,
    pub timezone: String,
    /// Every scheduled time up to this one has run or was skipped.
    pub handled: Time,
    pub next: Option<Time>,
    pub last_skipped: Option<Time>,
    pub skip_reason: String,
}

/// One iteration of a job.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Run {
    pub iteration: u64,
    pub state: RunState,
    pub scheduled_for: Option<Time>,
    pub started_at: Time,
    /// The start by the swarm's clock, for the timeout.
    pub started_clock: Time,
    pub ended_at: Option<Time>,
    pub exit_code: Option<i32>,
    pub error: String,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Rebalance {
    pub status: RebalanceStatus,
    /// Started by the leader, and not by a user.
    pub automatic: bool,
    /// The spec that it began with.
    pub spec_version: u64,
    /// Its last change, by the swarm's clock.
    pub changed: Time,
    pub handover: Option<Handover>,
}

/// A replica that is changing its node. Stored before the new task is created.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Handover {
    pub slot: u64,
    pub old: TaskId,
    pub new: TaskId,
    pub node: NodeId,
}
