//! The cluster's records of local volumes.

use crate::error::Result;
use async_trait::async_trait;
use shoal_api_types::swarm::{VolumePlan, VolumePlanRequest, VolumeRecord};

/// Each call fails with `NotImplemented` while a manager runs a release without records.
#[async_trait]
pub trait VolumeRecords: Send + Sync {
    /// With a name, the nodes are queried for it first.
    async fn volume_records(&self, name: Option<&str>) -> Result<Vec<VolumeRecord>>;
    async fn plan_volumes(&self, request: VolumePlanRequest) -> Result<VolumePlan>;
    /// Makes the node's copy the current one. Refused while a task runs with another copy.
    async fn use_volume(&self, name: &str, node: &str) -> Result<()>;
    /// Gives up the node's copy, or without a node all copies. No files are deleted.
    async fn release_volume(&self, name: &str, node: Option<&str>) -> Result<()>;
}
