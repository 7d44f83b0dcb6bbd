//! The handle that the rest of the daemon holds.

use crate::config::{Config, Dial, Peer};
use crate::error::{MembershipError, ProposeError, ReadError, StartError};
use crate::grpc;
use crate::leadership::Leadership;
use crate::members::Member;
use crate::node::{Applied, Node};
use crate::publish::Watcher;
use crate::timeout;
use async_trait::async_trait;
use openraft::async_runtime::watch::WatchReceiver;
use openraft_rt_tokio::TokioRuntime;
use parking_lot::Mutex;
use shoal_node_metrics::{REQUEST_BUCKETS, Timer};
use shoal_raft_log::rocks;
use shoal_raft_objects::{Proposal, RaftId};
use shoal_raft_store::State;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::sync::watch;

/// How long an orderly shutdown waits for another manager to take over.
const HAND_OVER: Duration = Duration::from_millis(500);

/// Syncs that all take this long are worth a warning.
const SLOW_SYNC: Duration = Duration::from_millis(100);

static LATENCY: LazyLock<Timer> = LazyLock::new(|| {
    let help = "Time from a proposal until it is committed and applied";
    Timer::register("swarm_raft_transaction_latency_seconds", help, &REQUEST_BUCKETS)
});

/// What a [`Consensus`] stands on: [`Node`] on whatever runtime.
#[async_trait]
pub(crate) trait Engine: Send + Sync + 'static {
    async fn bootstrap(&self) -> Result<(), StartError>;
    async fn propose(&self, proposal: &Proposal) -> Result<Applied, ProposeError>;
    async fn barrier(&self) -> Result<State, ReadError>;
    fn state(&self) -> State;
    fn watch(&self) -> (State, Watcher);
    fn leadership(&self) -> watch::Receiver<Leadership>;
    fn members(&self) -> Vec<Member>;
    async fn finish_membership_change(&self) -> Result<(), MembershipError>;
    async fn add_manager(&self, peer: &Peer) -> Result<(), MembershipError>;
    async fn set_address(&self, peer: &Peer) -> Result<(), MembershipError>;
    async fn promote_manager(&self, id: RaftId, within: Duration) -> Result<(), MembershipError>;
    async fn remove_manager(&self, id: RaftId) -> Result<(), MembershipError>;
    async fn transfer_leader(&self, to: Option<RaftId>, within: Duration) -> Result<(), MembershipError>;
    /// Why it takes no part any more, if it ended by itself.
    fn ended(&self) -> Option<String>;
    async fn shutdown(&self);
}

/// A cheap handle; clones speak for the same manager.
#[derive(Clone)]
pub struct Consensus {
    me: Peer,
    engine: Arc<dyn Engine>,
    service: Option<grpc::Service>,
    closed: Arc<Mutex<Option<rocks::Closed>>>,
    health: rocks::Health,
}

impl Consensus {
    /// Opens the log in `config.dir` and starts to take part. A new manager keeps quiet until it is
    /// [bootstrapped](Self::bootstrap) or a leader speaks to it through [`service`](Self::service).
    pub async fn start(config: Config, dial: Arc<dyn Dial>) -> Result<Consensus, StartError> {
        LazyLock::force(&LATENCY);
        let options = config.log();
        let me = config.peer();
        let (runs, running) = watch::channel(());
        let peers = grpc::Peers::new(dial, config.timing.heartbeat, running);
        let reverts = peers.reverts.clone();
        let runtime = tokio::runtime::Handle::current();
        // Opening the log and reading a snapshot back block on the disk; and the compiler cannot tell that openraft's
        // own start is `Send`, which a thread that blocks on it need not know.
        let starting = shoal_node_spawn::spawn_blocking(move || {
            let opened = rocks::open::<TokioRuntime>(options)?;
            let (closed, health, snapshots) = (opened.closed, opened.health, Arc::new(opened.snapshots));
            let ask = Arc::new(peers.clone());
            let latency = health.latency.clone();
            let started = runtime.block_on(Node::start(config, opened.log, latency, snapshots, peers, ask));
            match (started, health.failed()) {
                (Ok(node), _) => Ok((node, closed, health)),
                // Raft's error says less of it.
                (Err(_), Some(failure)) => Err(StartError::Write(failure)),
                (Err(error), None) => Err(error),
            }
        });
        let (node, closed, health) = starting.await.map_err(|e| StartError::Raft(e.to_string()))??;
        reverts.attach(node.raft.metrics());
        let mut metrics = node.raft.server_metrics();
        shoal_node_spawn::spawn(async move {
            while metrics.changed().await.is_ok() {}
            drop(runs);
        });
        Ok(Consensus {
            me,
            service: Some(grpc::Service::new(node.clone())),
            engine: node,
            closed: Arc::new(Mutex::new(Some(closed))),
            health,
        })
    }

    /// A handle to a node that somebody else assembled; it has no gRPC service.
    pub(crate) fn over(me: Peer, engine: Arc<dyn Engine>) -> Consensus {
        Consensus {
            me,
            engine,
            service: None,
            closed: Arc::default(),
            health: rocks::Health::default(),
        }
    }

    /// This manager, as the others know it.
    pub fn me(&self) -> &Peer {
        &self.me
    }

