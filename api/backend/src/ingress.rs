//! The HTTPS ingress.

use crate::error::Result;
use async_trait::async_trait;
use shoal_api_types::ingress::{EnableIngress, IngressStatus, InternalRoot};

#[async_trait]
pub trait Ingress: Send + Sync {
    async fn ingress_status(&self) -> Result<IngressStatus>;
    /// Also changes the settings. The proxies start after this returns.
    async fn enable_ingress(&self, request: EnableIngress) -> Result<()>;
    /// Keeps the settings and certificates.
    async fn disable_ingress(&self) -> Result<()>;
    /// Lets a restored cluster order certificates.
    async fn resume_ingress(&self) -> Result<()>;
    /// Ends the back-off of one host, or of all.
    async fn retry_certificates(&self, host: Option<&str>) -> Result<()>;
    async fn internal_root(&self) -> Result<InternalRoot>;
}

/// The log of this node's proxy.
#[async_trait]
pub trait IngressLog: Send + Sync {
    /// Lines of text.
    async fn ingress_log(
        &self,
        tail: Option<usize>,
        follow: bool,
    ) -> Result<crate::BoxStream<Result<bytes::Bytes>>>;
}
