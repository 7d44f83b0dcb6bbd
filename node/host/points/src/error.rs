//! Why there is no point.

use crate::point::Method;
use shoal_api_backend::{self as backend, Class};
use shoal_node_drivers_archive as archive;
use std::fmt::Display;
use std::io;
use std::time::Duration;

pub type Result<T, E = Error> = std::result::Result<T, E>;

const CAPTURE: &str = "could not capture";

#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    #[error("{} {} does not exist on this node", kind_of(.0), .0)]
    Missing(String),
    #[error(
        "{} {} was removed and created again since its last point: restore its data, or accept the new volume with --reset",
        kind_of(.0),
        .0
    )]
    Recreated(String),
    #[error(
        "a consistent point of {volumes} needs a freeze of about {needed:.1?}, and the limit is {bound:?}: {}",
        remedies(*.method)
    )]
    TooSlow {
        volumes: String,
        needed: Duration,
        bound: Duration,
        method: Method,
    },
    #[error(
        "no space left for a consistent point: it needs at least {} MiB more in the data root, and {} MiB are free beyond the \
         node's reserve of space and inodes. Free some space, or back up a dump instead (shoal.backup.dump)",
        .needed.div_ceil(1 << 20),
        .free >> 20
    )]
    NoSpace { needed: u64, free: u64 },
    #[error("could not capture a consistent point: {0}")]
    Disturbed(String),
    #[error(transparent)]
    Other(#[from] backend::Error),
}

fn kind_of(name: &str) -> &'static str {
    if name.starts_with('/') {
        "host path"
    } else {
        "volume"
    }
}

fn remedies(method: Method) -> &'static str {
    match method {
        Method::Reflink => {
            "every file is examined during the freeze, and recently changed ones are cloned. Raise \
             shoal.volumes.max-freeze, or back up a dump instead (shoal.backup.dump)"
        }
        Method::Compare => {
            "without reflinks, recently changed files are read whole during the freeze. Raise shoal.volumes.max-freeze, \
             put the data root on XFS or Btrfs, or back up a dump instead (shoal.backup.dump)"
        }
    }
}

impl Error {
    /// Recovers an error of this crate that has passed through a writer.
    pub(crate) fn io(attempt: impl Display, source: impl Into<io::Error>) -> Self {
        let other = |source: io::Error| match source.kind() {
            io::ErrorKind::BrokenPipe => Self::cancelled(),
            _ => backend::Error::internal(source).context(attempt).into(),
        };
        source.into().downcast().unwrap_or_else(other)
    }

    pub(crate) fn archive(volume: &str, error: archive::Error) -> Self {
        let attempt = format!("{CAPTURE} {volume}");
        match error {
            archive::Error::Stream(source) => Self::io(attempt, source),
            archive::Error::Io { what, source } => Self::io(format!("{attempt}: {what}"), source),
            other => backend::Error::internal(other).context(attempt).into(),
        }
    }

    /// Whether [`Self::archive`] made it for this volume.
    pub(crate) fn is_about(&self, volume: &str) -> bool {
        matches!(self, Self::Other(error) if error.message.starts_with(&format!("{CAPTURE} {volume}: ")))
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        matches!(self, Self::Other(error) if error.class == Class::Unavailable)
    }

    pub(crate) fn cancelled() -> Self {
        backend::Error::unavailable("the point's receiver has stopped reading").into()
    }
}

impl From<Error> for backend::Error {
    fn from(error: Error) -> Self {
        let class = match error {
            Error::Other(error) => return error,
            Error::Missing(_) => Class::NotFound,
            Error::Disturbed(_) => Class::Unavailable,
            Error::Recreated(_) | Error::TooSlow { .. } | Error::NoSpace { .. } => Class::Conflict,
        };
        Self::from_source(class, error)
    }
}
