//! The status of a service's replicas and of its rollout. `docs/reference/replica-status.md` describes each value.

use serde::{Deserialize, Serialize};
use std::fmt;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReplicaStatus {
    pub name: String,
    /// The newest task that is wanted, or else the last one.
    #[serde(rename = "TaskID")]
    pub task_id: String,
    /// Docker's state of that task.
    pub state: String,
    pub phase: ReplicaPhase,
    pub code: ReplicaCode,
    #[serde(serialize_with = "crate::os_error::serialize")]
    pub reason: String,
    /// Of the replica's last task that ended, if that failed.
    pub last_error: String,
    /// A command; empty if there is none.
    pub remedy: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicaPhase {
    Waiting,
    Starting,
    Running,
    Completed,
    Failed,
    /// From a daemon of another release.
    #[default]
    #[serde(other)]
    Unknown,
}

/// A code that is also a problem's has the same meaning there.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicaCode {
    Running,
    Completed,
    Stopped,
    Scheduling,
    Pending,
    DataMissing,
    Preparing,
    Queued,
    Starting,
    SlowStart,
    PortUnreachable,
    Restarting,
    CrashLoop,
    StartFailed,
    PluginFailed,
    Failed,
    Lost,
    Held,
    UpdateWaiting,
    /// From a daemon of another release.
    #[default]
    #[serde(other)]
    Unknown,
}

impl fmt::Display for ReplicaCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// How far the present spec has replaced the earlier ones. Only its own tasks count.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Rollout {
    pub state: RolloutState,
    /// The present spec is the result of a rollback.
    pub rolled_back: bool,
    /// For a job, the tasks that have to complete.
    pub wanted: u64,
    /// 0 for a job.
    pub running: u64,
    pub completed: u64,
    /// Replicas that get no further attempt.
    pub failed: u64,
    /// Of the replica that delays or fails the rollout.
    pub code: Option<ReplicaCode>,
    #[serde(serialize_with = "crate::os_error::serialize")]
    pub reason: String,
    /// A command; empty if there is none.
    pub remedy: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RolloutState {
    Updating,
    RollingBack,
    Progressing,
    Converged,
    Exited,
    Scheduled,
    Paused,
    RollbackPaused,
    Failed,
    /// From a daemon of a later release.
    #[default]
    #[serde(other)]
    Unknown,
}
