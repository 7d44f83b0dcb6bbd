//! Serves HTTP/1.1 on one connection, within limits.

use crate::connection::limit::Idle;
use crate::connection::{ClientSocket, Exchange, Origin, Peer, layered};
use crate::dispatch::dispatch;
use crate::multiplex::{self, Streams};
use crate::router::Router;
use axum::body::Body;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use shoal_api_backend::Caller;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::{CancellationToken, DropGuard};

/// As much of an unwanted body as Go's server reads before it closes a connection.
const SMALL_BODY_BYTES_MAX: u64 = 256 << 10;

/// Bounds of one connection.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// A request's head must arrive within this time, and a small body; also how long an idle connection is kept.
    pub head_timeout: Duration,
    pub head_bytes_max: usize,
    pub headers_max: usize,
    /// Connections at once on one listener; beyond them the longest idle one is closed.
    pub connections_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            head_timeout: Duration::from_secs(300),
            head_bytes_max: 256 << 10,
            headers_max: 256,
            connections_max: 4096,
        }
    }
}

/// The far end of a connection.
pub(crate) struct Client {
    pub socket: ClientSocket,
    pub peer: Option<Peer>,
    pub caller: Option<Caller>,
    pub certificates: Vec<Vec<u8>>,
    /// Told when it waits for a request.
    pub idle: Arc<Idle>,
    /// Dropped when the connection is closed.
    pub guard: Option<DropGuard>,
    /// Set if it may multiplex: on a Unix socket, where `dial-stdio` connects.
    pub streams: Option<Streams>,
}

impl Client {
    pub fn new(socket: ClientSocket, idle: Arc<Idle>) -> Self {
        Self {
            socket,
            peer: None,
            caller: None,
            certificates: Vec::new(),
            idle,
            guard: None,
            streams: None,
        }
    }
}

/// Answers requests on one connection until it ends; finishes the present one when `shutdown` is cancelled.
pub(crate) async fn serve_connection<IO>(
    io: IO,
    router: Router,
    client: Client,
    limits: Limits,
    shutdown: CancellationToken,
) where
    IO: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let exchange = Exchange::holding(client.guard);
    let io = layered(io, &exchange, client.idle);
    let origin = Origin {
        exchange,
        peer: client.peer,
        caller: client.caller.map(Arc::new),
        certificates: client.certificates.into(),
        socket: client.socket,
        planned: None,
    };
    let (router, streams) = (Arc::new(router), client.streams);
    let service = service_fn(move |request: http::Request<Incoming>| {
        let (router, origin, streams) = (router.clone(), origin.clone(), streams.clone());
        async move {
            let (head, body) = request.into_parts();
            // Without a whole body no client is left to answer: the connection's own error says why.
            let body = whole_if_small(&head, body, limits.head_timeout).await?;
            // The request may have been buffered before the connection was cut.
            if origin.caller.as_ref().is_some_and(|c| c.revoked.is_cancelled()) {
                return Err(std::io::ErrorKind::PermissionDenied.into());
            }
            let request = http::Request::from_parts(head, body);
            Ok::<_, std::io::Error>(match streams.filter(|_| multiplex::is_offer(&request)) {
                Some(streams) => Box::pin(streams.accept(&router, request, origin)).await,
                None => dispatch(&router, request, origin).await,
            })
        }
    });
    let mut http = http1::Builder::new();
    http.half_close(true)
        .title_case_headers(true)
        .writev(false)
        .timer(TokioTimer::new())
        .header_read_timeout(limits.head_timeout)
        .max_buf_size(limits.head_bytes_max)
        .max_headers(limits.headers_max);
    let connection = http.serve_connection(TokioIo::new(io), service).with_upgrades();
    tokio::pin!(connection);
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = shutdown.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(reason) = ended {
        tracing::debug!(%reason, "client connection closed early");
    }
}

/// A body of stated and small size is read before anything is decided: an answer given while its bytes still lie unread in
/// the socket would be lost to the client with the reset that follows the close.
async fn whole_if_small(
    head: &http::request::Parts,
    body: Incoming,
    limit: Duration,
) -> std::io::Result<Body> {
    let length: Option<u64> = head
        .headers
        .get(http::header::CONTENT_LENGTH)
        .and_then(|v| v.to_str().ok()?.parse().ok());
    match length {
        Some(1..=SMALL_BODY_BYTES_MAX) => match tokio::time::timeout(limit, body.collect()).await {
            Ok(Ok(whole)) => Ok(Body::from(whole.to_bytes())),
            Ok(Err(error)) => Err(std::io::Error::new(
                std::io::ErrorKind::InvalidData,
                error.to_string(),
            )),
            Err(_) => Err(std::io::ErrorKind::TimedOut.into()),
        },
        _ => Ok(Body::new(body)),
    }
}
