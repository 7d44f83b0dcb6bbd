use super::*;
use futures_util::stream::BoxStream;
use shoal_api_wire::raft::raft_server::{Raft, RaftServer};
use shoal_api_wire::raft::{ReadIndexRequest, ReadIndexResponse};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Request;

type Reply<T> = Result<Response<T>, Status>;
type Messages = BoxStream<'static, Result<Message, Status>>;

/// Echoes heartbeats, except for the first unary one, which it never answers.
#[derive(Default)]
struct Follower {
    /// Responses after which a stream ends. An earlier build has no streams.
    stream_length: Option<usize>,
    streams: AtomicUsize,
    unary: AtomicUsize,
}

#[tonic::async_trait]
impl Raft for Follower {
    type HeartbeatsStream = Messages;
    type ReplicateStream = Messages;

    async fn heartbeat(&self, request: Request<Message>) -> Reply<Message> {
        if self.unary.fetch_add(1, SeqCst) == 0 {
            std::future::pending::<()>().await;
        }
        Ok(Response::new(request.into_inner()))
    }
    async fn heartbeats(&self, request: Request<Streaming<Message>>) -> Reply<Messages> {
        self.streams.fetch_add(1, SeqCst);
        let length = self.stream_length.ok_or(Status::unimplemented(""))?;
        Ok(Response::new(request.into_inner().take(length).boxed()))
    }
    async fn replicate(&self, _: Request<Streaming<Message>>) -> Reply<Messages> {
        unreachable!()
    }
    async fn vote(&self, _: Request<Message>) -> Reply<Message> {
        unreachable!()
    }
    async fn pre_vote(&self, _: Request<Message>) -> Reply<Message> {
        unreachable!()
    }
    async fn snapshot(&self, _: Request<Streaming<Message>>) -> Reply<Message> {
        unreachable!()
    }
    async fn transfer(&self, _: Request<Message>) -> Reply<Message> {
        unreachable!()
    }
    async fn read_index(&self, _: Request<ReadIndexRequest>) -> Reply<ReadIndexResponse> {
        unreachable!()
    }
}

/// Sends six heartbeats, each of which must get its own response. Returns how many streams were asked for.
async fn streams_for_six(stream_length: Option<usize>) -> usize {
    let follower = Arc::new(Follower {
        stream_length,
        ..Follower::default()
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let server = tonic::transport::Server::builder().add_service(RaftServer::from_arc(follower.clone()));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
    let client = RaftClient::new(Channel::from_shared(url).unwrap().connect().await.unwrap());
    let mut heartbeats = Heartbeats::default();
    for to in 1..=6 {
        let message = Message {
            to,
            ..Message::default()
        };
        let response = heartbeats.send(client.clone(), message, Duration::from_secs(1));
        assert_eq!(response.await.unwrap().to, to);
    }
    follower.streams.load(SeqCst)
}

#[tokio::test]
async fn an_ended_stream_costs_no_heartbeat() {
    assert_eq!(streams_for_six(Some(2)).await, 3);
}

#[tokio::test]
async fn a_slow_earlier_build_is_asked_for_a_stream_once() {
    assert_eq!(streams_for_six(None).await, 1);
}
