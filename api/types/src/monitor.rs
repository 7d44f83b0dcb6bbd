//! `/shoal/status`, `/shoal/history` and `/shoal/metrics/targets`.

use crate::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The warning of a node that has no session.
pub const NOT_CONNECTED: &str = "this node is not connected to a manager that has a leader";

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StatusResponse {
    pub nodes: Vec<NodeStatus>,
    /// Names of the nodes that did not respond.
    pub missing: Vec<String>,
}

/// A node's own view of its health.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeStatus {
    pub node: String,
    /// Empty outside a swarm.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    /// Shoal's version.
    pub version: String,
    pub manager: Option<RaftStatus>,
    /// Of the node's certificate. None outside a swarm.
    pub certificate_expiry: Option<Timestamp>,
    /// Of the file system with the data root.
    pub disk_free_bytes: u64,
    pub disk_total_bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub usage: Option<HostUsage>,
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RaftStatus {
    pub leader: bool,
    /// This manager leads a majority, or is in contact with a leader.
    pub has_quorum: bool,
    /// Log entries that the leader had applied at the last contact, and this manager has not.
    pub lag_entries: u64,
    /// The managers that vote.
    pub managers: usize,
    /// How many of them respond. Only the leader knows.
    pub reachable: Option<usize>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HistoryResponse {
    pub step_seconds: u64,
    /// The Unix time of each series' last point.
    pub end: u64,
    pub containers: Vec<ContainerHistory>,
    /// Names of the nodes that did not respond.
    pub missing: Vec<String>,
}

/// All series of a response have the same length and are oldest first. `None` is a time without a sample.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ContainerHistory {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub node: String,
    /// Empty unless the container is a task.
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service: String,
    /// 0 unless the service is replicated.
    pub slot: u64,
    /// The stack or the Compose project.
    pub stack: String,
    /// In bytes; 0 for no limit.
    pub memory_limit: u64,
    /// In cores; 0 for no limit.
    #[serde(rename = "CPULimit")]
    pub cpu_limit: f32,
    /// In cores.
    #[serde(rename = "CPU")]
    pub cpu: Vec<Option<f32>>,
    /// The working set, in bytes.
    pub memory: Vec<Option<u64>>,
    /// In bytes per second, over all interfaces.
    pub rx: Vec<Option<u64>>,
    pub tx: Vec<Option<u64>>,
}

/// One entry of Prometheus' HTTP service discovery.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetGroup {
    /// `host:port`
    pub targets: Vec<String>,
    pub labels: BTreeMap<String, String>,
}

/// The load of the whole host, including programs outside of containers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HostUsage {
    #[serde(rename = "CPUs")]
    pub cpus: usize,
    /// In cores.
    #[serde(rename = "CPU")]
    pub cpu: f32,
    pub memory_total_bytes: u64,
    /// Without the caches that the kernel can reclaim.
    pub memory_used_bytes: u64,
}
