//! Starts tokio's tasks with their types erased. Any crate that is not pure may use it.
//!
//! tokio's own functions compile its task machinery again for each future and closure, which was a tenth of all our functions.
//! These share it, for an allocation or two for each task. They change nothing about how a task runs, panics or is aborted.

use std::any::Any;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::task::{JoinError, JoinHandle};

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type Erased = Box<dyn Any + Send>;

/// Works like `tokio::spawn`, which is then compiled only once for each type of result.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(Box::pin(future) as BoxFuture<T>)
}

/// Compiles the most common instance in this crate, so that all its dependents share it.
#[doc(hidden)]
pub fn spawn_without_result(future: BoxFuture<()>) -> JoinHandle<()> {
    tokio::spawn(future)
}

/// Works like `tokio::task::spawn_blocking`. The work starts at once, and continues if the handle is dropped.
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BlockingTask<T> {
    BlockingTask(spawn_erased(Box::new(move || Box::new(work()))), PhantomData)
}

fn spawn_erased(work: Box<dyn FnOnce() -> Erased + Send>) -> JoinHandle<Erased> {
    tokio::task::spawn_blocking(work)
}

/// The handle of [`spawn_blocking`]. Awaiting it gives the result, or the panic as an error.
pub struct BlockingTask<T>(JoinHandle<Erased>, PhantomData<fn() -> T>);

impl<T> BlockingTask<T> {
    pub fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl<T: 'static> Future for BlockingTask<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let polled = Pin::new(&mut self.0).poll(context);
        polled.map_ok(|result| *result.downcast().expect("spawn_blocking boxes a T"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn results_and_panics_reach_the_caller() {
        assert_eq!(spawn(async { "async" }).await.unwrap(), "async");
        assert_eq!(spawn_blocking(|| "blocking").await.unwrap(), "blocking");
        let boxed = spawn_blocking(|| Box::new(7) as Erased).await.unwrap();
        assert_eq!(boxed.downcast_ref(), Some(&7));
        assert!(spawn_blocking::<()>(|| panic!()).await.unwrap_err().is_panic());
    }
}
