//! When a manager starts an election, and whose election it supports.
//!
//! openraft's timeouts are fixed at its start, and a vote that takes longer than they allow is discarded. So they are set out of
//! reach (`config::raft`), and the election timer, the pre-vote, the leader's lease and the heartbeat interval are here. They affect
//! only how soon a leader is found: votes, terms and commits stay with openraft, and no read relies on a lease.
//!
//! ```text
//! leader silent, or its connection closed ─▶ pre-vote (no disk) ─▶ openraft's election (syncs; no timer runs during a sync)
//! ```

mod campaign;
mod timer;
mod votes;

pub(crate) use campaign::run;
pub(crate) use votes::TimedVotes;

use crate::config::Timing;
use crate::node::{Node, RaftOf};
use openraft::Instant;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendResult, VoteRequest, VoteResponse};
use openraft::type_config::AsyncRuntime;
use parking_lot::Mutex;
use rand::RngExt;
use shoal_raft_log::types::{TypeConfig, Vote};
use std::pin::pin;
use std::time::Duration;
use timer::Timer;
use tokio::sync::Notify;

/// A heartbeat whose response takes longer is waiting for the disk.
const HEARTBEAT_DISK_WAIT: Duration = Duration::from_millis(20);

/// The [`Timer`] on the runtime's clock.
pub(crate) struct Elections<RT: AsyncRuntime> {
    timing: Timing,
    start: RT::Instant,
    timer: Mutex<Timer>,
    /// The term of a leader whose connection has closed.
    disconnected: Mutex<Option<u64>>,
    /// The next election may be due earlier than it was.
    changed: Notify,
}

impl<RT: AsyncRuntime> Elections<RT> {
    pub fn new(timing: Timing) -> Self {
        Self {
            timing,
            start: RT::Instant::now(),
            timer: Mutex::new(Timer::new(timing, jitter::<RT>(timing))),
            disconnected: Mutex::default(),
            changed: Notify::new(),
        }
    }

    fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// How long a manager counts as alive after its last message.
    pub fn lease(&self) -> Duration {
        self.timer.lock().lease(self.now())
    }

    /// The stream of entries from the leader of `term` has ended.
    pub fn leader_disconnected(&self, term: u64) {
        *self.disconnected.lock() = Some(term);
        self.changed.notify_one();
    }
}

fn jitter<RT: AsyncRuntime>(timing: Timing) -> Duration {
    let spread = timing.election_max.saturating_sub(timing.election_min);
    timing.election_min + spread.mul_f64(RT::thread_rng().random::<f64>())
}

type Response<T, RT> = Result<T, RaftError<TypeConfig<RT>>>;

/// openraft's own lease in effect never ends. It is ignored for a transfer that names the receiver's current vote.
async fn vote_despite_lease<RT: AsyncRuntime>(
    raft: &RaftOf<RT>,
    mut request: VoteRequest<TypeConfig<RT>>,
) -> Response<VoteResponse<TypeConfig<RT>>, RT> {
    // Not from the metrics, which show a vote only after its sync.
    let current = raft.with_raft_state(|state| *state.vote_ref()).await;
    request.leadership_transfer_from = Some(current.map_err(RaftError::Fatal)?);
    raft.vote(request).await
}

/// Requests of other managers that concern the timer. A network calls these, not openraft's methods of the same names.
impl<RT: AsyncRuntime> Node<RT> {
    /// Restarts the timer when a leader's message arrives, however long its response takes.
    pub(crate) fn received_from_leader(&self, vote: &Vote) {
        let term = vote.leader_id.term;
        if term >= self.raft.server_metrics().borrow_watched().vote.leader_id.term {
            let now = self.elections.now();
            self.elections.timer.lock().leader_contact(now, term);
        }
    }

    pub async fn append_entries(
        &self,
        request: AppendEntriesRequest<TypeConfig<RT>>,
    ) -> Response<AppendResult<TypeConfig<RT>>, RT> {
        self.received_from_leader(&request.vote);
        self.raft.append_entries(request).await
    }

    /// Responds without waiting for earlier entries to be synced. The leader concludes only that this manager still follows it,
    /// so reads and reachability do not depend on the disk.
    pub(crate) async fn heartbeat(
        &self,
        request: AppendEntriesRequest<TypeConfig<RT>>,
    ) -> Response<AppendResult<TypeConfig<RT>>, RT> {
        let (vote, is_empty) = (request.vote, request.entries.is_empty());
        let previous = request.prev_log_id;
        let mut appended = pin!(self.append_entries(request));
        if let Ok(response) = RT::timeout(HEARTBEAT_DISK_WAIT, &mut appended).await {
            return response;
        }
        // A reverted log must not pass for an intact one.
        let has_previous = self.raft.data_metrics().borrow_watched().last_log >= previous;
        let follows = self.raft.with_raft_state(move |state| *state.vote_ref() == vote);
        tokio::select! {
            biased;
            response = &mut appended => response,
            Ok(true) = follows, if is_empty && has_previous => Ok(Ok(previous)),
        }
    }

    pub async fn vote(
        &self,
        request: VoteRequest<TypeConfig<RT>>,
    ) -> Response<VoteResponse<TypeConfig<RT>>, RT> {
        let has_leader = self.elections.timer.lock().has_leader(self.elections.now());
        if has_leader && request.leadership_transfer_from.is_none() {
            return self.raft.vote(request).await;
        }
        vote_despite_lease(&self.raft, request).await
    }

    /// Whether this manager would vote for the sender. Answered from memory, also while a sync blocks openraft.
    pub fn pre_vote(&self, request: &VoteRequest<TypeConfig<RT>>) -> VoteResponse<TypeConfig<RT>> {
        let metrics = self.raft.data_metrics();
        let last_log = metrics.borrow_watched().last_log;
        let vote = self.raft.server_metrics().borrow_watched().vote;
        let candidate = request.vote.leader_id;
        let eligible = request.last_log_id >= last_log && candidate.term > vote.leader_id.term;
        let goes_first = request.last_log_id > last_log || candidate.voted_for < self.me.id.0;
        let now = self.elections.now();
        // The timer learns of a majority's responses only one heartbeat later.
        let leads = self.raft.server_metrics().borrow_watched().state.is_leader();
        let leads = leads && !self.has_lost_quorum();
        let granted = eligible && !leads && self.elections.timer.lock().grant_pre_vote(now, goes_first);
        VoteResponse::new(vote, last_log, granted)
    }

    /// This manager leads, but no majority has responded within the lease. A write would be left undecided in the log.
    pub(crate) fn has_lost_quorum(&self) -> bool {
        // With room for one TCP retransmission of the latest heartbeat.
        let lease = self.elections.lease() + self.timing.heartbeat / 2;
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.state.is_leader()
            && metrics.membership_config.voter_ids().any(|id| id != metrics.id)
            && metrics.last_quorum_acked.is_none_or(|at| at.elapsed() >= lease)
    }
}
