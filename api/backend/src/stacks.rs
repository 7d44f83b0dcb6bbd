//! The revisions of stacks, which the leader applies.

use crate::error::Result;
use async_trait::async_trait;
use shoal_api_types::swarm::{StackChange, StackChangeResponse, StackHistory, StackProgress};

#[async_trait]
pub trait Stacks: Send + Sync {
    /// Fails with `NotImplemented` while a manager runs a release that stores no revisions.
    async fn stack_history(&self, stack: &str) -> Result<StackHistory>;
    /// Stores a deploy, or without `change.deploy` a rollback. It is applied whether or not the client stays.
    async fn change_stack(&self, stack: &str, change: StackChange) -> Result<StackChangeResponse>;
    /// `cursor` is empty, or that of the last response.
    async fn stack_progress(&self, stack: &str, token: &str, cursor: &str) -> Result<StackProgress>;
    /// Also ends a change that is being applied.
    async fn remove_stack_history(&self, stack: &str) -> Result<()>;
}
