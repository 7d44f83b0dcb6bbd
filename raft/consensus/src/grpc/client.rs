//! The calling side.

use super::heartbeats::Heartbeats;
use super::pipeline::Pipeline;
use crate::config::{Dial, Peer};
use crate::messages::{self, Body};
use crate::node::{Ask, PreVote, PreVoteResponse};
use crate::reverts::{LogRepair, Reverts};
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use shoal_api_wire::channel;
use shoal_api_wire::raft::raft_client::RaftClient;
use shoal_api_wire::raft::{Message, ReadIndexRequest};
use shoal_raft_log::types::{CommittedLeaderId, Member, Membership, TypeConfig, Vote};
use shoal_raft_objects::{RaftId, codec};
use shoal_raft_store::State;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tonic::transport::Channel;

type C = TypeConfig<TokioRuntime>;
type SnapshotOf = openraft::storage::Snapshot<CommittedLeaderId, Membership, State>;

/// The timeout for opening a stream of entries.
const STREAM_OPENS: Duration = Duration::from_secs(5);

/// Connections to the other managers, one each.
#[derive(Clone)]
pub struct Peers {
    dial: Arc<dyn Dial>,
    heartbeat: Duration,
    /// By Raft id, with the address that it was made for.
    channels: Arc<Mutex<HashMap<u64, (String, Channel)>>>,
    pub(crate) reverts: Arc<Reverts>,
    /// Closes when this manager has stopped.
    running: watch::Receiver<()>,
}

impl Peers {
    pub fn new(dial: Arc<dyn Dial>, heartbeat: Duration, running: watch::Receiver<()>) -> Peers {
        Peers {
            dial,
            heartbeat,
            channels: Arc::default(),
            reverts: Arc::default(),
            running,
        }
    }

    fn channel(&self, peer: &Peer) -> Result<Channel, tonic::transport::Error> {
        let mut channels = self.channels.lock();
        match channels.get(&peer.id.0) {
            Some((addr, channel)) if *addr == peer.addr => Ok(channel.clone()),
            _ => {
                let (dial, to) = (self.dial.clone(), peer.clone());
                let channel = channel::lazy(&peer.addr, move |_| {
                    let (dial, to) = (dial.clone(), to.clone());
                    async move { dial.dial(&to).await }
                })?;
                channels.insert(peer.id.0, (peer.addr.clone(), channel.clone()));
                Ok(channel)
            }
        }
    }

    fn link(&self, target: u64, member: &Member) -> Link {
        let peer = Peer {
            id: RaftId(target),
            node: member.node.clone(),
            addr: member.addr.clone(),
        };
        Link {
            to: target,
            client: self.channel(&peer).map(client).map_err(|e| e.to_string()),
            heartbeat: self.heartbeat,
            heartbeats: Heartbeats::default(),
            sequential: false,
            reverts: self.reverts.clone(),
            running: self.running.clone(),
        }
    }
}

fn client(channel: Channel) -> RaftClient<Channel> {
    RaftClient::new(channel)
        .max_decoding_message_size(channel::MESSAGE_BYTES_MAX)
        .max_encoding_message_size(channel::MESSAGE_BYTES_MAX)
}

#[async_trait]
impl Ask for Peers {
    async fn read_index(&self, leader: &Peer) -> io::Result<u64> {
        let channel = self.channel(leader).map_err(io::Error::other)?;
        let asked = client(channel)
            .read_index(ReadIndexRequest { to: leader.id.0 })
            .await;
        Ok(asked.map_err(io::Error::other)?.into_inner().next)
    }

    async fn pre_vote(&self, voter: &Peer, request: PreVote) -> io::Result<PreVoteResponse> {
        let channel = self.channel(voter).map_err(io::Error::other)?;
        let request = VoteRequest::<C>::new(request.vote, request.last_log);
        let request = message(voter.id.0, request).map_err(io::Error::other)?;
        let response = client(channel)
            .pre_vote(request)
            .await
            .map_err(io::Error::other)?;
        let response: VoteResponse<C> = open(&response.into_inner().body).map_err(io::Error::other)?;
        Ok(PreVoteResponse {
            granted: response.vote_granted,
            vote: response.vote,
        })
    }

    fn repairs_logs(&self) -> bool {
        true
    }

    fn log_repair(&self, follower: RaftId) -> Option<LogRepair> {
        self.reverts.repair_of(follower.0)
    }
}

impl RaftNetworkFactory<C> for Peers {
    type Network = Link;

    async fn new_client(&mut self, target: u64, member: &Member) -> Link {
        self.link(target, member)
    }

    async fn new_heartbeat_client(&mut self, target: u64, member: &Member) -> Link {
        let mut link = self.link(target, member);
        link.sequential = true;
        link
    }
}

/// The way to one manager.
pub struct Link {
    to: u64,
    /// An address that is not one fails every call, as an unreachable one does.
    client: Result<RaftClient<Channel>, String>,
    heartbeat: Duration,
    heartbeats: Heartbeats,
    /// The link carries heartbeats, which come one by one.
    sequential: bool,
    reverts: Arc<Reverts>,
    running: watch::Receiver<()>,
}

