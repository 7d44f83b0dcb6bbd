//! Standby copies of replicas' volumes.

use crate::error::Result;
use async_trait::async_trait;
use shoal_api_types::swarm::{PromoteRequest, PromoteResponse, StandbyStatus};

#[async_trait]
pub trait Standbys: Send + Sync {
    async fn list_standbys(&self) -> Result<Vec<StandbyStatus>>;
    /// The promotion is stored when this returns, and continues without its client.
    async fn promote(&self, service: &str, request: PromoteRequest) -> Result<PromoteResponse>;
    /// Accepts recreated source volumes, whose contents then replace the copy. Without a slot, for all replicas.
    async fn reset_standby(&self, service: &str, slot: Option<u64>) -> Result<()>;
}
