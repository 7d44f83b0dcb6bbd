//! A gRPC channel over streams that the caller makes.

use crate::silence::{PING_TIMEOUT, SilenceLimit};
use hyper_util::rt::TokioIo;
use std::future::Future;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Channel, Endpoint, Uri};

/// A whole message, on either side. Sets and snapshots are cut into chunks well below it.
pub const MESSAGE_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How long a connection may take to come up, name, TCP and TLS together.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// What one stream may send that the other side has not read.
pub const STREAM_WINDOW: u32 = 1 << 20;
/// The same for all streams of a connection: so much that streams never wait for each other. Somebody who reads a service's
/// logs page by page must not keep the heartbeats from their manager.
pub const CONNECTION_WINDOW: u32 = 1 << 30;

/// Between pings on an idle connection of which there is one for each node, and for their answers. Longer than Docker's
/// heartbeat of 5 s, so that a session sends none.
pub const KEEPALIVE_SLOW: Duration = Duration::from_secs(7);
/// Bytes of one frame: a piece of a blob.
const FRAME: u32 = 256 << 10;

/// A channel to `addr` (`host:port`) that connects at its first call, and again after a connection broke. `connect`
/// makes the stream: TCP and TLS in production, whatever a test likes otherwise. A peer that died without a word is
/// noticed within three seconds.
pub fn lazy<F, Fut, S>(addr: &str, connect: F) -> Result<Channel, tonic::transport::Error>
where
    F: Fn(String) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = io::Result<S>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    with_keepalive(addr, Duration::from_secs(1), connect)
}

/// As [`lazy`], with a ping after `idle`. A dead peer is noticed within three times that.
pub fn with_keepalive<F, Fut, S>(
    addr: &str,
    idle: Duration,
    connect: F,
) -> Result<Channel, tonic::transport::Error>
where
    F: Fn(String) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = io::Result<S>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    open(addr, idle, idle * 2, connect)
}

/// As [`lazy`], for a connection that is closed after the silence that `limit` currently allows.
pub fn with_silence_limit<F, Fut, S>(
    addr: &str,
    limit: impl Fn() -> Duration + Clone + Send + Sync + 'static,
    connect: F,
) -> Result<Channel, tonic::transport::Error>
where
    F: Fn(String) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = io::Result<S>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    open(addr, KEEPALIVE_SLOW, PING_TIMEOUT, move |addr| {
        let (connecting, limit) = (connect(addr), limit.clone());
        async move { Ok(SilenceLimit::new(connecting.await?, limit)) }
    })
}

fn open<F, Fut, S>(
    addr: &str,
    idle: Duration,
    ping_timeout: Duration,
    connect: F,
) -> Result<Channel, tonic::transport::Error>
where
    F: Fn(String) -> Fut + Clone + Send + Sync + 'static,
    Fut: Future<Output = io::Result<S>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let endpoint = Endpoint::from_shared(format!("http://{addr}"))?
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(idle)
        .keep_alive_timeout(ping_timeout)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(FRAME);
    Ok(
        endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| {
            let connect = connect.clone();
            async move {
                let authority = uri.authority().map(|a| a.as_str().to_owned()).unwrap_or_default();
                connect(authority).await.map(TokioIo::new)
            }
        })),
    )
}
