//! Opening a byte stream to a target.

use crate::error::{Error, Result};
use crate::ssh::Ssh;
use crate::target::{Target, TlsFiles};
use bytes::Bytes;
use http_body_util::combinators::BoxBody;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use shoal_api_tls as tls;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub(crate) type Payload = BoxBody<Bytes, io::Error>;
pub(crate) type Sender = http1::SendRequest<Payload>;

/// Both directions of a byte stream.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + ?Sized> Duplex for T {}

/// Opens a connection to a server in this process.
pub type Dial = Arc<dyn Fn() -> Box<dyn Duplex> + Send + Sync>;

/// A target made ready: certificates are read once.
#[derive(Clone)]
pub(crate) struct Connector {
    pub target: Target,
    tls: Option<Arc<ClientConfig>>,
    /// A second name to accept in the server's certificate, and whether it has proved necessary.
    alias: Option<Arc<(String, AtomicBool)>>,
    timeout: Option<Duration>,
    /// Replaces the target.
    dial: Option<Dial>,
}

impl Connector {
    pub(crate) fn new(target: Target) -> Result<Connector> {
        let tls = match &target {
            Target::Tcp { tls: Some(files), .. } => Some(Arc::new(tls_config(files)?)),
            _ => None,
        };
        Ok(Connector {
            target,
            tls,
            alias: None,
            timeout: None,
            dial: None,
        })
    }

    pub(crate) fn with_dial(self, dial: Dial) -> Connector {
        let dial = Some(dial);
        Connector { dial, ..self }
    }

    pub(crate) fn with_tls(self, config: ClientConfig) -> Connector {
        let tls = Some(Arc::new(config));
        Connector { tls, ..self }
    }

    pub(crate) fn redirected(&self, target: Target, alias: &str, timeout: Option<Duration>) -> Connector {
        let files = match &self.target {
            Target::Tcp { tls, .. } => tls.clone(),
            _ => None,
        };
        Connector {
            target: target.with_tls(files),
            tls: self.tls.clone(),
            alias: (!alias.is_empty()).then(|| Arc::new((alias.into(), AtomicBool::new(false)))),
            timeout,
            dial: None,
        }
    }

    pub(crate) fn failed(&self, source: io::Error) -> Error {
        let target = self.target.to_string();
        Error::Connect { target, source }
    }

    pub(crate) async fn open(&self) -> Result<Box<dyn Duplex>> {
        if let Some(dial) = &self.dial {
            return Ok(dial());
        }
        let failed = |source| self.failed(source);
        match &self.target {
            #[cfg(unix)]
            Target::Unix(path) => Ok(Box::new(
                tokio::net::UnixStream::connect(path).await.map_err(failed)?,
            )),
            #[cfg(unix)]
            Target::Pipe(_) => Err(failed(io::Error::other(
                "named pipes exist only on Windows: use unix://, tcp:// or ssh://",
            ))),
            #[cfg(windows)]
            Target::Unix(_) => Err(failed(io::Error::other(
                "Unix sockets are not supported on Windows: use npipe://, tcp:// or ssh://",
            ))),
            #[cfg(windows)]
            Target::Pipe(name) => Ok(Box::new(
                shoal_cli_platform::pipe::connect(name).await.map_err(failed)?,
            )),
            Target::Tcp { host, port, .. } => {
                let Some((alias, is_needed)) = self.alias.as_deref() else {
                    return self.open_tcp(host, *port, host).await.map_err(failed);
                };
                if !is_needed.load(Ordering::Relaxed) {
                    match self.open_tcp(host, *port, host).await {
                        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                            is_needed.store(true, Ordering::Relaxed)
                        }
                        opened => return opened.map_err(failed),
                    }
                }
                self.open_tcp(host, *port, alias).await.map_err(failed)
            }
            Target::Ssh {
                destination,
                port,
                socket,
            } => {
                let ssh = Ssh::open(destination, *port, socket.as_deref(), self.timeout).await;
                Ok(Box::new(ssh.map_err(failed)?))
            }
        }
    }

    /// With TLS, the server's certificate must have `name`.
    async fn open_tcp(&self, host: &str, port: u16, name: &str) -> io::Result<Box<dyn Duplex>> {
        let stream = tokio::time::timeout(
            self.timeout.unwrap_or(Duration::MAX),
            TcpStream::connect((host, port)),
        )
        .await??;
        stream.set_nodelay(true)?;
        let Some(config) = &self.tls else {
            return Ok(Box::new(stream));
        };
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        let connector = tokio_rustls::TlsConnector::from(config.clone());
        Ok(Box::new(connector.connect(name, stream).await?))
    }
}

/// Starts HTTP/1.1. The connection lives as long as the sender or a response, which reports its errors.
pub(crate) async fn handshake(stream: Box<dyn Duplex>) -> Result<Sender> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

fn tls_config(files: &TlsFiles) -> Result<ClientConfig> {
    let trust = match (files.verify, &files.ca) {
        // `--tls` without `--tlsverify`: encrypted, to whoever answers.
        (false, _) => tls::Trust::Anybody,
        (true, Some(path)) => tls::Trust::Only(path),
        (true, None) => return Err(Error::Target("TLS verification needs a CA certificate".into())),
    };
    let own = files.cert.as_deref().zip(files.key.as_deref());
    Ok(tls::client(trust, own)?)
}
