//! The HTTP server of the metrics address and of the metrics plugins' socket.

use async_trait::async_trait;
use futures_util::{Stream, StreamExt, stream};
use http::{HeaderValue, Request, Response, StatusCode, header};
use hyper::body::{Body, Bytes, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use shoal_api_backend::{Error, Result};
use shoal_api_types::monitor::TargetGroup;
use shoal_node_metrics::{CONTENT_TYPE, Text};
use std::convert::Infallible;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

const SCRAPERS_MAX: usize = 16;
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Less than a piece of a [`Text`], so that each is sent and freed before the next is assembled.
const BUFFER_BYTES_MAX: usize = 64 << 10;
const TEXT: &str = "text/plain; charset=utf-8";

#[async_trait]
pub(crate) trait Pages: Send + Sync + 'static {
    async fn metrics(self: Arc<Self>) -> Result<Text>;
    /// `reached` is the `HOST:PORT` that the client has used.
    async fn targets(&self, reached: Option<&str>) -> Result<Vec<TargetGroup>>;
}

/// Binds the address, then serves in the background until `end`.
pub(crate) async fn serve(address: &str, pages: Arc<dyn Pages>, end: CancellationToken) -> io::Result<()> {
    let listener = TcpListener::bind(address).await?;
    tracing::info!(address, "serving metrics");
    let connections = stream::poll_fn(move |cx| {
        let accepted = listener.poll_accept(cx).map_ok(|(socket, _)| {
            // Otherwise the end of a response may wait for a delayed acknowledgement.
            let _ = socket.set_nodelay(true);
            socket
        });
        accepted.map(Some)
    });
    serve_connections(connections, pages, end);
    Ok(())
}

pub(crate) fn serve_on_socket(path: &Path, pages: Arc<dyn Pages>) -> io::Result<()> {
    shoal_node_os::file::remove(path)?;
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, Permissions::from_mode(0o600))?;
    let connections =
        stream::poll_fn(move |cx| listener.poll_accept(cx).map_ok(|(socket, _)| socket).map(Some));
    serve_connections(connections, pages, CancellationToken::new());
    Ok(())
}

fn serve_connections<S: AsyncRead + AsyncWrite + Send + Unpin + 'static>(
    mut connections: impl Stream<Item = io::Result<S>> + Send + Unpin + 'static,
    pages: Arc<dyn Pages>,
    end: CancellationToken,
) {
    shoal_node_metrics::enable();
    shoal_node_spawn::spawn(end.clone().run_until_cancelled_owned(async move {
        let scrapers = Arc::new(Semaphore::new(SCRAPERS_MAX));
        while let Ok(permit) = scrapers.clone().acquire_owned().await {
            let Some(Ok(socket)) = connections.next().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let pages = pages.clone();
            shoal_node_spawn::spawn(end.clone().run_until_cancelled_owned(async move {
                let service = service_fn(move |request| respond(request, pages.clone()));
                let connection = http1::Builder::new()
                    .timer(TokioTimer::new())
                    .header_read_timeout(HEAD_TIMEOUT)
                    .max_buf_size(BUFFER_BYTES_MAX)
                    .serve_connection(TokioIo::new(socket), service);
                let _ = connection.await;
                drop(permit);
            }));
        }
    }));
}

async fn respond(request: Request<Incoming>, pages: Arc<dyn Pages>) -> Result<Response<Pieces>, Infallible> {
    let (request, _) = request.into_parts();
    let page = match request.uri.path() {
        "/metrics" => pages.metrics().await.map(|text| (CONTENT_TYPE, text)),
        "/targets" => {
            let reached = request
                .headers
                .get(header::HOST)
                .and_then(|host| host.to_str().ok());
            let groups = pages.targets(reached).await;
            let json = groups.and_then(|groups| serde_json::to_string(&groups).map_err(Error::internal));
            json.map(|json| ("application/json", Text::from(json)))
        }
        _ => {
            return Ok(response(
                StatusCode::NOT_FOUND,
                TEXT,
                Text::from("404 page not found\n".to_owned()),
            ));
        }
    };
    Ok(match page {
        Ok((kind, body)) => response(StatusCode::OK, kind, body),
        Err(error) => response(
            StatusCode::SERVICE_UNAVAILABLE,
            TEXT,
            Text::from(format!("{error}\n")),
        ),
    })
}

fn response(status: StatusCode, kind: &'static str, body: Text) -> Response<Pieces> {
    let mut response = Response::new(Pieces(body));
    *response.status_mut() = status;
    let kind = HeaderValue::from_static(kind);
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

/// A body of known length, which is assembled only as fast as the client reads it.
struct Pieces(Text);

impl Body for Pieces {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let piece = Iterator::next(&mut self.get_mut().0);
        Poll::Ready(piece.map(|piece| Ok(Frame::data(Bytes::from(piece)))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.bytes_left() == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.bytes_left() as u64)
    }
}
