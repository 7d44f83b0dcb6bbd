//! Detects and confirms the end of a client's input. A node that relays the connection passes on only that.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use shoal_api_backend::Duplex;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWrite;
use tokio::sync::oneshot;

/// The receiver resolves when the returned stream is shut down or dropped.
pub fn watch(stream: Box<dyn Duplex>) -> (Box<dyn Duplex>, oneshot::Receiver<()>) {
    let (open, ended) = oneshot::channel();
    (wrap(stream, Some(open), None), ended)
}

/// A shutdown of the returned stream also awaits `confirm`.
pub fn confirming(
    stream: impl Duplex + 'static,
    confirm: impl Future<Output = ()> + Send + 'static,
) -> Box<dyn Duplex> {
    wrap(stream, None, Some(confirm.boxed()))
}

fn wrap(
    stream: impl Duplex + 'static,
    open: Option<oneshot::Sender<()>>,
    confirm: Option<BoxFuture<'static, ()>>,
) -> Box<dyn Duplex> {
    let (reader, writer) = tokio::io::split(stream);
    Box::new(tokio::io::join(
        reader,
        Input {
            writer,
            open,
            confirm,
        },
    ))
}

struct Input<W> {
    writer: W,
    open: Option<oneshot::Sender<()>>,
    confirm: Option<BoxFuture<'static, ()>>,
}

impl<W: AsyncWrite + Unpin> AsyncWrite for Input<W> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.writer).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.open.take();
        ready!(Pin::new(&mut self.writer).poll_shutdown(cx))?;
        if let Some(confirm) = &mut self.confirm {
            ready!(confirm.poll_unpin(cx));
            self.confirm = None;
        }
        Poll::Ready(Ok(()))
    }
}
