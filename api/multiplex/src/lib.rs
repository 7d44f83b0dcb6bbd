//! Many connections to the API on one byte stream, such as an ssh login.
//!
//! The client sends `GET /_ping` with `Upgrade: shoal-multiplex`. After a `101` both ends speak HTTP/2, and each `CONNECT`
//! stream stands for one connection. Any other daemon responds to the ping, and its connection remains usable.
//!
//! It never reads the bytes that it carries. `api/client` and `api/http` call it, and the latter has its tests. It uses h2
//! directly because hyper's upgraded streams cannot tell a half-close from a close.

mod stream;

use bytes::Bytes;
use std::io;
use std::time::Duration;
use stream::{Reader, Writer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

/// The value of the `Upgrade` header.
pub const PROTOCOL: &str = "shoal-multiplex";

/// Further streams wait.
const STREAMS_MAX: u32 = 1024;
/// Twice OpenSSH's window, so that a long link is as fast as without multiplexing.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// Bounds the daemon's memory for one client.
const SERVER_WINDOW_BYTES: u32 = 64 << 20;
/// HTTP/2's maximum: a command that merges logs leaves many streams unread.
const CLIENT_WINDOW_BYTES: u32 = u32::MAX >> 1;
const FRAME_BYTES: u32 = 64 << 10;
const HEADER_BYTES_MAX: u32 = 1 << 10;
/// How long input is discarded after the output has ended, so that an uploading client can read an early error.
const LINGER: Duration = Duration::from_secs(10);

/// The client's end.
pub struct Dialer(h2::client::SendRequest<Bytes>);

impl Dialer {
    /// Spawns the task that drives the link. It ends when the dialer and its streams are dropped.
    pub async fn start(link: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> io::Result<Dialer> {
        let handshake = h2::client::Builder::new()
            .initial_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CLIENT_WINDOW_BYTES)
            .initial_max_send_streams(STREAMS_MAX as usize)
            .max_frame_size(FRAME_BYTES)
            // Late frames of closed streams are normal, and must not end a long command.
            .max_local_error_reset_streams(None)
            .enable_push(false)
            .handshake(link);
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        // The streams report its error.
        tokio::spawn(connection);
        Ok(Dialer(sender))
    }

    /// Opens a connection without a round trip. Fails if the link has ended.
    pub async fn dial(&self) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>> {
        let request = http::Request::connect("docker:80")
            .body(())
            .map_err(io::Error::other)?;
        let mut sender = self.0.clone().ready().await.map_err(io::Error::other)?;
        let (response, output) = sender.send_request(request, false).map_err(io::Error::other)?;
        Ok(tokio::io::join(Reader::Opening(response), Writer(output)))
    }
}

/// Relays each of the client's streams to a connection from `connect`. After `shutdown`, only open streams continue.
pub async fn serve<F, S>(
    link: impl AsyncRead + AsyncWrite + Unpin,
    connect: impl Fn() -> F,
    shutdown: impl Future<Output = ()>,
) -> Result<(), h2::Error>
where
    F: Future<Output = Option<S>> + Send + 'static,
    S: AsyncRead + AsyncWrite + Send + 'static,
{
    let mut link = h2::server::Builder::new()
        .initial_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(SERVER_WINDOW_BYTES)
        .max_concurrent_streams(STREAMS_MAX)
        .max_pending_accept_reset_streams(STREAMS_MAX as usize)
        .max_frame_size(FRAME_BYTES)
        .max_header_list_size(HEADER_BYTES_MAX)
        .max_local_error_reset_streams(None)
        .handshake(link)
        .await?;
    let (mut shutdown, mut is_open) = (std::pin::pin!(shutdown), true);
    loop {
        let accepted = tokio::select! {
            accepted = link.accept() => accepted,
            () = &mut shutdown, if is_open => {
                is_open = false;
                link.graceful_shutdown();
                continue;
            }
        };
        let Some((request, mut respond)) = accepted.transpose()? else {
            return Ok(());
        };
        // Fails if the client has closed the stream already.
        let Ok(output) = respond.send_response(http::Response::new(()), false) else {
            continue;
        };
        let (reader, mut writer) = (Reader::Open(request.into_body(), Bytes::new()), Writer(output));
        let connecting = connect();
        tokio::spawn(async move {
            let server = tokio::select! {
                server = connecting => server,
                () = writer.closed() => None,
            };
            if let Some(server) = server {
                relay(reader, writer, server).await;
            }
        });
    }
}

/// A half-close reaches the server as a half-close. A reset, or the end of the link, closes its connection.
async fn relay(from_client: Reader, mut to_client: Writer, server: impl AsyncRead + AsyncWrite) {
    let (mut from_server, mut to_server) = tokio::io::split(server);
    let mut from_client = BufReader::with_capacity(FRAME_BYTES as usize, from_client);
    let input = async {
        let _ = tokio::io::copy_buf(&mut from_client, &mut to_server).await;
        let _ = to_server.shutdown().await;
        std::future::pending().await
    };
    let output = async {
        let mut buffer = vec![0; FRAME_BYTES as usize];
        loop {
            let count = tokio::select! {
                read = from_server.read(&mut buffer) => read.unwrap_or(0),
                () = to_client.closed() => 0,
            };
            if count == 0 || to_client.write_all(&buffer[..count]).await.is_err() {
                break;
            }
        }
    };
    tokio::select! {
        () = input => {}
        () = output => {}
    }
    drop((from_server, to_server));
    let _ = to_client.shutdown().await;
    let _ = tokio::time::timeout(
        LINGER,
        tokio::io::copy_buf(&mut from_client, &mut tokio::io::sink()),
    )
    .await;
}
