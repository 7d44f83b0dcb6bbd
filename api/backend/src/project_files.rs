//! The cluster's copies of a stack's project files.

use crate::error::Result;
use async_trait::async_trait;
use shoal_api_types::swarm::ProjectFileCopies;

#[async_trait]
pub trait ProjectFiles: Send + Sync {
    /// Has further nodes copy the archive with this digest. Fails with `NotFound` if no node has it, and with another error
    /// while a node runs a release that cannot use it.
    async fn replicate_project_files(&self, stack: &str, digest: &str) -> Result<ProjectFileCopies>;
}
