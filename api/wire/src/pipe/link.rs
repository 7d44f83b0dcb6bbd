//! Moves a pipe's bytes over one call after another.
//!
//! Segments with data or an end are counted. Each side keeps those that the other has not acknowledged, and sends them again on
//! the next call. Nothing waits for an acknowledgement, so a peer of an earlier build, which sends none, is served as before.

use super::{Call, Pipe, SEGMENT_BYTES};
use crate::engines::Segment;
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;

/// Bytes that are discarded after their reader has gone, before the writer gets an error. An error at once would overtake the
/// reader's last words, such as the refusal of an upload.
const DISCARD_BYTES_MAX: usize = 16 << 20;
/// Unacknowledged bytes that are kept: more than the windows and queues of three calls in a row hold.
const KEPT_BYTES_MAX: usize = 8 << 20;
/// Bytes between two acknowledgements.
const ACKNOWLEDGE_BYTES: usize = 128 << 10;

/// How a call has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    Closed,
    /// The connection may continue on another call.
    Interrupted,
}

pub(super) struct Link {
    sending: Sending,
    receiving: Receiving,
    outbox: Mutex<Outbox>,
    pub stop: CancellationToken,
    closed: CancellationToken,
}

impl Link {
    /// `resumable` is None while the peer has not shown whether it can resume.
    pub fn new(stop: &CancellationToken, resumable: Option<bool>) -> (Link, Pipe) {
        let (stream, far) = tokio::io::duplex(SEGMENT_BYTES);
        let (from, to) = tokio::io::split(far);
        let (closed, dropped) = (stop.child_token(), CancellationToken::new());
        let complete = Arc::new(AtomicBool::new(false));
        let pipe = Pipe {
            stream,
            complete: complete.clone(),
            closed: closed.clone(),
            _dropped: dropped.clone().drop_guard(),
        };
        let link = Link {
            sending: Sending {
                from,
                ended: false,
                dropped,
            },
            receiving: Receiving {
                to,
                complete,
                current: Segment::default(),
                count: 0,
                unacknowledged: 0,
                discarded: 0,
            },
            outbox: Mutex::new(Outbox {
                resumable,
                ..Outbox::default()
            }),
            stop: stop.clone(),
            closed,
        };
        (link, pipe)
    }

    /// Tells the peer where to continue.
    pub fn acknowledgement(&self) -> Segment {
        self.receiving.acknowledgement()
    }

    /// Handles a segment that was read from the call before [`carry`](Self::carry).
    pub fn received(&mut self, segment: Segment) {
        self.receiving.take(segment);
    }

    /// Uses `call` until it ends, beginning with the segment numbered `next`. May be dropped and called again.
    pub async fn carry(&mut self, call: Call, next: u64) -> End {
        let Call { outgoing, incoming } = call;
        let weak = outgoing.downgrade();
        if !self.outbox.lock().has_all_from(next) {
            let _ = outgoing.try_send(close());
            return End::Closed;
        }
        let sending = self.sending.run(&self.outbox, outgoing, next);
        let receiving = self.receiving.run(&self.outbox, incoming, &weak);
        tokio::pin!(sending);
        let both = async {
            tokio::select! {
                end = receiving => end,
                end = async { sending.as_mut().await; std::future::pending::<End>().await } => end,
            }
        };
        let end = tokio::select! {
            // A stop also makes the pipe's owner drop it, which must not be sent as the regular end of its bytes.
            biased;
            () = self.stop.cancelled() => End::Closed,
            end = both => end,
        };
        if end == End::Closed
            && let Some(outgoing) = weak.upgrade()
        {
            // If this is lost, the peer finds out when it tries to resume, or gives up waiting for that.
            let _ = outgoing.try_send(close());
        }
        match self.outbox.lock().resumable {
            Some(true) => end,
            _ => End::Closed,
        }
    }

    /// The pipe's reader gets what has arrived, and then the end or an error.
    pub async fn finish(self) {
        let Link {
            sending,
            mut receiving,
            outbox,
            stop,
            closed,
        } = self;
        drop(outbox);
        let _ = receiving.to.shutdown().await;
        closed.cancel();
        let (mut rest, mut sink) = (sending.from.take(DISCARD_BYTES_MAX as u64), tokio::io::sink());
        stop.run_until_cancelled(tokio::io::copy(&mut rest, &mut sink))
            .await;
    }
}

pub(super) fn close() -> Segment {
    Segment {
        close: true,
        ..Segment::default()
    }
}

