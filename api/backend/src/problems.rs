//! The list of problems, and the webhooks that receive its changes.

use crate::error::Result;
use async_trait::async_trait;
use shoal_api_types::problems::{AddWebhook, NodeReport, ProblemList, WebhookSummary};

#[async_trait]
pub trait Problems: Send + Sync + 'static {
    /// The leader's list, or else [`Self::compute`].
    async fn list(&self) -> ProblemList;
    /// The list as far as this node can tell.
    async fn compute(&self) -> ProblemList;
    async fn node_report(&self) -> Result<NodeReport>;

    /// This and the following calls are for a manager or a single host.
    async fn webhooks(&self) -> Result<Vec<WebhookSummary>>;
    async fn add_webhook(&self, request: AddWebhook) -> Result<WebhookSummary>;
    /// Sends one message, without retries.
    async fn test_webhook(&self, name: &str) -> Result<()>;
    async fn remove_webhook(&self, name: &str) -> Result<()>;
}
