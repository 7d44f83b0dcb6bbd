//! Streams that share one connection, independent of its transport.
//!
//! Kubernetes' clients have no flow control per stream. A full queue therefore stops the reading of the whole connection.

use bytes::Bytes;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::{CancellationToken, DropGuard};

pub(crate) const CHUNK_MAX: usize = 32 << 10;
/// The time that a client gets to open all streams that belong together.
pub(crate) const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// The time that a client gets to read the last output. Closing the socket earlier could reset it and discard that output.
pub(crate) const LINGER_TIMEOUT: Duration = Duration::from_secs(300);
const QUEUED_CHUNKS: usize = 8;
/// Larger than `QUEUED_CHUNKS`, so that blocked output does not block the replies to the client's frames, and thus its input.
const QUEUED_MESSAGES: usize = 256;
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
/// A server's pings have even ids.
const PROBE_ID: u32 = 2;

/// A message for the transport to write. Numbers are stream ids, except in `Ping`.
pub(crate) enum Outgoing {
    Accept(u32),
    Refuse(u32),
    Data(u32, Bytes, OwnedSemaphorePermit),
    Finish(u32),
    Ping(u32),
    Close,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    Stdin,
    Stdout,
    Stderr,
    Error,
    Resize,
    Data,
}

/// A stream's purpose. The port and the request id are for port forwarding.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Headers {
    pub kind: Option<Kind>,
    pub port: Option<u16>,
    pub request_id: Option<String>,
}

#[derive(Clone)]
pub(crate) struct Connection {
    queue: mpsc::Sender<Outgoing>,
    chunks: Arc<Semaphore>,
    pub disconnected: CancellationToken,
}

/// The session's end of a stream.
pub(crate) struct Stream {
    pub headers: Headers,
    pub input: mpsc::Receiver<Bytes>,
    pub output: Output,
    /// Releases the transport's end when dropped.
    pub guard: DropGuard,
}

/// The transport's end of a stream.
pub(crate) struct Input {
    sender: Option<mpsc::Sender<Bytes>>,
    pub ended: CancellationToken,
}

/// Sends a stream's data to the client.
#[derive(Clone)]
pub struct Output {
    pub(crate) id: u32,
    connection: Connection,
    /// Cancelled by a reset, a disconnect, or the session's end.
    pub(crate) ended: CancellationToken,
}

impl Connection {
    pub fn new() -> (Connection, mpsc::Receiver<Outgoing>) {
        let (queue, outgoing) = mpsc::channel(QUEUED_MESSAGES);
        let chunks = Arc::new(Semaphore::new(QUEUED_CHUNKS));
        (
            Connection {
                queue,
                chunks,
                disconnected: CancellationToken::new(),
            },
            outgoing,
        )
    }

    pub fn open(&self, id: u32, headers: Headers) -> (Stream, Input) {
        let (sender, input) = mpsc::channel(QUEUED_CHUNKS);
        let ended = self.disconnected.child_token();
        let output = Output {
            id,
            connection: self.clone(),
            ended: ended.clone(),
        };
        let stream = Stream {
            headers,
            input,
            output,
            guard: ended.clone().drop_guard(),
        };
        (
            stream,
            Input {
                sender: Some(sender),
                ended,
            },
        )
    }

    /// Queues a message, unless the connection is closed.
    pub async fn send(&self, message: Outgoing) {
        let _ = self.queue.send(message).await;
    }

    pub async fn close(&self) {
        self.send(Outgoing::Close).await;
    }
}

impl Input {
    /// Waits until the session has room for the data. Discards it if the session no longer reads.
    pub async fn deliver(&self, data: Bytes, connection: &Connection) {
        let Some(sender) = self.sender.as_ref().filter(|_| !data.is_empty()) else {
            return;
        };
        // While the socket is not read, only a failed write reveals that the client is gone.
        let probe = async {
            loop {
                tokio::time::sleep(PROBE_INTERVAL).await;
                connection.send(Outgoing::Ping(PROBE_ID)).await;
            }
        };
        tokio::select! {
            biased;
            _ = sender.send(data) => {}
            () = self.ended.cancelled() => {}
            () = probe => {}
        }
    }

    pub fn finish(&mut self) {
        self.sender = None;
    }
}

impl Output {
    /// Waits while the client is slow, and fails once it is gone.
    pub async fn send(&self, mut data: Bytes) -> io::Result<()> {
        while !data.is_empty() {
            self.send_chunk(data.split_to(data.len().min(CHUNK_MAX))).await?;
        }
        Ok(())
    }

    pub(crate) async fn send_chunk(&self, chunk: Bytes) -> io::Result<()> {
        let send = async {
            let permit = self.connection.chunks.clone().acquire_owned().await.ok()?;
            self.connection
                .queue
                .send(Outgoing::Data(self.id, chunk, permit))
                .await
                .ok()
        };
        let sent = self.ended.run_until_cancelled(send).await.flatten();
        sent.ok_or_else(|| io::ErrorKind::BrokenPipe.into())
    }

    pub(crate) async fn finish(&self) {
        if !self.ended.is_cancelled() {
            self.connection.send(Outgoing::Finish(self.id)).await;
        }
    }

    pub(crate) async fn refuse(&self) {
        self.connection.send(Outgoing::Refuse(self.id)).await;
    }
}
