//! Connections of users: authenticated after the TLS handshake, and cut when their user is revoked.

use crate::connection::ClientSocket;
use crate::reply;
use crate::server::Client;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustix::net::Shutdown;
use shoal_api_backend::{Caller, Duplex, Error};
use std::convert::Infallible;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket};
use tokio_util::sync::CancellationToken;

const BACKLOG: u32 = 1024;
/// Bounds of a refused client's one request.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(5);
const REFUSAL_BYTES_MAX: usize = 32 << 10;

/// Identifies users by their certificates.
pub trait Authenticator: Send + Sync + 'static {
    /// The configuration for the next handshake, which must verify that the client holds its certificate's key.
    fn tls(&self) -> Arc<rustls::ServerConfig>;
    /// `certificate` is the client's own, in DER. The client receives an error as the response to its first request.
    fn authenticate(&self, certificate: Option<&[u8]>, address: SocketAddr) -> Result<Caller, Error>;
}

pub(super) fn bind(mut address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = match address.is_ipv6().then(TcpSocket::new_v6) {
        None => TcpSocket::new_v4()?,
        Some(Ok(socket)) => {
            rustix::net::sockopt::set_ipv6_v6only(&socket, false)?;
            socket
        }
        Some(Err(_)) if address.ip().is_unspecified() => {
            address.set_ip(Ipv4Addr::UNSPECIFIED.into());
            TcpSocket::new_v4()?
        }
        Some(Err(error)) => return Err(error),
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Sets the client's caller. Revoking it shuts the socket down, which also ends takeovers.
pub(super) fn admit(
    authenticator: &dyn Authenticator,
    client: &mut Client,
    address: SocketAddr,
) -> Result<(), Error> {
    let caller = authenticator.authenticate(client.certificates.first().map(Vec::as_slice), address)?;
    let ClientSocket::Tcp(socket) = client.socket.clone() else {
        return Err(Error::unavailable(
            "the daemon has too many open files: try again later",
        ));
    };
    let (revoked, closed) = (caller.revoked.clone(), CancellationToken::new());
    client.caller = Some(caller);
    client.guard = Some(closed.clone().drop_guard());
    shoal_node_spawn::spawn(async move {
        if closed.run_until_cancelled(revoked.cancelled()).await.is_some() {
            // Fails only if the client has disconnected.
            let _ = rustix::net::shutdown(&*socket, Shutdown::Both);
        }
    });
    Ok(())
}

/// Responds to one request with `error`. Clients show that message, while a failed handshake would give them no reason.
pub(super) async fn refuse(io: impl Duplex + 'static, error: Error) {
    let service = service_fn(move |request: http::Request<Incoming>| {
        let response = reply::error(reply::status_of(error.class), &error.message);
        async move {
            // Closing a socket with unread bytes resets it, and the response would be lost.
            let _ = Limited::new(request.into_body(), REFUSAL_BYTES_MAX)
                .collect()
                .await;
            Ok::<_, Infallible>(response)
        }
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .title_case_headers(true)
        .max_buf_size(REFUSAL_BYTES_MAX)
        .serve_connection(TokioIo::new(io), service);
    let _ = tokio::time::timeout(REFUSAL_TIMEOUT, connection).await;
}
