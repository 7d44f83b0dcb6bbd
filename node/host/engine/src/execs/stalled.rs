//! Turns the shim's notice to a stalled client into a read error, since a terminal's output has no error frames.

use super::reading::{ReadBy, Reading};
use shoal_node_drivers_shim::frame::STALLED;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

/// The last bytes that were read.
pub struct Tail(Vec<u8>);

pub fn failing_if_stalled<S>(stream: S) -> ReadBy<S, Tail> {
    let reading = Tail(Vec::new());
    ReadBy { stream, reading }
}

impl<S: AsyncRead + Unpin> Reading<S> for Tail {
    fn poll_read(
        &mut self,
        stream: &mut S,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let result = ready!(Pin::new(stream).poll_read(cx, buf));
        let read = &buf.filled()[before..];
        if read.is_empty() && self.0 == STALLED {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        self.0
            .extend_from_slice(&read[read.len().saturating_sub(STALLED.len())..]);
        self.0.drain(..self.0.len().saturating_sub(STALLED.len()));
        Poll::Ready(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncReadExt;

    #[tokio::test]
    async fn only_a_notice_at_the_end_is_an_error() {
        for (after, fails) in [("", true), ("more", false)] {
            let (sent, mut got) = ([&b"out"[..], STALLED, after.as_bytes()].concat(), Vec::new());
            let read = failing_if_stalled(&sent[..]).read_to_end(&mut got).await;
            assert_eq!((read.is_err(), got), (fails, sent));
        }
    }
}
