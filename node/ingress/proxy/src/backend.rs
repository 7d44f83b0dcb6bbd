//! A task's address, with its idle connections and its last failure.
//!
//! A connection carries one request at a time, also with HTTP/2, so that no client can use up a window or a stream limit
//! that it shares with others.

use crate::backend_stream::{BackendStream, Pulse};
use crate::backend_tls;
use crate::body::Upload;
use crate::ending::{Line, Lines};
use crate::health::{Fault, Seen};
use crate::probe::Monitor;
use crate::shared::now_ms;
use crate::workers::PerWorker;
use futures_util::TryFutureExt;
use futures_util::future::Either;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::{TrySendError, http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use parking_lot::Mutex;
use shoal_node_ingress_protocol::Limits;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};

/// For each worker and class.
const IDLE_MAX: usize = 512;
/// Also bounds a response's head.
const BUFFER_BYTES_MAX: usize = 128 << 10;
const WINDOW_BYTES: u32 = 256 << 10;
/// The only stream never fills it, but h2 derives from it how many small frames may be unread.
const CONNECTION_WINDOW_BYTES: u32 = 512 * WINDOW_BYTES;
/// A refusal costs the next request little, unlike a timeout.
const AVOID_REFUSING_MS: u64 = 1_000;
const AVOID_SILENT_MS: u64 = 10_000;

pub struct Backend {
    pub address: SocketAddr,
    pub h2c: bool,
    pub tls: bool,
    /// Names its task in the cookies of sticky sessions.
    pub token: u64,
    pub seen: PerWorker<Seen>,
    /// Each request that waits for its response has a clone.
    waiting: PerWorker<Arc<()>>,
    /// Only the main thread uses it.
    pub monitor: Mutex<Monitor>,
    pub lines: Lines,
    /// 0 after a successful connect.
    avoided_until_ms: AtomicU64,
    /// The monitor's verdict.
    failing: AtomicBool,
    /// When that began, if it accepts the requests that it fails; otherwise 0.
    errors_since_ms: AtomicU64,
    /// The last second in which most of its visitors' requests succeeded; 0 before the first.
    served_ms: AtomicU64,
    /// By class, the most recently used last.
    idle: PerWorker<[Vec<Connection>; 3]>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// HTTP/1.1 for requests that can be sent again.
    Repeatable,
    Http1,
    Http2,
}

pub struct Connection {
    pub class: Class,
    pub pulse: Pulse,
    sender: Sender,
    line: Arc<Line>,
    expires_ms: u64,
}

enum Sender {
    Http1(http1::SendRequest<Upload>),
    Http2(http2::SendRequest<Upload>),
}

impl Class {
    /// A request that cannot be repeated must not cross the task's close of an idle connection, so it takes only one that
    /// is younger than any usual keep-alive timeout.
    fn idle_ms(self) -> u64 {
        if self == Self::Repeatable { 30_000 } else { 500 }
    }

    /// The time before the first keep-alive probe, and the limit for data that the task's host does not acknowledge. That
    /// includes a body that the task is not reading yet. A repeatable request moves on sooner if it can, and so needs early probes.
    fn ack_timeouts(self) -> (Duration, Duration) {
        let (idle, limit) = if self == Self::Repeatable {
            (2, 20)
        } else {
            (24, 60)
        };
        (Duration::from_secs(idle), Duration::from_secs(limit))
    }
}

impl Backend {
    pub fn new(address: SocketAddr, h2c: bool) -> Self {
        Self {
            address,
            h2c,
            tls: false,
            token: 0,
            seen: PerWorker::default(),
            waiting: PerWorker::default(),
            monitor: Mutex::default(),
            lines: Lines::default(),
            avoided_until_ms: 0.into(),
            failing: false.into(),
            errors_since_ms: 0.into(),
            served_ms: 0.into(),
            idle: PerWorker::default(),
        }
    }

    pub fn avoided_until_ms(&self) -> u64 {
        self.avoided_until_ms.load(Relaxed)
    }

    pub fn is_avoided(&self) -> bool {
        let until = self.avoided_until_ms();
        until != 0 && now_ms() < until
    }

    pub fn is_failing(&self) -> bool {
        self.failing.load(Relaxed)
    }

    pub fn errors_since_ms(&self) -> Option<u64> {
        Some(self.errors_since_ms.load(Relaxed)).filter(|since| *since != 0)
    }

    pub fn has_served_within(&self, ms: u64) -> bool {
        let served = self.served_ms.load(Relaxed);
        served != 0 && now_ms() < served + ms
    }

    pub fn set_failing(&self, fault: Option<Fault>) {
        self.failing.store(fault.is_some(), Relaxed);
        let has_errors = fault.is_some_and(|fault| !fault.is_of_connect());
        let since = has_errors.then(|| self.errors_since_ms().unwrap_or_else(now_ms));
        self.errors_since_ms.store(since.unwrap_or(0), Relaxed);
    }

