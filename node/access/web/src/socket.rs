//! `/ws`: one WebSocket for all streams of a page, since a browser opens only six connections to a host.
//!
//! ```text
//! page                                              server
//! {"Token"}                                    →
//! {"Open": N, "Method", "Path", "Body"?, "Upgrade"?} →
//!                                              ←    {"Opened": N, "Status"}
//! N (4 bytes, big-endian) + input, if upgraded ⇄    N + output
//! {"Close": N}                                 ⇄    {"Closed": N, "Error"?}
//!                                              ←    {"Ping": true}
//! ```
//!
//! All output shares one short queue, so a page that reads slowly slows its streams down.

use crate::connection::Visitor;
use crate::login;
use crate::reply::{self, Refusal, Reply, header_text, set_header};
use crate::sessions::Session;
use crate::stream::{Open, Output, Stream};
use bytes::Buf;
use futures_util::stream::{SplitSink, SplitStream};
use futures_util::{SinkExt, StreamExt};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Message, Role, WebSocketConfig};

pub(crate) const STREAMS_MAX: usize = 64;
pub(crate) const MESSAGE_BYTES_MAX: usize = 256 << 10;
const READ_BUFFER_BYTES: usize = 8 << 10;
const QUEUE_LENGTH: usize = 16;
const TOKEN_TIMEOUT: Duration = Duration::from_secs(5);
/// The page marks its figures as stale when it misses two.
const PING_INTERVAL: Duration = Duration::from_secs(3);
/// A browser that neither reads nor responds to pings for this long is gone.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// A close code and its reason.
#[derive(Clone, Copy)]
struct Close(u16, &'static str);

const GONE: Close = Close(1001, "");
const INVALID: Close = Close(1008, "invalid message");
const NO_TOKEN: Close = Close(1008, "the first message must be the token");
const TOO_MANY: Close = Close(1013, "too many pages share this session");
const SESSION_ENDED: Close = Close(4401, "the session has ended");

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Hello {
    token: String,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Command {
    Open(Open),
    Close {
        #[serde(rename = "Close")]
        id: u32,
    },
}

/// The response to the opening handshake.
pub(crate) fn accept(headers: &HeaderMap) -> Reply {
    let is_websocket = header_text(headers, header::UPGRADE).eq_ignore_ascii_case("websocket");
    let key = headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| is_websocket);
    let accept = key.and_then(|key| HeaderValue::try_from(derive_accept_key(key.as_bytes())).ok());
    let accept =
        accept.ok_or_else(|| Refusal::new(StatusCode::BAD_REQUEST, "expected a WebSocket handshake"))?;
    let mut response = reply::empty(StatusCode::SWITCHING_PROTOCOLS);
    set_header(&mut response, header::CONNECTION, "Upgrade");
    set_header(&mut response, header::UPGRADE, "websocket");
    response
        .headers_mut()
        .insert(header::SEC_WEBSOCKET_ACCEPT, accept);
    Ok(response)
}

pub(crate) async fn serve(io: TokioIo<Upgraded>, visitor: &Visitor) {
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_message_size(Some(MESSAGE_BYTES_MAX))
        .max_frame_size(Some(MESSAGE_BYTES_MAX));
    let socket = Socket::from_raw_socket(io, Role::Server, Some(config)).await;
    let (mut sink, mut source) = socket.split();
    let Close(code, reason) = serve_session(&mut sink, &mut source, visitor).await;
    let frame = CloseFrame {
        code: code.into(),
        reason: reason.into(),
    };
    let _ = timeout(CLOSE_TIMEOUT, async {
        let _ = sink.send(Message::Close(Some(frame))).await;
        // Closing with unread input would reset the connection, and the page would miss the code.
        while let Some(Ok(_)) = source.next().await {}
    })
    .await;
}

async fn serve_session(
    sink: &mut SplitSink<Socket, Message>,
    source: &mut SplitStream<Socket>,
    visitor: &Visitor,
) -> Close {
    let Ok(Some(Ok(Message::Text(hello)))) = timeout(TOKEN_TIMEOUT, source.next()).await else {
        return NO_TOKEN;
    };
    let Ok(Hello { token }) = serde_json::from_str(&hello) else {
        return NO_TOKEN;
    };
    let Ok(session) = login::authenticate(visitor, &token) else {
        return SESSION_ENDED;
    };
    let Ok(_permit) = session.sockets.try_acquire() else {
        return TOO_MANY;
    };
    let (output, queue) = mpsc::channel(QUEUE_LENGTH);
    tokio::select! {
        biased;
        () = session.ended.cancelled() => SESSION_ENDED,
        close = read(source, visitor, &session, output) => close,
        () = write(sink, queue) => GONE,
    }
}

/// Executes the page's messages. Its streams end when this future is dropped.
async fn read(
    source: &mut SplitStream<Socket>,
    visitor: &Visitor,
    session: &Arc<Session>,
    queue: mpsc::Sender<Message>,
) -> Close {
    let mut streams: BTreeMap<u32, Stream> = BTreeMap::new();
    let output = |id| Output::new(id, queue.clone());
    while let Ok(Some(message)) = timeout(SILENCE_TIMEOUT, source.next()).await {
        // The browser's responses to pings keep the session of an open page from expiring as idle.
        session.mark_used();
        streams.retain(|_, stream| stream.is_open());
        match message {
            Ok(Message::Text(text)) => match serde_json::from_str(&text) {
                Ok(Command::Close { id }) => drop(streams.remove(&id)),
                Ok(Command::Open(open)) if streams.contains_key(&open.id) => return INVALID,
                Ok(Command::Open(open)) if streams.len() >= STREAMS_MAX => {
                    let error = format!("could not open the stream: {STREAMS_MAX} streams are open");
                    output(open.id).close(Err(error)).await;
                }
                Ok(Command::Open(open)) => {
                    let id = open.id;
                    streams.insert(
                        id,
                        Stream::open(open, visitor.clone(), session.clone(), output(id)),
                    );
                }
                Err(_) => return INVALID,
            },
            Ok(Message::Binary(mut input)) if input.len() >= 4 => {
                let id = input.get_u32();
                if let Some(stream) = streams.get(&id)
                    && let Err(error) = stream.write(input).await
                {
                    streams.remove(&id);
                    output(id).close(Err(error)).await;
                }
            }
            Ok(Message::Ping(_) | Message::Pong(_)) => {}
            Ok(Message::Close(_)) => break,
            Ok(_) | Err(_) => return INVALID,
        }
    }
    GONE
}

/// Sends the queue and the pings, until the browser is gone.
async fn write(sink: &mut SplitSink<Socket, Message>, mut queue: mpsc::Receiver<Message>) {
    let mut pings = tokio::time::interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let mut batch = Vec::new();
        tokio::select! {
            count = queue.recv_many(&mut batch, QUEUE_LENGTH) => if count == 0 { return },
            // A script cannot see the protocol's ping, and a background tab's script may be too slow to respond.
            _ = pings.tick() => batch.extend([Message::Ping(Default::default()), Message::text(r#"{"Ping":true}"#)]),
        }
        let mut batch = futures_util::stream::iter(batch).map(Ok);
        if !matches!(
            timeout(SILENCE_TIMEOUT, sink.send_all(&mut batch)).await,
            Ok(Ok(()))
        ) {
            return;
        }
    }
}
