//! The image trust policy of this node.

use crate::error::Result;
use async_trait::async_trait;
use shoal_api_types::auth::AuthConfig;
use shoal_api_types::trust::{Policies, Verdict, VerifyRequest};

#[async_trait]
pub trait Trust: Send + Sync + 'static {
    fn policies(&self) -> Policies;
    /// Checks a policy document and its keys.
    fn validate(&self, policy: &str) -> Result<()>;
    async fn verify(&self, request: VerifyRequest, auth: Option<AuthConfig>) -> Result<Verdict>;
}
