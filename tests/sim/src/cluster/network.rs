//! A network that delays, loses and cuts.

use crate::cluster::runtime::{self, Virtual};
use async_trait::async_trait;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use rand::RngExt;
use shoal_raft_consensus::Peer;
use shoal_raft_consensus::engine::{Ask, Body, CHUNK_BYTES, Node, PreVote, PreVoteResponse, TypeConfig};
use shoal_raft_log::types::{CommittedLeaderId, Member, Membership, Vote};
use shoal_raft_objects::RaftId;
use shoal_raft_store::{State, snapshot};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

type C = TypeConfig<Virtual>;
type SnapshotOf = openraft::storage::Snapshot<CommittedLeaderId, Membership, State>;

/// The weather, and who is there. Clones are the same network.
#[derive(Clone)]
pub struct Network(Arc<Mutex<Inside>>);

struct Inside {
    nodes: BTreeMap<u64, Arc<Node<Virtual>>>,
    /// Ordered pairs that cannot hear: (from, to).
    cut: BTreeSet<(u64, u64)>,
    /// Hosts without power.
    off: BTreeSet<u64>,
    /// Until when a host's daemon reads nothing.
    stalled: BTreeMap<u64, Duration>,
    /// The loss on single hosts' links, and on all others.
    lossy: BTreeMap<u64, f64>,
    loss: f64,
    delay_max: Duration,
    rng: rand_chacha::ChaCha8Rng,
}

impl Network {
    pub fn new() -> Network {
        Network(Arc::new(Mutex::new(Inside {
            nodes: BTreeMap::new(),
            cut: BTreeSet::new(),
            off: BTreeSet::new(),
            stalled: BTreeMap::new(),
            lossy: BTreeMap::new(),
            loss: 0.0,
            delay_max: Duration::from_millis(5),
            rng: runtime::rng(),
        })))
    }

    pub fn plug(&self, id: RaftId, node: Arc<Node<Virtual>>) {
        self.0.lock().nodes.insert(id.0, node);
    }

    pub fn unplug(&self, id: RaftId) {
        // Dropped after the lock: the node's last handle may go with it.
        let node = self.0.lock().nodes.remove(&id.0);
        drop(node);
    }

    pub fn unplug_all(&self) {
        let nodes = std::mem::take(&mut self.0.lock().nodes);
        drop(nodes);
    }

    pub fn weather(&self, loss: f64, delay_max: Duration) {
        let mut inside = self.0.lock();
        inside.loss = loss;
        inside.delay_max = delay_max;
    }

    pub fn cut(&self, from: u64, to: u64) {
        self.0.lock().cut.insert((from, to));
    }

    pub fn set_loss(&self, host: u64, loss: f64) {
        self.0.lock().lossy.insert(host, loss);
    }

    pub fn heal(&self) {
        let mut inside = self.0.lock();
        inside.cut.clear();
        inside.lossy.clear();
    }

    pub fn set_power(&self, host: u64, on: bool) {
        match on {
            true => self.0.lock().off.remove(&host),
            false => self.0.lock().off.insert(host),
        };
    }

    pub fn stall(&self, host: u64, until: Duration) {
        self.0.lock().stalled.insert(host, until);
    }

    pub fn is_stalled(&self, host: u64) -> bool {
        !self.stall_left(host).is_zero()
    }

    fn stall_left(&self, host: u64) -> Duration {
        let until = self.0.lock().stalled.get(&host).copied();
        until.unwrap_or_default().saturating_sub(runtime::uptime())
    }

    /// The share of packets that do not arrive.
    fn loss(&self, from: u64, to: u64) -> f64 {
        let inside = self.0.lock();
        if from == to {
            0.0
        } else if inside.cut.contains(&(from, to)) || inside.off.contains(&from) || inside.off.contains(&to) {
            1.0
        } else {
            *inside
                .lossy
                .get(&from)
                .or(inside.lossy.get(&to))
                .unwrap_or(&inside.loss)
        }
    }

    pub fn hears(&self, from: u64, to: u64) -> bool {
        self.loss(from, to) < 1.0
    }

    pub fn is_reliable(&self, a: u64, b: u64) -> bool {
        self.loss(a, b) + self.loss(b, a) == 0.0
    }

