//! Accepting connections, boundedly, until told to stop.

use super::Listener;
use super::limit::{ConnectionLimit, Idle};
use super::plain_http;
use crate::connection::{Client, ClientSocket, Limits, serve_connection};
use crate::router::Router;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, UnixListener};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// A TLS handshake must be over within this time.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// After a failed accept (out of descriptors), before the next.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// As with Go's server.
const KEEPALIVE: Duration = Duration::from_secs(15);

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
    let (kind, path) = match listener {
        Listener::Unix { listener, path } => (Kind::Unix(listener), path),
        Listener::Tcp(listener) => (Kind::Tcp(listener), None),
        Listener::Tls(listener, config) => (Kind::Tls(listener, TlsAcceptor::from(config)), None),
    };
    loop {
        let accepted = tokio::select! {
            () = serving.shutdown.cancelled() => break,
            accepted = kind.accept() => accepted,
        };
        let Some(socket) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let slot = tokio::select! {
            () = serving.shutdown.cancelled() => break,
            slot = limit.slot() => slot,
        };
        let Some(slot) = slot else { break };
        let (router, limits, shutdown, cut) = (
            router.clone(),
            serving.limits,
            serving.shutdown.clone(),
            cut.clone(),
        );
        tasks.spawn(async move {
            let idle = slot.idle.clone();
            tokio::select! {
                () = socket.run(router, limits, shutdown, idle.clone()) => {}
                () = idle.must_close() => tracing::debug!("closed an idle connection: the connection limit is reached"),
                () = cut.cancelled() => {}
            }
        });
    }
    drop(kind);
    if let Some(path) = path {
        remove_own(&path);
    }
    tasks.close();
    let _ = tokio::time::timeout(serving.grace, tasks.wait()).await;
    cut.cancel();
}

/// A socket on which another process listens by now is left.
fn remove_own(path: &PathBuf) {
    if std::os::unix::net::UnixStream::connect(path).is_err() {
        let _ = std::fs::remove_file(path);
    }
}

enum Kind {
    Unix(UnixListener),
    Tcp(TcpListener),
    Tls(TcpListener, TlsAcceptor),
}

enum Socket {
    Unix(tokio::net::UnixStream),
    Tcp(tokio::net::TcpStream),
    Tls(tokio::net::TcpStream, TlsAcceptor),
}

impl Kind {
    /// None when accepting failed for now.
    async fn accept(&self) -> Option<Socket> {
        let accepted = match self {
            Self::Unix(listener) => listener.accept().await.map(|(socket, _)| Socket::Unix(socket)),
            Self::Tcp(listener) => listener.accept().await.map(|(socket, _)| Socket::Tcp(socket)),
            Self::Tls(listener, tls) => listener
                .accept()
                .await
                .map(|(socket, _)| Socket::Tls(socket, tls.clone())),
        };
        match accepted {
            Ok(socket) => Some(socket),
            Err(reason) => {
                tracing::warn!(%reason, "could not accept a connection");
                None
            }
        }
    }
}

impl Socket {
    async fn run(self, router: Router, limits: Limits, shutdown: CancellationToken, idle: Arc<Idle>) {
        match self {
            Self::Unix(socket) => {
                let client = Client::new(ClientSocket::of(&socket, ClientSocket::Unix), idle);
                serve_connection(socket, router, client, limits, shutdown).await;
            }
            Self::Tcp(socket) => {
                prepare(&socket);
                let client = Client::new(ClientSocket::of(&socket, ClientSocket::Tcp), idle);
                serve_connection(socket, router, client, limits, shutdown).await;
            }
            Self::Tls(mut socket, tls) => {
                match tokio::time::timeout(HANDSHAKE_TIMEOUT, plain_http::answered(&mut socket)).await {
                    Ok(false) => {}
                    _ => return,
                }
                prepare(&socket);
                let mut client = Client::new(ClientSocket::of(&socket, ClientSocket::Tcp), idle);
                match tokio::time::timeout(HANDSHAKE_TIMEOUT, tls.accept(socket)).await {
                    Ok(Ok(socket)) => {
                        let shown = socket.get_ref().1.peer_certificates().unwrap_or_default();
                        client.certificates = shown.iter().map(|der| der.to_vec()).collect();
                        serve_connection(socket, router, client, limits, shutdown).await;
                    }
                    Ok(Err(reason)) => tracing::debug!(%reason, "TLS handshake failed"),
                    Err(_) => tracing::debug!("TLS handshake timed out"),
                }
            }
        }
    }
}

/// Answers go out at once, and a client that has gone without a word is found out: some replies stay silent for days.
fn prepare(socket: &tokio::net::TcpStream) {
    use rustix::net::sockopt;
    let _ = socket.set_nodelay(true);
    let asks = sockopt::set_tcp_keepidle(socket, KEEPALIVE)
        .and_then(|()| sockopt::set_tcp_keepintvl(socket, KEEPALIVE))
        .and_then(|()| sockopt::set_socket_keepalive(socket, true));
    if let Err(error) = asks {
        tracing::debug!(%error, "could not enable TCP keepalive");
    }
}
