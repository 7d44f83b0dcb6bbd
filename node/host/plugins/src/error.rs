//! Conversions to the API's error.

use shoal_api_backend::{Class, Error, Result};
use shoal_node_core_image::Error as ImageError;
use std::path::Path;

pub fn io<E: Into<std::io::Error>>(attempt: &'static str, path: &Path) -> impl Fn(E) -> Error + use<E> {
    let path = path.to_owned();
    move |error| {
        let error = error.into();
        Error::system(format!("could not {attempt} {}: {error}", path.display())).with_source(error)
    }
}

pub fn registry(error: ImageError) -> Error {
    let class = match &error {
        ImageError::NotFound(_) => Class::NotFound,
        ImageError::InvalidReference(_) | ImageError::InvalidParameter(_) => Class::InvalidParameter,
        ImageError::Unauthorized(_) => Class::Unauthorized,
        _ => Class::System,
    };
    Error::from_source(class, error)
}

pub fn not_found(name: &str) -> Error {
    Error::not_found(format!("plugin {name:?} not found"))
}

pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    shoal_node_spawn::spawn_blocking(work)
        .await
        .map_err(Error::internal)?
}

/// Runs a change to its end, also if the client disconnects.
pub async fn uninterrupted<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    shoal_node_spawn::spawn(work).await.map_err(Error::internal)?
}