/// One call, by name, within its time.
macro_rules! call {
    ($link:ident . $method:ident, $request:expr, $option:expr) => {{
        let message = $link.message($request)?;
        let mut client = $link.client()?;
        let call = async move { client.$method(message).await };
        match tokio::time::timeout($option.hard_ttl(), call).await {
            Err(_) => Err(unreachable(concat!(stringify!($method), " timed out"))),
            Ok(Err(status)) => Err(unreachable(status)),
            Ok(Ok(reply)) => open(&reply.into_inner().body),
        }
    }};
}

fn unreachable(why: impl ToString) -> RPCError<C> {
    RPCError::Unreachable(Unreachable::from_string(why))
}

fn open<T: Body>(body: &[u8]) -> Result<T, RPCError<C>> {
    messages::decode(body).map_err(|e| RPCError::Network(NetworkError::new(&e)))
}

/// Decodes a follower's reply to a heartbeat or to entries.
fn open_append(reverts: &Reverts, from: u64, body: &[u8]) -> Result<AppendResult<C>, RPCError<C>> {
    let reply: AppendResult<C> = open(body)?;
    match reverts.admit(from, &reply) {
        true => Ok(reply),
        false => Err(unreachable("its log was reverted")),
    }
}

impl Link {
    fn client(&self) -> Result<RaftClient<Channel>, RPCError<C>> {
        self.client.clone().map_err(unreachable)
    }

    /// openraft reads a stream to its end even after it has stopped, and holds the log open meanwhile. A manager that does not
    /// reply must not delay the closing.
    fn stopped(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut running = self.running.clone();
        async move { while running.changed().await.is_ok() {} }
    }

    fn message<T: Body>(&self, body: T) -> Result<Message, RPCError<C>> {
        message(self.to, body).map_err(|e| RPCError::Network(NetworkError::new(&e)))
    }
}

fn message<T: Body>(to: u64, body: T) -> Result<Message, codec::Error> {
    Ok(Message {
        to,
        body: Bytes::from(messages::encode(body)?),
    })
}

impl RaftNetworkV2<C> for Link {
    type SnapshotData = State;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        let sent = self
            .heartbeats
            .send(self.client()?, self.message(request)?, self.heartbeat);
        let response = tokio::time::timeout(option.hard_ttl(), sent).await;
        let response = response.map_err(|_| unreachable("heartbeat timed out"))?;
        open_append(&self.reverts, self.to, &response.map_err(unreachable)?.body)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<C>, RPCError<C>>>, RPCError<C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
    {
        if self.sequential {
            return stream_append_sequential(self, input, option);
        }
        async move {
            let mut client = self.client()?;
            let to = self.to;
            // After a failure it is the first request that is held back for a while. So it is waited for before a
            // connection is tried: a manager that is gone would be called on without any pause.
            let mut input = input;
            let Some(first) = input.next().await else {
                return Ok(stream::empty().boxed());
            };
            let (pipeline, requests) = Pipeline::new(first, input);
            // A request that cannot be encoded ends the stream; the replies end with it.
            let requests = requests
                .map(move |request| message(to, request))
                .take_while(|message| std::future::ready(message.is_ok()))
                .filter_map(|message| std::future::ready(message.ok()));
            let opened = tokio::select! {
                opened = tokio::time::timeout(STREAM_OPENS, client.replicate(requests)) => opened,
                () = self.stopped() => return Err(unreachable("this manager has stopped")),
            };
            let replies = opened
                .map_err(|_| unreachable("replicate timed out"))?
                .map_err(unreachable)?
                .into_inner();
            let reverts = self.reverts.clone();
            let replies =
                replies.map(move |reply| open_append(&reverts, to, &reply.map_err(unreachable)?.body));
            Ok(pipeline.run(replies).take_until(self.stopped()).boxed())
        }
        .boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        call!(self.vote, request, option)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let gone = |why: String| StreamingError::Unreachable(Unreachable::from_string(why));
        let mut client = self.client.clone().map_err(gone)?;
        let head = message(self.to, (vote, snapshot.meta)).map_err(|e| gone(e.to_string()))?;
        let call = |chunks| async move { client.snapshot(chunks).await };
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            reply = super::snapshot::send(head, snapshot.snapshot, option.hard_ttl(), call) => {
                let reply = reply.map_err(|e| gone(e.to_string()))?.into_inner();
                messages::decode(&reply.body).map_err(|e| gone(e.to_string()))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        call!(self.transfer, request, option)
    }

    /// A manager that restarts or joins should not wait long for the leader's next attempt.
    fn backoff(&self) -> Option<Backoff> {
        let delays = [10, 20, 50, 100].into_iter().chain(std::iter::repeat(200));
        Some(Backoff::new(delays.map(Duration::from_millis)))
    }
}
