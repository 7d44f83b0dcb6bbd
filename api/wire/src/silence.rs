//! Fails a connection whose peer has been silent for too long.
//!
//! HTTP/2's keepalive sends the pings. Its own timeout is not used, because that is fixed when the connection opens, and ignores
//! other data that arrives ahead of the response.

use crate::channel::KEEPALIVE_SLOW;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};

/// HTTP/2's timeout for a ping on a [`SilenceLimit`]: in effect, none.
pub const PING_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

/// A stream on which a ping is sent after [`KEEPALIVE_SLOW`] of silence. One task must both read and write it.
pub struct SilenceLimit<S> {
    stream: S,
    limit: Box<dyn Fn() -> Duration + Send + Sync>,
    last_read: Instant,
    /// The last [`KEEPALIVE_SLOW`] of the limit has begun. It is timed separately, so that a process which was stalled itself
    /// still waits for the response to a ping.
    is_last_wait: bool,
    timer: Pin<Box<Sleep>>,
}

impl<S> SilenceLimit<S> {
    /// `limit` may change while the connection is open. The peer always has the time to respond to a ping.
    pub fn new(stream: S, limit: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self {
            stream,
            limit: Box::new(limit),
            last_read: Instant::now(),
            is_last_wait: false,
            timer: Box::pin(sleep(KEEPALIVE_SLOW)),
        }
    }

    /// Replaces a pending result with an error once the limit has passed.
    fn check<T>(&mut self, cx: &mut Context<'_>, result: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if result.is_ready() {
            return result;
        }
        loop {
            ready!(self.timer.as_mut().poll(cx));
            let (now, limit) = (Instant::now(), (self.limit)().max(KEEPALIVE_SLOW * 2));
            let last_wait_at = self.last_read + (limit - KEEPALIVE_SLOW);
            if now < last_wait_at {
                self.is_last_wait = false;
                self.timer.as_mut().reset(last_wait_at);
            } else if !std::mem::replace(&mut self.is_last_wait, true) {
                self.timer.as_mut().reset(now + KEEPALIVE_SLOW);
            } else {
                let why = format!("the other node sent nothing for {} s", limit.as_secs());
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, why)));
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for SilenceLimit<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_read(cx, buf);
        if result.is_ready() {
            (self.last_read, self.is_last_wait) = (Instant::now(), false);
        }
        self.check(cx, result)
    }
}

/// Writes are checked too, because HTTP/2 stops reading while it cannot send a ping.
impl<S: AsyncWrite + Unpin> AsyncWrite for SilenceLimit<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write(cx, buf);
        self.check(cx, result)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let result = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.check(cx, result)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_flush(cx);
        self.check(cx, result)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.stream).poll_shutdown(cx);
        self.check(cx, result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::channel::with_silence_limit;
    use crate::raft::ReadIndexRequest;
    use crate::raft::raft_client::RaftClient;
    use parking_lot::Mutex;
    use std::sync::Arc;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
    use tokio::time::{advance, timeout};

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    async fn seconds_until_error<T, E>(work: impl Future<Output = Result<T, E>>) -> u64 {
        let began = Instant::now();
        assert!(timeout(secs(600), work).await.unwrap().is_err());
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_channel_follows_a_limit_that_grows_while_it_is_open() {
        let limit = Arc::new(Mutex::new(secs(4)));
        let (peers, current) = (Arc::new(Mutex::new(Vec::new())), limit.clone());
        let connect = move |_| {
            let (near, far) = duplex(1 << 16);
            peers.lock().push(far);
            async { Ok(near) }
        };
        let channel = with_silence_limit("manager:2377", move || *current.lock(), connect).unwrap();
        let mut client = RaftClient::new(channel);
        let call = client.read_index(ReadIndexRequest::default());
        assert_eq!(seconds_until_error(call).await, 14);
        tokio::spawn(async move {
            sleep(secs(10)).await;
            *limit.lock() = secs(45);
        });
        let call = client.read_index(ReadIndexRequest::default());
        assert_eq!(seconds_until_error(call).await, 45);
    }

    #[tokio::test(start_paused = true)]
    async fn any_data_restarts_the_limit() {
        let (near, mut far) = duplex(1);
        let mut near = SilenceLimit::new(near, || secs(30));
        assert!(timeout(secs(29), near.read_u8()).await.is_err());
        far.write_u8(1).await.unwrap();
        near.read_u8().await.unwrap();
        assert_eq!(seconds_until_error(near.read_u8()).await, 30);
    }

    #[tokio::test(start_paused = true)]
    async fn a_blocked_write_fails_too() {
        let (near, _far) = duplex(1);
        let mut near = SilenceLimit::new(near, || secs(30));
        assert_eq!(seconds_until_error(near.write_all(b"ping")).await, 30);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_process_waits_for_one_ping() {
        let (near, _far) = duplex(1);
        let mut near = SilenceLimit::new(near, || secs(30));
        advance(secs(100)).await;
        assert_eq!(seconds_until_error(near.read_u8()).await, 7);
    }
}
