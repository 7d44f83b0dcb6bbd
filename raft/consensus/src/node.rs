//! One manager's Raft, on any runtime.

use crate::config::{Config, Peer, Timing};
use crate::consensus::Engine;
use crate::election::{self, Elections, TimedVotes};
use crate::error::{MembershipError, ProposeError, ReadError, StartError};
use crate::leadership::{self, Leadership};
use crate::log_size;
use crate::machine::Machine;
use crate::members::{self, Member};
use crate::publish::{Published, Watcher};
use crate::reverts::LogRepair;
use crate::timeout;
use async_trait::async_trait;
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, ForwardToLeader, RaftError};
use openraft::network::{NetSnapshot, RaftNetworkFactory};
use openraft::storage::RaftLogStorage;
use openraft::type_config::AsyncRuntime;
use shoal_raft_log::Snapshots;
use shoal_raft_log::rocks::SyncLatency;
use shoal_raft_log::types::{LogId, Payload, Reply, TypeConfig, Vote};
use shoal_raft_objects::{Event, Proposal, RaftId, codec};
use shoal_raft_store::State;
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::watch;

/// An encoded proposal may be this large; a message carries it whole.
pub const PROPOSAL_BYTES_MAX: usize = 8 << 20;

/// A proposal that took effect.
#[derive(Clone, Debug)]
pub struct Applied {
    /// Its log index: the version that its objects now have.
    pub index: u64,
    pub events: Arc<[Event]>,
}

/// Asks whether a manager would grant `vote` to a candidate with this log.
#[derive(Clone, Copy, Debug)]
pub struct PreVote {
    pub vote: Vote,
    pub last_log: Option<LogId>,
}

#[derive(Clone, Copy, Debug)]
pub struct PreVoteResponse {
    pub granted: bool,
    /// The responder's own.
    pub vote: Vote,
}

/// Requests to other managers that do not come from openraft.
#[async_trait]
pub trait Ask: Send + Sync + 'static {
    /// The index after the last one that a reader must see.
    async fn read_index(&self, leader: &Peer) -> io::Result<u64>;
    async fn pre_vote(&self, voter: &Peer, request: PreVote) -> io::Result<PreVoteResponse>;

    /// Whether this network withholds the replies of a reverted follower until its repair is safe.
    fn repairs_logs(&self) -> bool {
        false
    }

    fn log_repair(&self, _follower: RaftId) -> Option<LogRepair> {
        None
    }
}

pub type RaftOf<RT> = Raft<TypeConfig<RT>, Machine<RT>>;

pub struct Node<RT: AsyncRuntime> {
    pub(crate) raft: RaftOf<RT>,
    pub(crate) me: Peer,
    pub(crate) timing: Timing,
    pub(crate) elections: Arc<Elections<RT>>,
    pub(crate) latency: SyncLatency,
    published: Arc<Published>,
    pub(crate) chunks_saved: Arc<AtomicU64>,
    leadership: watch::Receiver<Leadership>,
    pub(crate) ask: Arc<dyn Ask>,
    /// Changes of membership go one after the other.
    pub(crate) changing: tokio::sync::Mutex<()>,
}

impl<RT: AsyncRuntime> Node<RT> {
    /// Starts on the given log, snapshots and network. Nothing is proposed or voted before it returns.
    pub async fn start<L, N>(
        config: Config,
        log: L,
        latency: SyncLatency,
        snapshots: Arc<dyn Snapshots>,
        network: N,
        ask: Arc<dyn Ask>,
    ) -> Result<Arc<Node<RT>>, StartError>
    where
        L: RaftLogStorage<TypeConfig<RT>>,
        N: RaftNetworkFactory<TypeConfig<RT>>,
        N::Network: NetSnapshot<TypeConfig<RT>, SnapshotData = State>,
    {
        let mut raft_config = crate::config::raft(&config).map_err(|e| StartError::Timing(e.to_string()))?;
        raft_config.allow_log_reversion = Some(ask.repairs_logs());
        let machine = Machine::open(snapshots.clone()).map_err(StartError::Snapshot)?;
        let (published, size) = (machine.published(), machine.log_size());
        let chunks_saved = machine.chunks_saved();
        let disk = Arc::downgrade(&snapshots);
        let elections = Arc::new(Elections::new(config.timing));
        let log = TimedVotes {
            log,
            me: config.id,
            elections: elections.clone(),
        };
        let raft = Raft::new(config.id.0, Arc::new(raft_config), network, log, machine)
            .await
            .map_err(|e| StartError::Raft(e.to_string()))?;
        let (out, leadership) = watch::channel(Leadership::default());
        // Ends when the node's core ends.
        let _detached = RT::spawn(leadership::follow::<RT>(raft.clone(), out));
        let _detached = RT::spawn(election::run::<RT>(raft.clone(), elections.clone(), ask.clone()));
        let _detached = RT::spawn(log_size::keep_small::<RT>(raft.clone(), size, disk));
        Ok(Arc::new(Node {
            raft,
            me: config.peer(),
            timing: config.timing,
            elections,
            latency,
            published,
            chunks_saved,
            leadership,
            ask,
            changing: tokio::sync::Mutex::new(()),
        }))
    }

    pub fn raft(&self) -> &RaftOf<RT> {
        &self.raft
    }

    /// None if `work` takes longer than a proposal may.
    pub(crate) async fn in_time<F: Future + Send>(&self, work: F) -> Option<F::Output> {
        timeout::within::<RT, F>(&self.latency, self.timing.propose, work).await
    }

