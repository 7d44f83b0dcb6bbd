//! Runs work that may wait for the disk or the kernel outside the asynchronous threads.

use crate::error::{Result, failed};
use tokio::runtime::{Handle, RuntimeFlavor};

pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let joined = shoal_node_spawn::spawn_blocking(work).await;
    joined.map_err(|e| failed("run a background task", e))?
}

/// Wraps a future that uses the disk between its awaits. Other tasks move to another thread during each poll, so that a hung
/// disk cannot occupy all of the runtime's threads and stop the node's heartbeats.
pub fn may_block<F: Future>(future: F) -> impl Future<Output = F::Output> {
    let mut future = Box::pin(future);
    std::future::poll_fn(move |context| match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => tokio::task::block_in_place(|| future.as_mut().poll(context)),
        _ => future.as_mut().poll(context),
    })
}
