//! Clients that attach before a container has a process.

use crate::error::{Result, conflict};
use parking_lot::Mutex;
use shoal_node_drivers_shim as shim;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;

/// More clients than this cannot wait for one container.
const WAITING_MAX: usize = 64;

/// Clients that wait for a container's process.
#[derive(Default)]
pub struct Waiting {
    clients: Mutex<Vec<(shim::Attach, Arc<Slot>)>>,
}

impl Waiting {
    pub fn push(&self, wanted: shim::Attach) -> Result<Arc<Slot>> {
        let slot = Arc::new(Slot::default());
        let mut clients = self.clients.lock();
        // Those that have gone away meanwhile.
        clients.retain(|(_, slot)| Arc::strong_count(slot) > 1);
        if clients.len() >= WAITING_MAX {
            return Err(conflict(
                "too many clients are waiting for this container to start",
            ));
        }
        clients.push((wanted, slot.clone()));
        Ok(slot)
    }

    pub fn has_clients(&self) -> bool {
        self.clients
            .lock()
            .iter()
            .any(|(_, slot)| Arc::strong_count(slot) > 1)
    }

    /// Connects everybody to a process that has not begun.
    pub async fn connect(&self, shim: &shim::Shim) {
        let clients = std::mem::take(&mut *self.clients.lock());
        for (wanted, slot) in clients {
            if Arc::strong_count(&slot) == 1 {
                continue;
            }
            slot.fill(shim.attach(wanted).await.ok(), Some(shim));
        }
    }

    /// There will be no process.
    pub fn disappoint(&self) {
        for (_, slot) in self.clients.lock().drain(..) {
            slot.fill(None, None);
        }
    }
}

/// A stream that may be still to come.
#[derive(Default)]
pub struct Slot {
    state: Mutex<SlotState>,
}

#[derive(Default)]
struct SlotState {
    /// `Some(None)`: it will never come.
    stream: Option<Option<UnixStream>>,
    /// Of the process that it comes from, until the stream is over.
    shim: Option<shim::Shim>,
    wakers: Vec<Waker>,
}

impl Slot {
    pub async fn confirm_input_end(self: Arc<Self>) {
        let shim = self.state.lock().shim.clone();
        if let Some(shim) = shim {
            shim.confirm_input_end().await;
        }
    }

    pub fn take_shim(&self) -> Option<shim::Shim> {
        self.state.lock().shim.take()
    }

    pub fn filled(stream: Option<UnixStream>, shim: &shim::Shim) -> Arc<Slot> {
        let slot = Slot::default();
        slot.fill(stream, Some(shim));
        Arc::new(slot)
    }

    fn fill(&self, stream: Option<UnixStream>, shim: Option<&shim::Shim>) {
        let mut state = self.state.lock();
        state.stream = Some(stream);
        state.shim = shim.cloned();
        for waker in state.wakers.drain(..) {
            waker.wake();
        }
    }
}

/// A client's line to the container: raw, or framed by the shim.
pub struct Line(pub Arc<Slot>);

impl Line {
    fn with<T>(
        &self,
        cx: &mut Context<'_>,
        closed: Poll<io::Result<T>>,
        work: impl FnOnce(Pin<&mut UnixStream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        let mut state = self.0.state.lock();
        match &mut state.stream {
            Some(Some(stream)) => work(Pin::new(stream), cx),
            Some(None) => closed,
            None => {
                state.wakers.retain(|w| !w.will_wake(cx.waker()));
                state.wakers.push(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl AsyncRead for Line {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.with(cx, Poll::Ready(Ok(())), |stream, cx| stream.poll_read(cx, buf))
    }
}

impl AsyncWrite for Line {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, typed: &[u8]) -> Poll<io::Result<usize>> {
        let gone = Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        self.with(cx, gone, |stream, cx| stream.poll_write(cx, typed))
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.with(cx, Poll::Ready(Ok(())), |stream, cx| stream.poll_shutdown(cx))
    }
}
