//! Conversions to and from the named failures of jobs.

use shoal_api_backend::{self as backend, Class};
use shoal_api_types::backup::{FailureKind, JobError};
use shoal_node_points as points;
use std::fmt::Display;

pub(crate) type Result<T, E = JobError> = std::result::Result<T, E>;

pub fn api_error(error: JobError) -> backend::Error {
    use FailureKind::*;
    let class = match error.kind {
        Config | Credentials => Class::InvalidParameter,
        Locked | Discontinued | NotEmpty => Class::Conflict,
        _ => Class::System,
    };
    backend::Error::from_source(class, error)
}

pub(crate) fn named<E: Display>(kind: FailureKind) -> impl Fn(E) -> JobError {
    move |error| JobError::new(kind, error.to_string())
}

pub(crate) fn failed<E: Display>(attempt: impl Display) -> impl Fn(E) -> JobError {
    move |error| JobError::new(FailureKind::Other, format!("could not {attempt}: {error}"))
}

pub(crate) fn no_point(error: points::Error) -> JobError {
    match error {
        points::Error::Missing(_) | points::Error::Recreated(_) => named(FailureKind::Discontinued)(error),
        _ => named(FailureKind::Point)(error),
    }
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    shoal_node_spawn::spawn_blocking(work)
        .await
        .map_err(named(FailureKind::Other))?
}
