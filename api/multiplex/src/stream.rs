//! The two halves of an HTTP/2 stream as byte streams, with flow control.

use bytes::Bytes;
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Only the peer's half-close is the end of the data. A reset or a broken link is an error.
pub(crate) enum Reader {
    Opening(ResponseFuture),
    /// With the unread rest of a frame.
    Open(RecvStream, Bytes),
}

impl AsyncRead for Reader {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            match this {
                Reader::Opening(response) => {
                    let response = ready!(Pin::new(response).poll(cx)).map_err(io::Error::other)?;
                    *this = Reader::Open(response.into_body(), Bytes::new());
                }
                Reader::Open(stream, rest) if rest.is_empty() => match ready!(stream.poll_data(cx)) {
                    Some(frame) => *rest = frame.map_err(io::Error::other)?,
                    None => return Poll::Ready(Ok(())),
                },
                Reader::Open(stream, rest) => {
                    let count = rest.len().min(buf.remaining());
                    buf.put_slice(&rest.split_to(count));
                    // A closed stream needs no window.
                    let _ = stream.flow_control().release_capacity(count);
                    return Poll::Ready(Ok(()));
                }
            }
        }
    }
}

pub(crate) struct Writer(pub SendStream<Bytes>);

impl Writer {
    /// Returns when the peer has dropped the stream, or the link has ended.
    pub async fn closed(&mut self) {
        let _ = std::future::poll_fn(|cx| self.0.poll_reset(cx)).await;
    }
}

impl AsyncWrite for Writer {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        let stream = &mut self.get_mut().0;
        stream.reserve_capacity(bytes.len());
        let capacity = match stream.capacity() {
            0 => ready!(stream.poll_capacity(cx))
                .ok_or(io::ErrorKind::BrokenPipe)?
                .map_err(io::Error::other)?,
            capacity => capacity,
        };
        let count = capacity.min(bytes.len());
        let sent = stream.send_data(Bytes::copy_from_slice(&bytes[..count]), false);
        Poll::Ready(sent.map(|()| count).map_err(io::Error::other))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        // Fails only if this half is closed already.
        let _ = self.0.send_data(Bytes::new(), true);
        Poll::Ready(Ok(()))
    }
}
