//! Errors of images, the store and the registry client, classified by how a caller must react.

use std::io;
use std::path::{Path, PathBuf};

use crate::Digest;

pub type Result<T> = std::result::Result<T, Error>;

/// Each text is the whole message, Docker's where it has one. The variant decides the HTTP status.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No such image here, or no such manifest or repository in the registry (404).
    #[error("{0}")]
    NotFound(String),
    /// An invalid image name (400).
    #[error("{0}")]
    InvalidReference(String),
    /// An invalid request or archive (400).
    #[error("{0}")]
    InvalidParameter(String),
    /// The registry rejected the credentials (401).
    #[error("{0}")]
    Unauthorized(String),
    /// The registry is unreachable, or the transfer broke off (500).
    #[error("{0}")]
    Unreachable(String),
    /// The registry refused the request; a retry would not help (500).
    #[error("{0}")]
    Refused(String),
    /// Content does not match its digest, size or format (500).
    #[error("{0}")]
    Corrupt(String),
    /// In use (409).
    #[error("{0}")]
    Conflict(String),
    /// A local disk operation failed (500).
    #[error("cannot {attempt} {}: {source}", path.display())]
    Storage {
        attempt: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

impl Error {
    pub fn storage(attempt: &'static str, path: &Path, source: impl Into<io::Error>) -> Error {
        Error::Storage {
            attempt,
            path: path.to_owned(),
            source: source.into(),
        }
    }

    pub fn no_such_image(name: impl std::fmt::Display) -> Error {
        Error::NotFound(format!("No such image: {name}"))
    }

    pub fn manifest_mismatch(digest: impl std::fmt::Display) -> Error {
        Error::Corrupt(format!("manifest verification failed for digest {digest}"))
    }

    pub fn no_such_layer(chain: &Digest) -> Error {
        Error::NotFound(format!("no such layer: {chain}"))
    }

    pub fn no_snapshot(key: &str) -> Error {
        Error::NotFound(format!("no root file system for {key}"))
    }
}