    /// One way of one message, until the receiving process has it: lost, or late.
    pub async fn carry(&self, from: u64, to: u64) -> Result<(), String> {
        let loss = self.loss(from, to);
        let (lost, delay) = {
            let mut inside = self.0.lock();
            let max = inside.delay_max.as_nanos() as u64;
            (
                inside.rng.random_bool(loss),
                inside.rng.random_range(0..=max.max(1)),
            )
        };
        runtime::sleep(Duration::from_nanos(delay)).await;
        if lost || !self.hears(from, to) {
            return Err(format!("message from {from} to {to} is lost"));
        }
        while self.is_stalled(to) {
            runtime::sleep(self.stall_left(to)).await;
        }
        Ok(())
    }

    fn node(&self, id: u64) -> Result<Arc<Node<Virtual>>, String> {
        let node = self.0.lock().nodes.get(&id).cloned();
        node.ok_or_else(|| format!("nobody listens at {id}"))
    }
}

impl Default for Network {
    fn default() -> Self {
        Self::new()
    }
}

/// Where one manager's connections come from.
#[derive(Clone)]
pub struct Port {
    pub network: Network,
    pub me: u64,
}

impl RaftNetworkFactory<C> for Port {
    type Network = Link;

    async fn new_client(&mut self, target: u64, _: &Member) -> Link {
        Link {
            network: self.network.clone(),
            me: self.me,
            to: target,
        }
    }
}

#[async_trait]
impl Ask for Port {
    async fn read_index(&self, leader: &Peer) -> io::Result<u64> {
        let asked = async {
            self.network.carry(self.me, leader.id.0).await?;
            let node = self.network.node(leader.id.0)?;
            let next = node.read_index().await.map_err(|e| e.to_string())?;
            self.network.carry(leader.id.0, self.me).await?;
            Ok::<_, String>(next)
        };
        asked.await.map_err(io::Error::other)
    }

    async fn pre_vote(&self, voter: &Peer, request: PreVote) -> io::Result<PreVoteResponse> {
        let asked = async {
            self.network.carry(self.me, voter.id.0).await?;
            let request = VoteRequest::new(request.vote, request.last_log);
            let response = self.network.node(voter.id.0)?.pre_vote(&request);
            self.network.carry(voter.id.0, self.me).await?;
            Ok::<_, String>(PreVoteResponse {
                granted: response.vote_granted,
                vote: response.vote,
            })
        };
        asked.await.map_err(io::Error::other)
    }
}

pub struct Link {
    network: Network,
    me: u64,
    to: u64,
}

fn unreachable(why: impl ToString) -> RPCError<C> {
    RPCError::Unreachable(Unreachable::from_string(why))
}

fn as_received<T: Body>(body: T) -> T {
    T::from_form(body.into_form())
}

/// One call there and back, within its time.
macro_rules! call {
    ($link:ident, $option:expr, $node:ident => $answer:expr) => {{
        let (network, me, to) = ($link.network.clone(), $link.me, $link.to);
        let call = async move {
            network.carry(me, to).await.map_err(unreachable)?;
            let $node = network.node(to).map_err(unreachable)?;
            let answer = $answer.await.map_err(unreachable)?;
            network.carry(to, me).await.map_err(unreachable)?;
            // With only what a real message holds.
            Ok(as_received(answer))
        };
        match Virtual::timeout($option.hard_ttl(), call).await {
            Ok(answer) => answer,
            Err(late) => Err(unreachable(late)),
        }
    }};
}

impl RaftNetworkV2<C> for Link {
    type SnapshotData = State;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        call!(self, option, node => node.append_entries(request))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        call!(self, option, node => node.vote(as_received(request)))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf,
        _cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        // Through bytes, as on a real wire.
        let mut decoder = snapshot::Decoder::default();
        let copied = snapshot::encode(&snapshot.snapshot, CHUNK_BYTES)
            .try_for_each(|chunk| decoder.push(&chunk?))
            .and_then(|()| decoder.finish());
        let copy = SnapshotOf {
            meta: snapshot.meta,
            snapshot: copied.map_err(|e| StreamingError::Network(NetworkError::new(&e)))?,
        };
        let sent: Result<SnapshotResponse<C>, RPCError<C>> =
            call!(self, option, node => node.raft().install_full_snapshot(vote, copy));
        sent.map_err(|e| StreamingError::Unreachable(Unreachable::from_string(e)))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        call!(self, option, node => node.raft().handle_transfer_leader(request))
    }

    fn backoff(&self) -> Option<Backoff> {
        let delays = [10, 20, 50, 100].into_iter().chain(std::iter::repeat(200));
        Some(Backoff::new(delays.map(Duration::from_millis)))
    }
}