/// The memory that keeping a segment takes.
fn weight(segment: &Segment) -> usize {
    segment.data.len() + size_of::<Segment>()
}

/// Segments that the peer may not have yet.
#[derive(Default)]
struct Outbox {
    segments: VecDeque<Segment>,
    /// The number of the first one.
    first: u64,
    bytes: usize,
    resumable: Option<bool>,
}

impl Outbox {
    fn has_all_from(&self, number: u64) -> bool {
        (self.first..=self.first + self.segments.len() as u64).contains(&number)
    }

    fn get(&self, number: u64) -> Option<Segment> {
        let index = usize::try_from(number.checked_sub(self.first)?).ok()?;
        self.segments.get(index).cloned()
    }

    fn push(&mut self, segment: Segment) {
        let kept = match self.resumable {
            Some(false) => 0,
            _ => KEPT_BYTES_MAX,
        };
        while self.bytes > kept && self.pop() {}
        self.bytes += weight(&segment);
        self.segments.push_back(segment);
    }

    fn acknowledge(&mut self, count: u64) {
        while self.first < count && self.pop() {}
    }

    fn pop(&mut self) -> bool {
        let Some(segment) = self.segments.pop_front() else {
            return false;
        };
        self.first += 1;
        self.bytes -= weight(&segment);
        true
    }
}

struct Sending {
    from: ReadHalf<DuplexStream>,
    ended: bool,
    dropped: CancellationToken,
}

impl Sending {
    async fn run(&mut self, outbox: &Mutex<Outbox>, to: mpsc::Sender<Segment>, mut next: u64) {
        let mut buffer = BytesMut::new();
        loop {
            let kept = outbox.lock().get(next);
            let segment = match kept {
                Some(segment) => segment,
                None if self.ended => break,
                None => {
                    let segment = self.read(&mut buffer).await;
                    outbox.lock().push(segment.clone());
                    segment
                }
            };
            if to.send(segment).await.is_err() {
                return;
            }
            next += 1;
        }
        self.dropped.cancelled().await;
        let _ = to.send(close()).await;
    }

    async fn read(&mut self, buffer: &mut BytesMut) -> Segment {
        buffer.reserve(SEGMENT_BYTES);
        self.ended = !matches!(self.from.read_buf(buffer).await, Ok(1..));
        // A few bytes that are kept must not keep the whole buffer.
        let data = match buffer.len() < SEGMENT_BYTES / 2 {
            true => Bytes::copy_from_slice(buffer),
            false => buffer.split().freeze(),
        };
        buffer.clear();
        Segment {
            data,
            end: self.ended,
            ..Segment::default()
        }
    }
}

struct Receiving {
    to: WriteHalf<DuplexStream>,
    complete: Arc<AtomicBool>,
    /// What is left to deliver of the last segment.
    current: Segment,
    count: u64,
    unacknowledged: usize,
    discarded: usize,
}

impl Receiving {
    fn acknowledgement(&self) -> Segment {
        Segment {
            received: Some(self.count),
            ..Segment::default()
        }
    }

    fn take(&mut self, segment: Segment) {
        if segment.end || !segment.data.is_empty() {
            self.count += 1;
            self.unacknowledged += weight(&segment);
        }
        self.current = segment;
    }

    async fn run(
        &mut self,
        outbox: &Mutex<Outbox>,
        mut from: Streaming<Segment>,
        acknowledgements: &mpsc::WeakSender<Segment>,
    ) -> End {
        loop {
            self.deliver().await;
            if self.current.close || self.discarded >= DISCARD_BYTES_MAX {
                return End::Closed;
            }
            let Ok(Some(segment)) = from.message().await else {
                return End::Interrupted;
            };
            let mut outbox = outbox.lock();
            let resumable = *outbox.resumable.get_or_insert(segment.received.is_some());
            outbox.acknowledge(segment.received.unwrap_or(0));
            self.take(segment);
            if resumable
                && self.unacknowledged >= ACKNOWLEDGE_BYTES
                && let Some(to) = acknowledgements.upgrade()
                && to.try_send(self.acknowledgement()).is_ok()
            {
                self.unacknowledged = 0;
            }
        }
    }

    async fn deliver(&mut self) {
        while !self.current.data.is_empty() {
            if self.to.write_buf(&mut self.current.data).await.is_err() {
                self.discarded += std::mem::take(&mut self.current.data).len();
            }
        }
        if self.current.end {
            self.complete.store(true, Ordering::Release);
            let _ = self.to.shutdown().await;
        }
    }
}