    /// The request counts as waiting until the result is dropped.
    pub fn begin_request(&self, class: Class) -> Arc<()> {
        let mut seen = self.seen.own();
        (seen.requested, seen.http2) = (true, class == Class::Http2);
        self.waiting.own().clone()
    }

    pub fn take_seen(&self) -> Seen {
        let parts = self.seen.all().map(|mut part| std::mem::take(&mut *part));
        let mut seen = parts.fold(Seen::default(), Seen::merge);
        let waiting = self.waiting.all().map(|part| Arc::strong_count(&part) as u32 - 1);
        seen.waiting = waiting.sum();
        if seen.good > seen.failed {
            self.served_ms.store(now_ms(), Relaxed);
        }
        seen
    }

    pub fn take(&self, class: Class) -> Option<Connection> {
        let (mut idle, now) = (self.idle.own(), now_ms());
        std::iter::from_fn(|| idle[class as usize].pop()).find(|connection| connection.is_usable(now))
    }

    pub fn keep(&self, mut connection: Connection) {
        connection.expires_ms = now_ms() + connection.class.idle_ms();
        let idle = &mut self.idle.own()[connection.class as usize];
        if idle.len() < IDLE_MAX {
            idle.push(connection);
        }
    }

    pub fn close_expired(&self) {
        let now = now_ms();
        for mut idle in self.idle.all() {
            idle.iter_mut()
                .for_each(|list| list.retain(|connection| now < connection.expires_ms));
        }
    }

    pub fn close_idle(&self) {
        self.idle
            .all()
            .for_each(|mut idle| idle.iter_mut().for_each(Vec::clear));
    }

    pub async fn connect(&self, class: Class, limits: &Limits) -> io::Result<Connection> {
        let stream = BackendStream::connect(
            self.address,
            Duration::from_millis(limits.connect_ms),
            class.ack_timeouts(),
        )
        .await;
        let until = match &stream {
            Ok(_) => 0,
            Err(error) if error.kind() == ErrorKind::ConnectionRefused => now_ms() + AVOID_REFUSING_MS,
            Err(_) => now_ms() + AVOID_SILENT_MS,
        };
        self.avoided_until_ms.store(until, Relaxed);
        let stream = stream.inspect_err(|error| self.seen.own().fail(Fault::of_connect(error), false))?;
        let line = self.lines.add(stream.socket());
        let pulse = Pulse(stream.socket());
        let sender = if self.tls {
            let stream = backend_tls::connect(stream, self.address.ip(), class == Class::Http2).await;
            let stream = stream.map_err(|error| {
                self.avoided_until_ms.store(now_ms() + AVOID_REFUSING_MS, Relaxed);
                self.seen.own().fail(Fault::Broken, false);
                io::Error::new(ErrorKind::InvalidData, format!("no TLS handshake: {error}"))
            })?;
            handshake(TokioIo::new(stream), class).await
        } else {
            handshake(TokioIo::new(stream), class).await
        };
        let sender = sender.map_err(io::Error::other)?;
        Ok(Connection {
            class,
            pulse,
            sender,
            line,
            expires_ms: 0,
        })
    }
}

async fn handshake(
    stream: TokioIo<impl AsyncRead + AsyncWrite + Unpin + Send + 'static>,
    class: Class,
) -> hyper::Result<Sender> {
    if class == Class::Http2 {
        let (sender, connection) = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .max_send_buf_size(BUFFER_BYTES_MAX)
            .max_header_list_size(BUFFER_BYTES_MAX as u32)
            .handshake(stream)
            .await?;
        tokio::spawn(connection);
        return Ok(Sender::Http2(sender));
    }
    let (sender, connection) = http1::Builder::new()
        .max_buf_size(BUFFER_BYTES_MAX)
        .max_headers(crate::headers::COUNT_MAX)
        // The client gets them in their regular form, so it cannot read them differently.
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .handshake(stream)
        .await?;
    tokio::spawn(connection.with_upgrades());
    Ok(Sender::Http1(sender))
}

impl Connection {
    /// The error has the request if none of it was sent.
    pub fn send(
        &mut self,
        request: Request<Upload>,
    ) -> impl Future<Output = Result<Response<Incoming>, TrySendError<Request<Upload>>>> + use<> {
        let note_response = self.line.begin(&request);
        let sent = match &mut self.sender {
            Sender::Http1(sender) => Either::Left(sender.try_send_request(request)),
            Sender::Http2(sender) => Either::Right(sender.try_send_request(request)),
        };
        sent.inspect_ok(note_response)
    }

    fn is_usable(&self, now_ms: u64) -> bool {
        now_ms < self.expires_ms
            && match &self.sender {
                Sender::Http1(sender) => sender.is_ready(),
                Sender::Http2(sender) => sender.is_ready(),
            }
    }
}
