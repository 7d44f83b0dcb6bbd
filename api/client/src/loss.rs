//! Reports a broken link with its host and a remedy, wherever a command notices it.

use crate::connect::Duplex;
use crate::target::Target;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

#[derive(Debug, Clone, thiserror::Error)]
#[error(
    "the link to {target} broke, or its daemon stopped. A change that was under way may have been made: check the host and the result, then repeat the command"
)]
pub(crate) struct Loss {
    target: Arc<Target>,
    has_occurred: Arc<AtomicBool>,
}

impl Loss {
    pub fn new(target: Target) -> Loss {
        Loss {
            target: Arc::new(target),
            has_occurred: Arc::default(),
        }
    }

    /// The loss among an error's causes.
    pub fn behind<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a Loss> {
        std::iter::successors(Some(error), |error| error.source())
            .find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref())
    }

    /// Its kind is one that no caller takes for the regular end of a stream.
    pub fn report(&self) -> io::Error {
        self.has_occurred.store(true, Ordering::Relaxed);
        io::Error::other(self.clone())
    }

    /// Whether it was reported since the last call.
    pub fn take(&self) -> bool {
        self.has_occurred.swap(false, Ordering::Relaxed)
    }

    /// Replaces the errors of `stream`.
    pub fn watch(&self, stream: impl Duplex + 'static) -> Box<dyn Duplex> {
        Box::new(Watched(stream, self.clone()))
    }
}

struct Watched<S>(S, Loss);

impl<S: Duplex> AsyncRead for Watched<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0)
            .poll_read(cx, buf)
            .map_err(|_| self.1.report())
    }
}

impl<S: Duplex> AsyncWrite for Watched<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0)
            .poll_write(cx, buf)
            .map_err(|_| self.1.report())
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx).map_err(|_| self.1.report())
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
