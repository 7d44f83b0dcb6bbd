//! How a route takes over the connection that its request came on: `101`, then bytes both ways.
//!
//! Attach and exec join the client to a process ([`Takeover::join`], [`Takeover::start`]). A route with a protocol of its
//! own, such as gRPC after `Upgrade: h2c`, gets the bare connection from [`Takeover::serve`]:
//!
//! ```ignore
//! async fn grpc(State(api): Api, mut request: Request) -> Answer {
//!     let takeover = Takeover::of(&mut request)?;
//!     if takeover.protocol() != "h2c" {
//!         return Err(Error::invalid("…").into());
//!     }
//!     Ok(takeover.serve(async move |connection| api.builds.serve_grpc(Box::new(connection)).await))
//! }
//! ```

use crate::connection::Origin;
use crate::cut::{self, Format, Source};
use crate::frames::{END, END_FRAME, MULTIPLEXED, content_type, frame};
use crate::reply::{Answer, Failure};
use axum::body::Body;
use axum::response::Response;
use http::{HeaderValue, StatusCode, header};
use hyper::ext::ReasonPhrase;
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use shoal_api_backend::{ApiVersion, Attached, Duplex, Error};
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Bytes of one piece on its way between client and process: at first, and where there are many.
const COPY_BYTES: usize = 16 << 10;
const COPY_BYTES_MAX: usize = 128 << 10;
/// How long input is discarded after the output has ended.
const DRAIN_MAX: Duration = Duration::from_secs(2);
/// For ending the input of a client that has left. Its container may never start.
pub(crate) const INPUT_END_TIMEOUT: Duration = Duration::from_secs(10);

/// A client's bytes, and those for it.
pub(crate) type Connection = TokioIo<Upgraded>;

/// The right to take over the connection that a request came on.
pub(crate) struct Takeover {
    upgrade: OnUpgrade,
    origin: Origin,
    protocol: HeaderValue,
    wants_end_frame: bool,
}

impl Takeover {
    /// Refused where HTTP/1.1 is not spoken. A request without `Upgrade` has this right on the paths of attach and exec only.
    pub fn of(request: &mut http::Request<Body>) -> Result<Self, Failure> {
        let protocol = request.headers().get(header::UPGRADE).cloned();
        let upgrade = request.extensions_mut().remove::<OnUpgrade>();
        let origin = request.extensions().get::<Origin>().cloned();
        match (upgrade, origin) {
            (Some(upgrade), Some(origin)) => Ok(Self {
                upgrade,
                origin,
                protocol: protocol.unwrap_or(HeaderValue::from_static("tcp")),
                wants_end_frame: request.headers().contains_key(END_FRAME),
            }),
            _ => Err(Error::invalid("could not upgrade the connection: HTTP/1.1 is required").into()),
        }
    }

    /// What the client wants to speak from now on, in its own spelling.
    pub fn protocol(&self) -> &str {
        self.protocol.to_str().unwrap_or_default()
    }

    pub fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Answers `101`, and then runs `serve` over the connection. It gets whatever the client has sent behind its request; a
    /// client that goes at once is read as an end. The connection is closed when `serve` drops it.
    pub fn serve<F>(self, serve: impl FnOnce(Connection) -> F + Send + 'static) -> Response
    where
        F: Future<Output = ()> + Send + 'static,
    {
        self.origin.exchange.take_over();
        let upgrade = self.upgrade;
        shoal_node_spawn::spawn(async move {
            match upgrade.await {
                Ok(connection) => serve(TokioIo::new(connection)).await,
                Err(reason) => {
                    tracing::debug!(%reason, "client disconnected before the connection upgrade")
                }
            }
        });
        let mut response = Response::new(Body::empty());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        let headers = response.headers_mut();
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, self.protocol);
        response
    }

    /// Replies, and joins the two ends until both have ended.
    pub fn join(self, attached: Attached, version: ApiVersion) -> Answer {
        let kind = content_type(attached.tty, version);
        Ok(self.reply(kind, std::future::ready(attached)))
    }

