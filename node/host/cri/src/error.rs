//! Errors as gRPC statuses.

use shoal_api_backend::{Class, Error};
use shoal_api_types::os_error::reword;
use std::fmt::Display;
use tonic::{Code, Status};

pub(crate) type Result<T, E = Status> = std::result::Result<T, E>;

pub(crate) fn invalid(reason: impl Display) -> Status {
    Status::invalid_argument(reason.to_string())
}

/// An error of the engine, after what was attempted.
pub(crate) fn engine(attempt: &str, object: &str) -> impl FnOnce(Error) -> Status {
    move |error| {
        let code = match error.class {
            Class::InvalidParameter => Code::InvalidArgument,
            Class::Unauthorized => Code::Unauthenticated,
            Class::Forbidden => Code::PermissionDenied,
            Class::NotFound => Code::NotFound,
            Class::Conflict | Class::NotModified => Code::FailedPrecondition,
            Class::NotImplemented => Code::Unimplemented,
            // kubelet takes `Unavailable` for the runtime being down.
            Class::System | Class::Unavailable => Code::Unknown,
        };
        Status::new(code, failed(attempt, object)(error.message).message())
    }
}

/// A failure of the disk, the kernel or another program.
pub(crate) fn failed<E: Display>(attempt: &str, object: &str) -> impl FnOnce(E) -> Status {
    move |error| {
        Status::unknown(format!(
            "could not {attempt} {object}: {}",
            reword(&error.to_string())
        ))
    }
}

pub(crate) fn panicked<E>(_: E) -> Status {
    Status::internal("internal error: see the daemon's log")
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    shoal_node_spawn::spawn_blocking(work).await.map_err(panicked)?
}

/// For stops and removals, which succeed if the object is gone.
pub(crate) fn if_found<T>(found: Result<T>) -> Result<Option<T>> {
    match found {
        Err(status) if status.code() == Code::NotFound => Ok(None),
        found => found.map(Some),
    }
}
