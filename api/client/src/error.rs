//! What can go wrong between a client and a daemon.

use crate::loss::Loss;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Docker's text, which scripts match on.
    #[error("Cannot connect to the Docker daemon at {target}. Is the docker daemon running? ({source})")]
    Connect { target: String, source: std::io::Error },
    /// The daemon's own words, with the status it gave.
    #[error("Error response from daemon: {message}")]
    Daemon { status: u16, message: String },
    #[error("connection to the daemon failed: {0}")]
    Http(#[source] hyper::Error),
    #[error("connection to the daemon failed: {0}")]
    Io(#[from] std::io::Error),
    #[error("invalid response from the daemon: {0}")]
    Json(#[from] serde_json::Error),
    #[error("invalid request: {0}")]
    Request(#[from] http::Error),
    #[error("invalid TLS configuration: {0}")]
    Tls(#[from] shoal_api_tls::Error),
    #[error("could not create a key: {0}")]
    Key(#[from] rcgen::Error),
    #[error("could not {verb} {}: {source}", path.display())]
    File {
        verb: &'static str,
        path: std::path::PathBuf,
        source: std::io::Error,
    },
    #[error("{0}")]
    Target(String),
}

impl From<hyper::Error> for Error {
    fn from(error: hyper::Error) -> Error {
        match Loss::behind(&error) {
            Some(loss) => Error::Io(loss.report()),
            None => Error::Http(error),
        }
    }
}

impl Error {
    pub(crate) fn file(
        verb: &'static str,
        path: &std::path::Path,
    ) -> impl FnOnce(std::io::Error) -> Error + use<> {
        let path = path.to_owned();
        move |source| Error::File { verb, path, source }
    }

    /// The HTTP status, where the daemon gave one.
    pub fn status(&self) -> Option<u16> {
        match self {
            Error::Daemon { status, .. } => Some(*status),
            _ => None,
        }
    }
}