    /// Replies, and then does `start`: the other end of the connection. What fails after a takeover can be said in the
    /// stream only. The reply goes first, as with Docker: clients over TCP that read it through a buffer must not find
    /// output behind it.
    pub fn start(
        self,
        tty: bool,
        version: ApiVersion,
        start: impl Future<Output = shoal_api_backend::Result<Attached>> + Send + 'static,
    ) -> Answer {
        let far = async move {
            start.await.unwrap_or_else(|error| {
                let text = format!("{}\r\n", shoal_api_types::os_error::reword(&error.message));
                let bytes = if tty { text.into_bytes() } else { frame(1, &text) };
                let stream = tokio::io::join(std::io::Cursor::new(bytes), tokio::io::sink());
                Attached {
                    tty,
                    stream: Box::new(stream),
                }
            })
        };
        Ok(self.reply(content_type(tty, version), far))
    }

    fn reply(self, kind: &'static str, far: impl Future<Output = Attached> + Send + 'static) -> Response {
        let (origin, wants_end_frame) = (self.origin.clone(), self.wants_end_frame);
        let mut response = self.serve(move |connection| async move {
            let Attached { tty, stream } = far.await;
            let output = if wants_end_frame {
                Output::WithEndFrame { tty }
            } else {
                Output::Plain
            };
            pump(connection, &origin, stream, output).await
        });
        let kind = if wants_end_frame { MULTIPLEXED } else { kind };
        if wants_end_frame {
            response
                .headers_mut()
                .insert(END_FRAME, HeaderValue::from_static("1"));
        }
        response
            .extensions_mut()
            .insert(ReasonPhrase::from_static(b"UPGRADED"));
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
        response
    }
}

/// How output reaches the client.
pub(crate) enum Output {
    Plain,
    WithEndFrame {
        tty: bool,
    },
    /// It comes from another node.
    Relayed(Source, Format),
}

/// Copies until the output has ended or the client has gone. The end of the client's bytes closes stdin and leaves the
/// output alone. So does a client that leaves, as in Docker, but not the loss of a node on the way.
pub(crate) async fn pump(client: Connection, origin: &Origin, process: impl Duplex, output: Output) {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_process, mut to_process) = tokio::io::split(process);
    let input = async {
        let _ = copy(&mut from_client, &mut to_process, false).await;
        if origin.may_end_input() {
            let _ = to_process.shutdown().await;
        }
        origin.closed().await
    };
    let output = async {
        let _ = to_client.flush().await;
        origin.all_read().await;
        // After an error, the client has gone or misses its end frame.
        let _ = match output {
            Output::Plain => copy(&mut from_process, &mut to_client, false).await,
            Output::WithEndFrame { tty } => match copy(&mut from_process, &mut to_client, tty).await {
                Ok(()) => to_client.write_all(&frame(END, "")).await,
                failed => failed,
            },
            Output::Relayed(source, format) => {
                cut::copy(source, format, &mut from_process, &mut to_client).await
            }
        };
        let _ = to_client.shutdown().await;
    };
    tokio::select! {
        () = input => {}
        () = output => {}
    }
    if origin.may_end_input() {
        let _ = tokio::time::timeout(INPUT_END_TIMEOUT, to_process.shutdown()).await;
    }
    drop((from_process, to_process));
    // A close with unread input is a reset, which the client would report instead of the process's exit code.
    let _ = tokio::time::timeout(DRAIN_MAX, copy(&mut from_client, &mut tokio::io::sink(), false)).await;
}

/// Copies and flushes what it has whenever it would have to wait; ends at the end or at the first error.
async fn copy(
    from: &mut (impl tokio::io::AsyncRead + Unpin),
    to: &mut (impl tokio::io::AsyncWrite + Unpin),
    adds_frames: bool,
) -> io::Result<()> {
    let mut buffer = vec![0; COPY_BYTES];
    loop {
        let count = match from.read(&mut buffer).await {
            Ok(0) => return Ok(()),
            // A process that leaves input unread ends in this way, after all its output.
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Ok(()),
            read => read?,
        };
        match adds_frames {
            true => to.write_all(&frame(1, &buffer[..count])).await?,
            false => to.write_all(&buffer[..count]).await?,
        }
        to.flush().await?;
        // Much comes: fewer, larger pieces.
        if count == buffer.len() && count < COPY_BYTES_MAX {
            buffer = vec![0; count * 2];
        }
    }
}
