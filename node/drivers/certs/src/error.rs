//! Errors of certificates and keys.

use std::path::PathBuf;

pub(crate) type Source = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot create {what}: {source}")]
    Make {
        what: &'static str,
        source: rcgen::Error,
    },
    #[error("certificate request is not valid: {0}")]
    Request(rcgen::Error),
    #[error("cannot read {what}: {source}")]
    Parse { what: &'static str, source: Source },
    #[error("{0}")]
    Unfit(&'static str),
    #[error("nodes would refuse the certificate: {0}")]
    Refused(rustls::Error),
    #[error("external CA {url} did not sign: {source}")]
    External { url: String, source: Source },
    #[error("the node's keys are sealed with an unlock key")]
    Locked,
    #[error("invalid key provided")]
    WrongKey,
    #[error("cannot set up TLS: {0}")]
    Tls(#[from] rustls::Error),
    #[error("{path}: {source}", path = path.display())]
    File { path: PathBuf, source: std::io::Error },
}

impl Error {
    pub(crate) fn parse(what: &'static str, source: impl Into<Source>) -> Self {
        Error::Parse {
            what,
            source: source.into(),
        }
    }
}
