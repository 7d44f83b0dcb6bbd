//! Joins the writes of one turn of an HTTP/2 connection.
//!
//! h2 flushes after most DATA frames, which would cost a TLS record and a system call for each small response.

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const BYTES_MAX: usize = 32 << 10;

/// Ignores flushes. Its owner calls [`Batch::poll_send`] each time that it has polled the writer.
pub struct Batch<S>(Mutex<State<S>>);

struct State<S> {
    stream: S,
    pending: BytesMut,
}

impl<S: AsyncWrite + Unpin> Batch<S> {
    pub fn new(stream: S) -> Self {
        Self(Mutex::new(State {
            stream,
            pending: BytesMut::new(),
        }))
    }

    pub fn poll_send(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let State { stream, pending } = &mut *self.0.lock();
        while !pending.is_empty() {
            match ready!(Pin::new(&mut *stream).poll_write(cx, pending))? {
                0 => return Poll::Ready(Err(ErrorKind::WriteZero.into())),
                written => pending.advance(written),
            }
        }
        // An idle connection keeps no buffer.
        *pending = BytesMut::new();
        Pin::new(stream).poll_flush(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for &Batch<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for &Batch<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.0.lock().pending.len() >= BYTES_MAX {
            ready!(self.poll_send(cx))?;
        }
        let pending = &mut self.0.lock().pending;
        let length = slices.iter().map(|slice| slice.len()).sum();
        pending.reserve(length);
        slices.iter().for_each(|slice| pending.extend_from_slice(slice));
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.0.lock().stream).poll_shutdown(cx)
    }
}