    /// The index after the last one that a linearizable reader must see; only the leader can tell.
    pub async fn read_index(&self) -> Result<u64, ReadError> {
        let option = leadership::read_index(self.elections.lease());
        let asked = RT::timeout(self.timing.propose, self.raft.get_read_linearizer(option)).await;
        match asked {
            Ok(Ok(linearizer)) => Ok(linearizer.read_log_id().index() + 1),
            Ok(Err(RaftError::Fatal(fatal))) => Err(ReadError::Stopped(fatal.to_string())),
            Ok(Err(RaftError::APIError(_))) | Err(_) => Err(ReadError::NoQuorum),
        }
    }

    async fn read_index_anywhere(&self) -> Result<u64, ReadError> {
        let mut leadership = self.leadership.clone();
        loop {
            let now = leadership.borrow_and_update().clone();
            let asked = match &now.leader {
                None => Err(ReadError::NoQuorum),
                Some(leader) if leader.id == self.me.id => self.read_index().await,
                Some(leader) => self.ask.read_index(leader).await.map_err(|error| {
                    tracing::debug!(%error, leader = %leader.addr, "could not get the read index from the leader");
                    ReadError::NoQuorum
                }),
            };
            match asked {
                Err(ReadError::NoQuorum) => {
                    // Wait for a leader, or give the same one a moment; the caller's timeout bounds this.
                    let changed = RT::timeout(self.timing.heartbeat / 2, leadership.changed()).await;
                    if let Ok(Err(_)) = changed {
                        return Err(ReadError::Stopped("raft stopped".into()));
                    }
                }
                other => return other,
            }
        }
    }

    pub(crate) fn peer(&self, forward: &ForwardToLeader<TypeConfig<RT>>) -> Option<Peer> {
        let member = forward.leader_node.clone()?;
        Some(Peer {
            id: RaftId(forward.leader_id?),
            node: member.node,
            addr: member.addr,
        })
    }

    fn write_error(
        &self,
        error: RaftError<TypeConfig<RT>, ClientWriteError<TypeConfig<RT>>>,
    ) -> ProposeError {
        match error {
            RaftError::Fatal(fatal) => ProposeError::Stopped(fatal.to_string()),
            RaftError::APIError(ClientWriteError::LogEntryDiscarded(forward)) => ProposeError::Unknown {
                leader: self.peer(&forward),
            },
            RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => ProposeError::NotLeader {
                // The leader that cannot reach a majority points at itself.
                leader: self.peer(&forward).filter(|peer| peer.id != self.me.id),
            },
            RaftError::APIError(other) => ProposeError::Stopped(other.to_string()),
        }
    }
}

#[async_trait]
impl<RT: AsyncRuntime> Engine for Node<RT> {
    async fn bootstrap(&self) -> Result<(), StartError> {
        let member = shoal_raft_log::types::Member {
            node: self.me.node.clone(),
            addr: self.me.addr.clone(),
        };
        self.raft
            .initialize(std::collections::BTreeMap::from([(self.me.id.0, member)]))
            .await
            .map_err(|e| StartError::Raft(e.to_string()))
    }

    async fn propose(&self, proposal: &Proposal) -> Result<Applied, ProposeError> {
        let bytes = codec::encode(proposal).map_err(|e| ProposeError::Stopped(e.to_string()))?;
        if bytes.len() > PROPOSAL_BYTES_MAX {
            return Err(ProposeError::TooLarge {
                bytes: bytes.len(),
                max: PROPOSAL_BYTES_MAX,
            });
        }
        if self.has_lost_quorum() {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let write = self.raft.client_write(Payload(bytes.into()));
        let written = match self.in_time(write).await {
            None => return Err(ProposeError::NoQuorum),
            Some(written) => written.map_err(|e| self.write_error(e))?,
        };
        match written.data {
            Reply::Applied(events) => Ok(Applied {
                index: written.log_id.index,
                events,
            }),
            Reply::Refused(refusal) => Err(refusal.into()),
            Reply::Nothing => Ok(Applied {
                index: written.log_id.index,
                events: Arc::default(),
            }),
        }
    }

    async fn barrier(&self) -> Result<State, ReadError> {
        let read = async {
            let next = self.read_index_anywhere().await?;
            self.published
                .reached(next)
                .await
                .map_err(|_| ReadError::Stopped("raft stopped".into()))
        };
        self.in_time(read).await.unwrap_or(Err(ReadError::NoQuorum))?;
        Ok(self.published.state())
    }

    fn state(&self) -> State {
        self.published.state()
    }

    fn watch(&self) -> (State, Watcher) {
        self.published.watch()
    }

    fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    fn members(&self) -> Vec<Member> {
        members::list(self)
    }

    async fn finish_membership_change(&self) -> Result<(), MembershipError> {
        members::finish_change(self).await
    }

    async fn add_manager(&self, peer: &Peer) -> Result<(), MembershipError> {
        members::add(self, peer).await
    }

    async fn set_address(&self, peer: &Peer) -> Result<(), MembershipError> {
        members::set_address(self, peer).await
    }

    async fn promote_manager(&self, id: RaftId, within: Duration) -> Result<(), MembershipError> {
        members::promote(self, id, within).await
    }

    async fn remove_manager(&self, id: RaftId) -> Result<(), MembershipError> {
        members::remove(self, id).await
    }

    async fn transfer_leader(&self, to: Option<RaftId>, within: Duration) -> Result<(), MembershipError> {
        members::transfer(self, to, within).await
    }

    fn ended(&self) -> Option<String> {
        let metrics = self.raft.metrics();
        let state = metrics.borrow_watched().running_state.clone();
        state.err().map(|fatal| fatal.to_string())
    }

    async fn shutdown(&self) {
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(?error, "could not shut down Raft cleanly");
        }
    }
}
