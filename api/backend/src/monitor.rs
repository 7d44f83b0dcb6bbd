//! This node's health, and its containers' recent resource usage.

use crate::error::Result;
use async_trait::async_trait;
use shoal_api_types::monitor::{HistoryResponse, NodeStatus, TargetGroup};

/// A list selects the containers that match any of its values; an empty one selects all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadHistory {
    /// Names or ids.
    pub services: Vec<String>,
    /// Names, ids or short ids.
    pub containers: Vec<String>,
    pub stacks: Vec<String>,
    /// Averages the hour down to at most this many points.
    pub points: Option<u64>,
    /// The Unix time of the last point, so that the series of several nodes line up. The default is the latest sample.
    pub end: Option<u64>,
}

/// No call needs a leader.
#[async_trait]
pub trait Monitor: Send + Sync + 'static {
    async fn status(&self) -> Result<NodeStatus>;
    async fn history(&self, options: ReadHistory) -> Result<HistoryResponse>;
    /// The time of the latest sample that every node with a correct clock has taken.
    fn history_end(&self) -> u64;
    /// Where Prometheus finds each node of the cluster.
    async fn targets(&self) -> Result<Vec<TargetGroup>>;
}
