//! Failures of a request. Each message includes its cause, since callers show only the message.

use std::io;
use std::time::Duration;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("connect to {address}: {source}")]
    Connect { address: String, source: io::Error },
    #[error("proxyconnect {proxy}: {source}")]
    Proxy { proxy: String, source: io::Error },
    #[error("TLS handshake with {address}: {source}")]
    Handshake { address: String, source: io::Error },
    #[error("invalid request: {0}")]
    Request(#[from] http::Error),
    #[error("{}", describe(.0))]
    Http(#[from] hyper::Error),
    #[error("the response is larger than {0} bytes")]
    TooLarge(usize),
    #[error("no response within {0:?}")]
    Timeout(Duration),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// hyper's own message omits the cause.
fn describe(error: &hyper::Error) -> String {
    match std::error::Error::source(error) {
        Some(source) if error.is_user() => source.to_string(),
        Some(source) => format!("{error}: {source}"),
        None => error.to_string(),
    }
}
