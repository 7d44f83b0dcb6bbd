//! Handles this node's removal from its cluster.

use super::Inner;
use super::membership::Membership;
use crate::SwarmError;
use std::sync::Arc;

impl Inner {
    /// Ends the agent with all its tasks, and the manager. The reason is saved for `docker info` until the
    /// user runs `swarm leave`.
    pub(super) async fn remove(&self, membership: &Arc<Membership>, why: String) {
        let _guard = self.changing.lock().await;
        // It may have left, or stopped, meanwhile.
        if !self
            .membership
            .read()
            .as_ref()
            .is_some_and(|present| Arc::ptr_eq(present, membership))
        {
            return;
        }
        tracing::error!(%why, "this node was removed from its swarm; stopping its tasks");
        *self.failure.lock() = Some(SwarmError::Removed(why.clone()));
        self.membership.write().take();
        membership.leave().await;
        if let Some(ingress) = &self.ingress {
            ingress.leave().await;
        }
        // Last: a daemon that is killed before asks the managers again, and ends the rest of its tasks.
        if let Err(error) = membership.save(|saved| saved.removed = Some(why)).await {
            tracing::warn!(%error, "could not record this node's removal from the swarm");
        }
    }
}
