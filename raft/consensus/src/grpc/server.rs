//! The answering side.

use crate::machine::Machine;
use crate::messages::{self, Body};
use crate::node::Node;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use openraft_rt_tokio::TokioRuntime;
use shoal_api_wire::raft::raft_server::Raft;
use shoal_api_wire::raft::{Message, ReadIndexRequest, ReadIndexResponse};
use shoal_raft_log::types::{SnapshotMeta, TypeConfig, Vote};
use shoal_raft_store::snapshot;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tonic::{Request, Response, Status, Streaming};

type C = TypeConfig<TokioRuntime>;

/// Answers the other managers for one node.
#[derive(Clone)]
pub struct Service {
    node: Arc<Node<TokioRuntime>>,
    chunks: Arc<AtomicU64>,
}

impl Service {
    pub(crate) fn new(node: Arc<Node<TokioRuntime>>) -> Service {
        Service {
            node,
            chunks: Arc::default(),
        }
    }

    /// Chunks of snapshots that were received or saved so far. Saving one can take longer than receiving it.
    pub(crate) fn chunks_moved(&self) -> u64 {
        self.chunks.load(Ordering::Relaxed) + self.node.chunks_saved.load(Ordering::Relaxed)
    }

    fn raft(&self) -> &openraft::Raft<C, Machine<TokioRuntime>> {
        self.node.raft()
    }

    /// An address may have a new owner; a message for the old one is not for us.
    fn check(&self, to: u64) -> Result<(), Status> {
        let id = self.node.me.id.0;
        if to == id {
            Ok(())
        } else {
            Err(Status::failed_precondition(format!(
                "this is manager {id:x}, not {to:x}"
            )))
        }
    }

    async fn answer_heartbeat(&self, message: Message) -> Result<Response<Message>, Status> {
        respond(self.node.heartbeat(self.open(message)?).await)
    }

    fn open<T: Body>(&self, message: Message) -> Result<T, Status> {
        self.check(message.to)?;
        messages::decode(&message.body).map_err(|e| Status::invalid_argument(e.to_string()))
    }
}

/// Reports the end of a stream of entries. When a leader's process dies, its kernel closes the connection at once.
struct LeaderConnection {
    node: Arc<Node<TokioRuntime>>,
    term: Option<u64>,
}

impl LeaderConnection {
    fn received(&mut self, vote: &Vote) {
        self.term = Some(vote.leader_id.term);
        self.node.received_from_leader(vote);
    }
}

impl Drop for LeaderConnection {
    fn drop(&mut self) {
        if let Some(term) = self.term {
            self.node.elections.leader_disconnected(term);
        }
    }
}

fn seal<T: Body>(body: T) -> Result<Message, Status> {
    let body = messages::encode(body).map_err(|e| Status::internal(e.to_string()))?;
    Ok(Message {
        to: 0,
        body: Bytes::from(body),
    })
}

fn respond<T: Body, E: ToString>(result: Result<T, E>) -> Result<Response<Message>, Status> {
    let body = result.map_err(|e| Status::unavailable(e.to_string()))?;
    Ok(Response::new(seal(body)?))
}

#[tonic::async_trait]
impl Raft for Service {
    type HeartbeatsStream = BoxStream<'static, Result<Message, Status>>;
    type ReplicateStream = BoxStream<'static, Result<Message, Status>>;

    async fn replicate(
        &self,
        request: Request<Streaming<Message>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        let service = self.clone();
        // Ends at the first message that is broken or for somebody else.
        let connection = LeaderConnection {
            node: self.node.clone(),
            term: None,
        };
        let requests = stream::unfold(
            (request.into_inner(), connection),
            move |(mut messages, mut connection)| {
                let service = service.clone();
                async move {
                    let message = messages.next().await?;
                    let opened = message.and_then(|m| service.open::<AppendEntriesRequest<C>>(m));
                    match opened {
                        Ok(request) => {
                            connection.received(&request.vote);
                            Some((request, (messages, connection)))
                        }
                        Err(status) => {
                            tracing::debug!(%status, "Raft replication stream ended");
                            None
                        }
                    }
                }
            },
        );
        let results = self.raft().stream_append(requests);
        let replies = results.map(|result| match result {
            Ok(result) => seal(result),
            Err(fatal) => Err(Status::unavailable(fatal.to_string())),
        });
        Ok(Response::new(replies.boxed()))
    }

    async fn heartbeat(&self, request: Request<Message>) -> Result<Response<Message>, Status> {
        self.answer_heartbeat(request.into_inner()).await
    }

    async fn heartbeats(
        &self,
        request: Request<Streaming<Message>>,
    ) -> Result<Response<Self::HeartbeatsStream>, Status> {
        let service = self.clone();
        let replies = request.into_inner().then(move |message| {
            let service = service.clone();
            async move { service.answer_heartbeat(message?).await.map(Response::into_inner) }
        });
        Ok(Response::new(replies.boxed()))
    }

    async fn vote(&self, request: Request<Message>) -> Result<Response<Message>, Status> {
        respond(self.node.vote(self.open(request.into_inner())?).await)
    }

    async fn pre_vote(&self, request: Request<Message>) -> Result<Response<Message>, Status> {
        let response = self.node.pre_vote(&self.open(request.into_inner())?);
        Ok(Response::new(seal(response)?))
    }

    async fn snapshot(&self, request: Request<Streaming<Message>>) -> Result<Response<Message>, Status> {
        let mut messages = request.into_inner();
        let head = messages
            .message()
            .await?
            .ok_or_else(|| Status::invalid_argument("snapshot without a header"))?;
        let (vote, meta): (Vote, SnapshotMeta) = self.open(head)?;
        let mut decoder = snapshot::Decoder::default();
        while let Some(chunk) = messages.message().await? {
            self.check(chunk.to)?;
            self.chunks.fetch_add(1, Ordering::Relaxed);
            decoder
                .push(&chunk.body)
                .map_err(|e| Status::data_loss(e.to_string()))?;
        }
        let state = decoder.finish().map_err(|e| Status::data_loss(e.to_string()))?;
        let snapshot = openraft::storage::Snapshot {
            meta,
            snapshot: state,
        };
        respond(self.raft().install_full_snapshot(vote, snapshot).await)
    }

    async fn transfer(&self, request: Request<Message>) -> Result<Response<Message>, Status> {
        let request = self.open(request.into_inner())?;
        respond(self.raft().handle_transfer_leader(request).await)
    }

    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexResponse>, Status> {
        self.check(request.into_inner().to)?;
        let next = self.node.read_index().await;
        let next = next.map_err(|e| Status::unavailable(e.to_string()))?;
        Ok(Response::new(ReadIndexResponse { next }))
    }
}