    /// What answers the other managers. To be mounted behind [`crate::service::server`].
    pub fn service(&self) -> Option<grpc::Service> {
        self.service.clone()
    }

    /// Makes this manager the first and only one of a new cluster. It leads when this returns.
    pub async fn bootstrap(&self) -> Result<(), StartError> {
        self.engine.bootstrap().await?;
        let mut leadership = self.engine.leadership();
        let led = leadership.wait_for(|l| l.is_self).await;
        led.map(drop).map_err(|_| StartError::Raft("raft stopped".into()))
    }

    /// Returns once the proposal is durable on a majority and applied here. Only the leader can.
    pub async fn propose(&self, proposal: &Proposal) -> Result<Applied, ProposeError> {
        LATENCY.time(self.engine.propose(proposal)).await
    }

    /// The state with everything in it that was acknowledged before the call, by any manager. Works on followers too.
    pub async fn barrier(&self) -> Result<State, ReadError> {
        self.engine.barrier().await
    }

    /// The state as far as this manager has applied it.
    pub fn state(&self) -> State {
        self.engine.state()
    }

    /// A number that grows while this manager receives entries, or receives or saves a snapshot.
    pub fn progress(&self) -> u64 {
        self.state().applied() + self.service.as_ref().map_or(0, grpc::Service::chunks_moved)
    }

    /// A state and all the changes after it.
    pub fn watch(&self) -> (State, Watcher) {
        self.engine.watch()
    }

    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.engine.leadership()
    }

    /// The managers that Raft knows, in the order of their ids.
    pub fn members(&self) -> Vec<Member> {
        self.engine.members()
    }

    /// The time that the log's recent syncs add to a timeout for an election or a write.
    pub fn disk_allowance(&self) -> Duration {
        timeout::allowance(&self.health.latency)
    }

    /// None if `work`, which waits for an election or a write, takes longer than `base` and the disk's allowance.
    pub async fn within<F: Future + Send>(&self, base: Duration, work: F) -> Option<F::Output> {
        timeout::within::<TokioRuntime, F>(&self.health.latency, base, work).await
    }

    /// The least time that the log's last syncs took, if that is slow.
    pub fn slow_syncs(&self) -> Option<Duration> {
        Some(self.health.latency.fastest()).filter(|took| *took >= SLOW_SYNC)
    }

    /// Leader only: a majority of the voters answered lately.
    pub fn has_quorum(&self) -> bool {
        let members = self.engine.members();
        let voters = members.iter().filter(|m| m.votes).count();
        let reached = members
            .iter()
            .filter(|m| m.votes && m.reachable == Some(true))
            .count();
        reached * 2 > voters
    }

    /// Leader only. Finishes a change of the managers that was left half done, by this leader or another one.
    pub async fn finish_membership_change(&self) -> Result<(), MembershipError> {
        self.engine.finish_membership_change().await
    }

    /// Leader only. Lets the manager receive the log; it does not vote yet. Done twice, it is done once.
    pub async fn add_manager(&self, peer: &Peer) -> Result<(), MembershipError> {
        self.engine.add_manager(peer).await
    }

    /// Leader only. Records a member's new address, which may be the leader's own.
    pub async fn set_address(&self, peer: &Peer) -> Result<(), MembershipError> {
        self.engine.set_address(peer).await
    }

    /// Leader only. Waits until the manager has the log, then lets it vote. Done twice, it is done once.
    pub async fn promote_manager(&self, id: RaftId, within: Duration) -> Result<(), MembershipError> {
        self.engine
            .promote_manager(id, within + self.disk_allowance())
            .await
    }

    /// Leader only. Refused if the managers that remain and are reachable would be no majority, and for the leader
    /// itself. Done twice, it is done once.
    pub async fn remove_manager(&self, id: RaftId) -> Result<(), MembershipError> {
        self.engine.remove_manager(id).await
    }

    /// Leader only. Hands over to `to`, or to the manager that is furthest; returns when another one leads.
    pub async fn transfer_leader(&self, to: Option<RaftId>, within: Duration) -> Result<(), MembershipError> {
        self.engine
            .transfer_leader(to, within + self.disk_allowance())
            .await
    }

    /// Why this manager takes no part any more though nobody stopped it: its disk was full, or failed. What counts is on the
    /// disk: [close](Self::close) it and [start](Self::start) it again.
    pub fn failed(&self) -> Option<rocks::Failure> {
        let ended = || {
            Some(rocks::Failure {
                why: self.engine.ended()?,
                disk_full: false,
            })
        };
        self.health.failed().or_else(ended)
    }

    /// Hands over if this manager leads, then stops. When it returns nothing writes to the log any more.
    pub async fn shutdown(&self) {
        if self.engine.leadership().borrow().is_self
            && let Err(error) = self.engine.transfer_leader(None, HAND_OVER).await
        {
            tracing::debug!(%error, "could not transfer leadership before stopping");
        }
        self.engine.shutdown().await;
    }

    /// Stops, lets go of everything, and returns when the files of the log are closed, so that they can be removed or
    /// opened again. Every other handle, and the service, must be gone.
    pub async fn close(self) {
        self.shutdown().await;
        let closed = self.closed.lock().take();
        drop(self);
        if let Some(closed) = closed {
            closed.wait().await;
        }
    }
}
