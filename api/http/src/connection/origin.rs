//! What a handler may know of the client whose request it answers, and how it notices that the client has gone: hyper reads
//! nothing while a reply is on its way.

use super::exchange::Exchange;
use super::unread;
use crate::access::Access;
use axum::body::Body;
use futures_util::StreamExt;
use shoal_api_backend::Caller;
use shoal_api_types::swarm::PlannedRequest;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio_util::sync::CancellationToken;

/// How soon a client is missed that has left an attached stream.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// For sending the bytes before a body's error, at which hyper discards its buffer.
const FLUSH_DELAY: Duration = Duration::from_millis(100);

/// The node that passed a request on, proven by its certificate.
#[derive(Debug, Clone, Default)]
pub struct Peer {
    pub node_id: String,
    pub access: Access,
    /// Cancelled when it has closed the whole connection.
    pub closed: CancellationToken,
}

/// In every request's extensions.
#[derive(Clone)]
pub(crate) struct Origin {
    pub exchange: Exchange,
    /// The node that passed the request on; None for a client of this daemon.
    pub peer: Option<Peer>,
    /// The client of this daemon; None for another node.
    pub caller: Option<Arc<Caller>>,
    /// The client's, in DER; empty without TLS.
    pub certificates: Arc<[Vec<u8>]>,
    pub socket: ClientSocket,
    /// All requests of the deploy that this one rehearses.
    pub planned: Option<Arc<[PlannedRequest]>>,
}

/// A second handle on the client's connection, to wait for its end.
#[derive(Clone)]
pub(crate) enum ClientSocket {
    Tcp(Arc<OwnedFd>),
    Unix(Arc<OwnedFd>),
    /// A byte stream that is not a socket.
    Tunnel(TunnelEnd),
    Unknown,
}

#[derive(Clone, Default)]
pub(crate) struct TunnelEnd {
    /// Cancelled when no more of the client's bytes will come.
    pub ended: CancellationToken,
    /// Cancelled before that, if they have all come.
    pub complete: CancellationToken,
}

impl ClientSocket {
    pub fn of(socket: &impl AsFd, kind: fn(Arc<OwnedFd>) -> Self) -> Self {
        let second = socket.as_fd().try_clone_to_owned();
        second.map_or(Self::Unknown, |fd| kind(Arc::new(fd)))
    }
}

impl Origin {
    /// Breaks `body` off when the client has gone, which drops whatever feeds it. A client that has only closed its sending
    /// half must not receive a regular end.
    pub fn until_gone(self, body: Body) -> Body {
        let state = (
            body.into_data_stream(),
            Box::pin(async move { self.gone().await }),
        );
        Body::from_stream(futures_util::stream::try_unfold(
            state,
            |(mut body, mut gone)| async move {
                let next = tokio::select! {
                    biased;
                    next = body.next() => next,
                    () = &mut gone => Some(Err(axum::Error::new("the client has closed its connection"))),
                };
                match next.transpose() {
                    Ok(piece) => Ok(piece.map(|piece| (piece, (body, gone)))),
                    Err(error) => {
                        drop(body);
                        tokio::time::sleep(FLUSH_DELAY).await;
                        Err(error)
                    }
                }
            },
        ))
    }

    /// False if the client is another node, unless that has sent the end of its bytes: the connection may have been lost.
    pub fn may_end_input(&self) -> bool {
        match (&self.peer, &self.socket) {
            (Some(_), ClientSocket::Tunnel(end)) => end.complete.is_cancelled(),
            _ => true,
        }
    }

    /// Returns when the client has closed its connection or its sending half. For replies that may stay silent for ever.
    async fn gone(&self) {
        let socket = match &self.socket {
            ClientSocket::Tcp(fd) | ClientSocket::Unix(fd) => watchable(fd),
            ClientSocket::Tunnel(end) => return end.ended.cancelled().await,
            ClientSocket::Unknown => return std::future::pending().await,
        };
        let Ok(socket) = socket else {
            return std::future::pending().await;
        };
        loop {
            match socket.ready(Interest::READABLE).await {
                Ok(ready) if !ready.is_read_closed() => {
                    // Bytes are hyper's to read; saying that there are none waits for the next change.
                    let _ = socket.try_io(Interest::READABLE, || {
                        Err::<(), _>(std::io::ErrorKind::WouldBlock.into())
                    });
                }
                _ => return,
            }
        }
    }

    /// Returns when the client has closed its connection whole. One that closed only its sending half, as the stock command
    /// line does where it has no input, still reads. Over TCP the kernel finds out by asking.
    pub async fn closed(&self) {
        if let Some(peer) = &self.peer {
            return peer.closed.cancelled().await;
        }
        let fd = match &self.socket {
            ClientSocket::Tcp(fd) | ClientSocket::Unix(fd) => fd,
            ClientSocket::Tunnel(end) => return end.ended.cancelled().await,
            ClientSocket::Unknown => return std::future::pending().await,
        };
        let Ok(socket) = watchable(fd) else {
            return std::future::pending().await;
        };
        while let Ok(ready) = socket.ready(Interest::WRITABLE).await {
            if ready.is_write_closed() {
                return;
            }
            let _ = socket.try_io(Interest::WRITABLE, || {
                Err::<(), _>(std::io::ErrorKind::WouldBlock.into())
            });
            // There is new room whenever the client has read something, which is nothing to wake up for each time.
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Returns when the client has read everything that was written so far, or has gone. On a unix socket only: over TCP
    /// nobody can know, so it returns at once.
    ///
    /// docker-py reads a takeover's head through a buffer, and the stream from the bare socket below it: output that
    /// comes in one read with the head is lost to it.
    pub async fn all_read(&self) {
        let ClientSocket::Unix(fd) = &self.socket else {
            return;
        };
        let Ok(socket) = watchable(fd) else { return };
        // The kernel tells of room whenever the reader has taken something.
        while let Ok(ready) = socket.ready(Interest::WRITABLE).await {
            if ready.is_write_closed() {
                return;
            }
            // Looked at inside: a change between a look and the clearing would be cleared with the old state.
            let looked = socket.try_io(Interest::WRITABLE, || match unread::is_empty(fd) {
                true => Ok(()),
                false => Err(std::io::ErrorKind::WouldBlock.into()),
            });
            if looked.is_ok() {
                return;
            }
        }
    }
}

/// A handle of the socket's own to wait on. Whatever family it has: nothing but readiness is asked of it.
fn watchable(fd: &OwnedFd) -> std::io::Result<UnixStream> {
    UnixStream::from_std(std::os::unix::net::UnixStream::from(fd.try_clone()?))
}
