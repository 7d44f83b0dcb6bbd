//! `GET /services/{id}/explain`, which Docker does not have.

use super::ResolvedImage;
use super::orchestration::{DependencyStatus, JobRun, RebalanceStatus, ScheduleStatus};
use super::replica_status::{ReplicaStatus, Rollout};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceExplanation {
    pub name: String,
    /// Replicas that have a running task.
    pub running: u64,
    /// The message of the last update; empty if there was none.
    pub update: String,
    /// Why `shoal.depends-on` holds the service back; empty if it does not.
    pub held: String,
    pub dependencies: Vec<DependencyStatus>,
    pub schedule: Option<ScheduleStatus>,
    /// A job's recent runs, oldest first.
    pub runs: Vec<JobRun>,
    /// The current or last rebalance.
    pub rebalance: Option<RebalanceStatus>,
    /// The image as the spec names it, and what that was resolved to.
    pub image: String,
    pub resolved_image: Vec<ResolvedImage>,
    /// Absent up to release 0.4.0, as is `replicas`.
    pub rollout: Option<Rollout>,
    pub replicas: Vec<ReplicaStatus>,
    /// Replicas whose newest task neither runs nor is complete.
    pub waiting: Vec<ReplicaStatus>,
    /// Replicas that have failed and get no further attempt.
    pub failed: Vec<ReplicaStatus>,
    /// Replicas that move with their volumes, or did within the last hour.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<super::MoveStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub standbys: Vec<super::StandbyStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub backups: Vec<crate::backup::SourceStatus>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<crate::ingress::RouteStatus>,
    /// Every node, by name.
    pub nodes: Vec<NodeVerdict>,
    /// Sentences about volumes that hold replicas, and about earlier versions of secrets and configs.
    pub notes: Vec<String>,
}

/// Whether a node could take the replicas that wait for a node or, if none does, one more.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeVerdict {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    /// Tasks of the service that it has.
    pub tasks: u64,
    #[serde(rename = "UnreservedNanoCPUs")]
    pub unreserved_nano_cpus: i64,
    pub unreserved_memory_bytes: i64,
    /// Why it could not; empty if it could.
    pub reasons: Vec<String>,
}
