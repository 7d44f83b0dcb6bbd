//! Failures of the disk, the kernel or a driver as errors of the API.

use shoal_api_backend::Class;
pub use shoal_api_backend::{Error, Result};
use std::fmt::Display;

pub fn failed(attempt: impl Display, source: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::internal(source).context(attempt)
}

/// An invalid request, with the text of the check that refused it.
pub fn rejected(source: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::from_source(Class::InvalidParameter, source)
}

pub fn io(what: &str, on: impl Display) -> impl FnOnce(std::io::Error) -> Error {
    let attempt = format!("{what} {on}");
    move |e| failed(attempt, e)
}

/// Runs work that may wait for the disk outside the asynchronous threads.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let joined = shoal_node_spawn::spawn_blocking(work).await;
    joined.map_err(|e| failed("run a background task", e))?
}
