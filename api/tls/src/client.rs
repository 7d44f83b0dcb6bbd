//! A client's configuration from what a user gave: files, or nothing.

use std::path::Path;

use rustls::ClientConfig;

use crate::pem::{FileError, certificates, private_key};
use crate::{authorities, provider, unverified};

/// Whom a client takes for its server.
#[derive(Debug, Clone, Copy)]
pub enum Trust<'a> {
    /// Whoever the system's authorities vouch for.
    System,
    /// Whoever the authorities in this file vouch for, and nobody else.
    Only(&'a Path),
    /// Whoever answers, because the user said so.
    Anybody,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    File(#[from] FileError),
    #[error("could not set up TLS: {0}")]
    Setup(#[from] rustls::Error),
}

/// `own` are the files of the certificate and of its key that the client shows. Reads files: blocks.
pub fn client(trust: Trust<'_>, own: Option<(&Path, &Path)>) -> Result<ClientConfig, Error> {
    let provider = provider();
    let verifier = match trust {
        Trust::System => authorities(&[], true, &provider)?,
        Trust::Only(path) => authorities(&certificates(path)?, false, &provider)?,
        Trust::Anybody => unverified(&provider),
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let Some((certificate, key)) = own else {
        return Ok(builder.with_no_client_auth());
    };
    let config = builder.with_client_auth_cert(certificates(certificate)?, private_key(key)?);
    config.map_err(|error| Error::File(crate::pem::refused(certificate, error)))
}
