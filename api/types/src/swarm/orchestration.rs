//! Start order, scheduled jobs and rebalancing, which Docker does not have.

use crate::time::Timestamp;
use serde::{Deserialize, Serialize};

/// One entry of `shoal.depends-on`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DependencyStatus {
    /// The full name.
    pub service: String,
    /// `started`, `healthy` or `completed`.
    pub condition: String,
    pub state: DependencyState,
    /// Empty if the condition is met.
    pub reason: String,
    /// The failed task that the reason refers to, if any.
    #[serde(rename = "TaskID")]
    pub task_id: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DependencyState {
    #[default]
    Met,
    Waiting,
    /// It will not be met until a user acts.
    Failed,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ScheduleStatus {
    pub expression: String,
    pub timezone: String,
    pub next_run: Option<Timestamp>,
    /// The latest scheduled time that did not run, and why.
    pub last_skipped: Option<Timestamp>,
    pub skip_reason: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct JobRun {
    /// The `JobIteration` of its tasks.
    pub iteration: u64,
    pub state: RunState,
    /// `None` if a user started it.
    pub scheduled_for: Option<Timestamp>,
    pub started_at: Timestamp,
    pub ended_at: Option<Timestamp>,
    pub exit_code: Option<i32>,
    pub error: String,
    /// The tasks whose logs are still kept, oldest first.
    #[serde(rename = "TaskIDs")]
    pub task_ids: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunState {
    #[default]
    Running,
    Completed,
    Failed,
    TimedOut,
    Replaced,
}

impl RunState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::TimedOut => "timed out",
            Self::Replaced => "replaced",
        }
    }
}

/// `POST /shoal/services/{id}/rebalance`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RebalanceRequest {
    pub dry_run: bool,
    /// Moves of other services that the plan takes as done, for a dry run of several services.
    pub after: Vec<RebalanceMove>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RebalancePlan {
    pub moves: Vec<RebalanceMove>,
    /// More moves follow than are listed.
    pub truncated: bool,
    /// Why no replica may move; empty if they may.
    pub obstacle: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RebalanceMove {
    pub slot: u64,
    pub from: String,
    pub to: String,
    #[serde(rename = "FromID")]
    pub from_id: String,
    #[serde(rename = "ToID")]
    pub to_id: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RebalanceStatus {
    pub state: RebalanceState,
    /// Replicas moved so far.
    pub moved: u64,
    pub message: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RebalanceState {
    #[default]
    Running,
    Completed,
    Stopped,
}

/// `POST /shoal/services/{id}/stop`, `start` and `restart`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceCommand {
    Stop,
    Start,
    Restart,
}

impl ServiceCommand {
    pub fn name(self) -> &'static str {
        match self {
            Self::Stop => "stop",
            Self::Start => "start",
            Self::Restart => "restart",
        }
    }
}
