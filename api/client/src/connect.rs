//! Opening a byte stream to a target.

use crate::error::{Error, Result};
use crate::target::{Target, TlsFiles};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use shoal_api_tls as tls;
use std::io;
use std::pin::Pin;
use std::process::Stdio;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

/// For each `ssh -o` that carries a protocol. They notice a dead host, and undo settings that are meant for interactive logins.
pub const SSH_OPTIONS: [&str; 6] = [
    "ConnectTimeout=30",
    "ServerAliveInterval=15",
    "ServerAliveCountMax=8",
    "RemoteCommand=none",
    // It would write into the stream.
    "PermitLocalCommand=no",
    // Only one of several connections can have a forwarded port.
    "ExitOnForwardFailure=no",
];

/// Both directions of a byte stream.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + ?Sized> Duplex for T {}

/// A target made ready: certificates are read once.
#[derive(Clone)]
pub(crate) struct Connector {
    target: Target,
    tls: Option<Arc<ClientConfig>>,
}

impl Connector {
    pub(crate) fn new(target: Target) -> Result<Connector> {
        let tls = match &target {
            Target::Tcp { tls: Some(files), .. } => Some(Arc::new(tls_config(files)?)),
            _ => None,
        };
        Ok(Connector { target, tls })
    }

    pub(crate) fn with_tls(self, config: ClientConfig) -> Connector {
        let tls = Some(Arc::new(config));
        Connector { tls, ..self }
    }

    /// ssh starts even if it cannot connect, so that failure shows only in the first request.
    pub(crate) fn explain_first_failure(&self, error: Error) -> Error {
        let (Target::Ssh { .. }, Error::Http(cause)) = (&self.target, &error) else {
            return error;
        };
        Error::Connect {
            target: self.target.to_string(),
            source: io::Error::other(if cause.is_parse() {
                "the response is not HTTP; the login must print nothing in a non-interactive shell"
            } else {
                "ssh ended without a response; if a cluster's node is down, name another with -H ssh://HOST"
            }),
        }
    }

    pub(crate) async fn open(&self) -> Result<Box<dyn Duplex>> {
        let failed = |source| Error::Connect {
            target: self.target.to_string(),
            source,
        };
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
                let stream = TcpStream::connect((host.as_str(), *port)).await.map_err(failed)?;
                stream.set_nodelay(true).map_err(failed)?;
                let Some(config) = &self.tls else {
                    return Ok(Box::new(stream));
                };
                let name = ServerName::try_from(host.clone()).map_err(|e| failed(io::Error::other(e)))?;
                let connector = tokio_rustls::TlsConnector::from(config.clone());
                Ok(Box::new(connector.connect(name, stream).await.map_err(failed)?))
            }
            Target::Ssh {
                destination,
                port,
                socket,
            } => {
                let ssh = Ssh::open(destination, *port, socket.as_deref());
                Ok(Box::new(ssh.map_err(failed)?))
            }
        }
    }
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

/// `ssh HOST docker system dial-stdio`, as the docker CLI does it: the far daemon's socket on our pipe.
struct Ssh {
    // Kept so that ssh ends with the connection.
    _child: Child,
    stdin: Option<ChildStdin>,
    stdout: ChildStdout,
}

impl Ssh {
    fn open(destination: &str, port: Option<u16>, socket: Option<&str>) -> io::Result<Ssh> {
        let mut command = Command::new("ssh");
        command
            .arg("-T")
            .args(SSH_OPTIONS.into_iter().flat_map(|option| ["-o", option]));
        if let Some(port) = port {
            command.args(["-p", &port.to_string()]);
        }
        command.args(["--", destination, "docker"]);
        if let Some(socket) = socket {
            command.args(["--host", &format!("unix://{socket}")]);
        }
        command.args(["system", "dial-stdio"]);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let (Some(stdin), Some(stdout)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(io::Error::other("could not open pipes to ssh"));
        };
        Ok(Ssh {
            _child: child,
            stdin: Some(stdin),
            stdout,
        })
    }
}

impl AsyncRead for Ssh {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stdout).poll_read(cx, buf)
    }
}

impl AsyncWrite for Ssh {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.stdin {
            Some(stdin) => Pin::new(stdin).poll_write(cx, buf),
            None => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.stdin {
            Some(stdin) => Pin::new(stdin).poll_flush(cx),
            None => Poll::Ready(Ok(())),
        }
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Closing the pipe is the half-close that the far end sees.
        self.stdin = None;
        Poll::Ready(Ok(()))
    }
}
