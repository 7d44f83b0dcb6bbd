//! A connection to an engine, inside a call of the `Engines` service.
//!
//! A [`crate::tunnel`] cannot tell a closed half from a closed connection. A pipe can, as exec and attach need it: the end of
//! the input leaves the output open, and a client that has gone ends both. Managers in between pass segments on unread.

mod link;
mod resume;

pub use resume::{Acceptor, Reconnect};

use crate::engines::engines_client::EnginesClient;
use crate::engines::{ConnectRequest, Segment};
use link::Link;
use prost::Message;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

const CONNECT: &str = "shoal-connect-bin";
const TICKET: &str = "shoal-ticket";

/// Bytes of one segment at most.
const SEGMENT_BYTES: usize = 64 << 10;
/// Segments that wait per direction.
const SEGMENTS: usize = 4;

/// Both directions of a call, on either of its sides.
pub struct Call {
    pub outgoing: mpsc::Sender<Segment>,
    pub incoming: Streaming<Segment>,
}

impl Call {
    /// Asks a manager for a connection to an engine.
    pub async fn connect(channel: Channel, wanted: &ConnectRequest) -> Result<Call, Status> {
        let (outgoing, segments) = queue();
        let mut request = Request::new(segments);
        let wanted = MetadataValue::from_bytes(&wanted.encode_to_vec());
        request.metadata_mut().insert_bin(CONNECT, wanted);
        let incoming = EnginesClient::new(channel)
            .connect_engine(request)
            .await?
            .into_inner();
        Ok(Call { outgoing, incoming })
    }

    /// Asks a manager for a connection to its own cluster API.
    pub async fn connect_cluster(channel: Channel) -> Result<Call, Status> {
        let (outgoing, segments) = queue();
        let incoming = EnginesClient::new(channel)
            .connect_cluster(segments)
            .await?
            .into_inner();
        Ok(Call { outgoing, incoming })
    }

    /// Calls the manager that has sent `ticket`.
    pub async fn dial_back(channel: Channel, ticket: u64) -> Result<Call, Status> {
        let (outgoing, segments) = queue();
        let mut request = Request::new(segments);
        request.metadata_mut().insert(TICKET, ticket.into());
        let incoming = EnginesClient::new(channel).dial_back(request).await?.into_inner();
        Ok(Call { outgoing, incoming })
    }

    /// The answering side of a call, and the segments to answer with.
    pub fn accept(incoming: Streaming<Segment>) -> (Call, ReceiverStream<Segment>) {
        let (outgoing, segments) = queue();
        (Call { outgoing, incoming }, segments)
    }

    /// Passes segments between two calls until both directions have ended.
    pub async fn splice(self, other: Call) {
        async fn pass(from: &mut Streaming<Segment>, to: mpsc::Sender<Segment>) {
            while let Ok(Some(segment)) = from.message().await {
                if to.send(segment).await.is_err() {
                    return;
                }
            }
        }
        let (mut one, mut two) = (self.incoming, other.incoming);
        tokio::join!(pass(&mut one, other.outgoing), pass(&mut two, self.outgoing));
    }
}

fn queue() -> (mpsc::Sender<Segment>, ReceiverStream<Segment>) {
    let (sender, receiver) = mpsc::channel(SEGMENTS);
    (sender, ReceiverStream::new(receiver))
}

/// What [`Call::connect`] has asked for.
pub fn connect_request(metadata: &MetadataMap) -> Result<ConnectRequest, Status> {
    let read = || ConnectRequest::decode(metadata.get_bin(CONNECT)?.to_bytes().ok()?).ok();
    read().ok_or_else(|| Status::invalid_argument("the call names no node to connect to"))
}

/// What [`Call::dial_back`] has shown.
pub fn ticket(metadata: &MetadataMap) -> Result<u64, Status> {
    let read = || metadata.get(TICKET)?.to_str().ok()?.parse().ok();
    read().ok_or_else(|| Status::invalid_argument("the call has no ticket"))
}

/// A call as a byte stream. What was written before it is dropped is still delivered. Reading fails if the connection is lost
/// before the other side has ended its bytes.
pub struct Pipe {
    stream: DuplexStream,
    /// The other side's bytes have all arrived.
    complete: Arc<AtomicBool>,
    closed: CancellationToken,
    _dropped: DropGuard,
}

impl Pipe {
    /// A pipe that ends with its call. `stop` breaks the connection off.
    pub fn new(call: Call, stop: &CancellationToken) -> Pipe {
        Pipe::single(call, Segment::default(), stop)
    }

    /// `first` was read from the call already.
    fn single(call: Call, first: Segment, stop: &CancellationToken) -> Pipe {
        let (mut link, pipe) = Link::new(stop, Some(false));
        link.received(first);
        tokio::spawn(async move {
            link.carry(call, 0).await;
            link.finish().await;
        });
        pipe
    }

    /// Two ends in one process.
    pub fn pair() -> (Pipe, Pipe) {
        let (one, two) = tokio::io::duplex(SEGMENT_BYTES);
        let closed = CancellationToken::new();
        let end = |stream| Pipe {
            stream,
            complete: Arc::new(AtomicBool::new(true)),
            closed: closed.clone(),
            _dropped: closed.clone().drop_guard(),
        };
        (end(one), end(two))
    }

    /// Cancelled when the other end has closed the whole connection, or the call has broken.
    pub fn closed(&self) -> CancellationToken {
        self.closed.clone()
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        if room > 0 && buffer.remaining() == room && !self.complete.load(Ordering::Acquire) {
            let lost = "the connection between the nodes was lost";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionReset, lost)));
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
