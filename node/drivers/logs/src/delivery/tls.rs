//! TLS towards a sink, on a blocking connection.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use shoal_api_tls as tls;

use super::host_of;

/// Whom to trust, as a driver's options say it. The files are read at the first connection.
#[derive(Debug, Default)]
pub(super) struct Trust {
    /// Of an authority; empty for the system's.
    pub authority: String,
    /// The name in the server's certificate, if it is not the address's.
    pub name: String,
    pub certificate: String,
    pub key: String,
    pub anybody: bool,
    pub config: OnceLock<Arc<ClientConfig>>,
}

impl Trust {
    /// Completes the handshake on a connection to `address`, which is `host:port`.
    pub fn handshake<S: Read + Write>(
        &self,
        address: &str,
        mut socket: S,
    ) -> io::Result<StreamOwned<ClientConnection, S>> {
        let name = if self.name.is_empty() {
            host_of(address)
        } else {
            &self.name
        };
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        let mut session = ClientConnection::new(self.config()?, name).map_err(io::Error::other)?;
        while session.is_handshaking() {
            let failed = |error| io::Error::other(format!("TLS handshake with {address}: {error}"));
            session.complete_io(&mut socket).map_err(failed)?;
        }
        Ok(StreamOwned::new(session, socket))
    }

    pub fn config(&self) -> io::Result<Arc<ClientConfig>> {
        if let Some(config) = self.config.get() {
            return Ok(config.clone());
        }
        let config = Arc::new(self.read()?);
        Ok(self.config.get_or_init(|| config).clone())
    }

    fn read(&self) -> io::Result<ClientConfig> {
        let trust = match (self.anybody, self.authority.as_str()) {
            (true, _) => tls::Trust::Anybody,
            (false, "") => tls::Trust::System,
            (false, path) => tls::Trust::Only(Path::new(path)),
        };
        let own = (Path::new(&self.certificate), Path::new(&self.key));
        let own = (!self.certificate.is_empty()).then_some(own);
        tls::client(trust, own).map_err(|error| match error {
            tls::Error::File(error) => io::Error::other(format!("cannot use {error}")),
            error => io::Error::other(error),
        })
    }
}
