//! This node's work on backup repositories, at the leader's request.

use crate::error::Result;
use crate::stream::BoxStream;
use async_trait::async_trait;
use bytes::Bytes;
use shoal_api_types::backup::Job;

#[async_trait]
pub trait BackupJobs: Send + Sync + 'static {
    /// Yields newlines while the job runs and then its result as JSON, or the bytes of a dump. Dropping the stream cancels the job.
    async fn serve(&self, job: Job) -> Result<BoxStream<Result<Bytes>>>;
}
