//! Runs work that may wait for the disk or the kernel outside the asynchronous threads.

use crate::error::{Result, failed};

pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let joined = tokio::task::spawn_blocking(work).await;
    joined.map_err(|e| failed("run a background task", e))?
}
