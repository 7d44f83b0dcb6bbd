//! Accepting connections, boundedly, until told to stop.

use super::plain_http;
use super::socket::{Bound, Listener};
use super::users::{self, Authenticator};
use crate::connection::ClientSocket;
use crate::connection::limit::{ConnectionLimit, Idle};
use crate::multiplex::Streams;
use crate::router::Router;
use crate::server::{Client, Limits, serve_connection};
use rustls::ServerConfig;
use shoal_api_backend::Caller;
use shoal_api_tls::common_name;
use shoal_api_types::access::{Grant, Identity, Via};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// A TLS handshake must be over within this time.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// After a failed accept (out of descriptors), before the next.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// As with Go's server.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The user of a client that has not proved a name.
const ANONYMOUS: &str = "anonymous";

/// How to serve.
#[derive(Clone, Default)]
pub struct Serving {
    pub limits: Limits,
    /// Stops accepting; replies under way may finish within `grace`, takeovers and streams are cut off after it.
    pub shutdown: CancellationToken,
    /// Zero waits for none of them.
    pub grace: Duration,
}

/// Answers on `listener` until `serving.shutdown` is cancelled.
pub async fn serve(listener: Listener, router: Router, serving: Serving) {
    let tasks = TaskTracker::new();
    let cut = CancellationToken::new();
    let limit = ConnectionLimit::new(serving.limits.connections_max);
    let Listener { socket: bound, grant } = listener;
    let path = match &bound {
        Bound::Unix { path, .. } => path.clone(),
        _ => None,
    };
    let (streams, mut multiplexed) = mpsc::channel(1);
    loop {
        let accepted = tokio::select! {
            () = serving.shutdown.cancelled() => break,
            accepted = bound.accept() => accepted,
            Some((socket, user)) = multiplexed.recv() => Ok(Socket::Unix(socket, user)),
        };
        let socket = match accepted {
            Ok(socket) => socket,
            Err(reason) => {
                tracing::warn!(%reason, "could not accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let slot = tokio::select! {
            () = serving.shutdown.cancelled() => break,
            slot = limit.slot() => slot,
        };
        let Some(slot) = slot else { break };
        let (router, grant, limits, shutdown, cut) = (
            router.clone(),
            grant.clone(),
            serving.limits,
            serving.shutdown.clone(),
            cut.clone(),
        );
        let streams = streams.clone();
        tasks.spawn(async move {
            let idle = slot.idle.clone();
            tokio::select! {
                () = socket.run(router, grant, limits, shutdown, idle.clone(), streams) => {}
                () = idle.must_close() => tracing::debug!("closed an idle connection: the connection limit is reached"),
                () = cut.cancelled() => {}
            }
        });
    }
    drop((bound, multiplexed));
    if let Some(path) = path {
        remove_own(&path);
    }
    tasks.close();
    let _ = timeout(serving.grace, tasks.wait()).await;
    cut.cancel();
}

/// A socket on which another process listens by now is left.
fn remove_own(path: &PathBuf) {
    if std::os::unix::net::UnixStream::connect(path).is_err() {
        let _ = std::fs::remove_file(path);
    }
}

enum Socket {
    /// With its user.
    Unix(UnixStream, String),
    Tcp(TcpStream, SocketAddr),
    Tls(TcpStream, SocketAddr, Arc<ServerConfig>),
    User(TcpStream, SocketAddr, Arc<dyn Authenticator>),
}

impl Bound {
    async fn accept(&self) -> std::io::Result<Socket> {
        Ok(match self {
            Self::Unix { listener, .. } => {
                let socket = listener.accept().await?.0;
                let user = peer_user(&socket);
                Socket::Unix(socket, user)
            }
            Self::Tcp(listener) => {
                let (socket, address) = accept_tcp(listener).await?;
                Socket::Tcp(socket, address)
            }
            Self::Tls(listener, config) => {
                let (socket, address) = accept_tcp(listener).await?;
                Socket::Tls(socket, address, config.clone())
            }
            Self::Users(listener, authenticator) => {
                let (socket, address) = accept_tcp(listener).await?;
                Socket::User(socket, address, authenticator.clone())
            }
        })
    }
}

async fn accept_tcp(listener: &TcpListener) -> std::io::Result<(TcpStream, SocketAddr)> {
    let (socket, address) = listener.accept().await?;
    prepare(&socket);
    // A listener for both families reports IPv4 clients as `::ffff:a.b.c.d`.
    Ok((
        socket,
        SocketAddr::new(address.ip().to_canonical(), address.port()),
    ))
}

impl Socket {
    async fn run(
        self,
        router: Router,
        grant: Grant,
        limits: Limits,
        shutdown: CancellationToken,
        idle: Arc<Idle>,
        listener: mpsc::Sender<(UnixStream, String)>,
    ) {
        let caller = |user: String, via: Via, address: String| Caller {
            identity: Identity {
                user,
                via,
                address,
                grant,
            },
            revoked: CancellationToken::new(),
        };
        match self {
            Self::Unix(socket, user) => {
                let mut client = Client::new(ClientSocket::of(&socket, ClientSocket::Unix), idle);
                client.caller = Some(caller(user.clone(), Via::Socket, String::new()));
                client.streams = Some(Streams { listener, user });
                serve_connection(socket, router, client, limits, shutdown).await;
            }
            Self::Tcp(socket, address) => {
                let mut client = Client::new(ClientSocket::of(&socket, ClientSocket::Tcp), idle);
                client.caller = Some(caller(ANONYMOUS.into(), Via::Tcp, address.to_string()));
                serve_connection(socket, router, client, limits, shutdown).await;
            }
            Self::Tls(socket, address, config) => {
                let Some((socket, mut client)) = handshake(socket, config, idle).await else {
                    return;
                };
                let (user, via) = match client.certificates.first() {
                    Some(der) => (common_name(der).unwrap_or_default(), Via::Certificate),
                    None => (ANONYMOUS.into(), Via::Tcp),
                };
                client.caller = Some(caller(user, via, address.to_string()));
                serve_connection(socket, router, client, limits, shutdown).await;
            }
            Self::User(socket, address, authenticator) => {
                let Some((socket, mut client)) = handshake(socket, authenticator.tls(), idle).await else {
                    return;
                };
                match users::admit(&*authenticator, &mut client, address) {
                    Ok(()) => serve_connection(socket, router, client, limits, shutdown).await,
                    Err(error) => users::refuse(socket, error).await,
                }
            }
        }
    }
}

/// Other uids are not resolved to names: that may query a directory server.
fn peer_user(socket: &UnixStream) -> String {
    match socket.peer_cred().map(|peer| peer.uid()) {
        Ok(0) => "root".into(),
        Ok(uid) => format!("uid:{uid}"),
        Err(_) => ANONYMOUS.into(),
    }
}

async fn handshake(
    mut socket: TcpStream,
    config: Arc<ServerConfig>,
    idle: Arc<Idle>,
) -> Option<(TlsStream<TcpStream>, Client)> {
    if timeout(HANDSHAKE_TIMEOUT, plain_http::answered(&mut socket)).await != Ok(false) {
        return None;
    }
    let mut client = Client::new(ClientSocket::of(&socket, ClientSocket::Tcp), idle);
    let accepted = timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(config).accept(socket)).await;
    let socket = accepted
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .inspect_err(|reason| tracing::debug!(%reason, "TLS handshake failed"))
        .ok()?;
    let shown = socket.get_ref().1.peer_certificates().unwrap_or_default();
    client.certificates = shown.iter().map(|der| der.to_vec()).collect();
    Some((socket, client))
}

/// Answers go out at once, and a client that has gone without a word is found out: some replies stay silent for days.
fn prepare(socket: &TcpStream) {
    use rustix::net::sockopt;
    let _ = socket.set_nodelay(true);
    let asks = sockopt::set_tcp_keepidle(socket, KEEPALIVE)
        .and_then(|()| sockopt::set_tcp_keepintvl(socket, KEEPALIVE))
        .and_then(|()| sockopt::set_socket_keepalive(socket, true));
    if let Err(error) = asks {
        tracing::debug!(%error, "could not enable TCP keepalive");
    }
}
