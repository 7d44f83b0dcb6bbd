//! A TLS connection with its peer's identity.

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Fuse, FusedFuture};
use shoal_api_wire::silence::SilenceLimit;
use shoal_node_drivers_certs::{Acceptor, Peer, ServerStream};
use shoal_node_manager::serve::ServerState;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// Time for calls to finish on a connection whose certificate has expired, or whose root was rotated out.
const GRACE: Duration = Duration::from_secs(10);

pub struct Conn {
    stream: SilenceLimit<ServerStream>,
    peer: Peer,
    /// Resolves when the client has to connect again, with a newer certificate.
    outdated: Fuse<BoxFuture<'static, ()>>,
}

impl Conn {
    pub fn new(stream: ServerStream, peer: Peer, acceptor: &Acceptor, state: Arc<ServerState>) -> Self {
        let (expired, distrusted) = (peer.expired.is_some(), acceptor.distrusted(&stream));
        let outdated = async move {
            if !expired {
                distrusted.await;
            }
            tokio::time::sleep(GRACE).await;
        };
        let outdated = outdated.boxed().fuse();
        Self {
            stream: SilenceLimit::new(stream, move || state.connection_timeout()),
            peer,
            outdated,
        }
    }
}

impl Connected for Conn {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for Conn {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.outdated.is_terminated() || self.outdated.poll_unpin(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for Conn {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
