//! The task that acts on the timer: heartbeats on the leader, pre-votes and elections on the other voters.

use super::{Elections, vote_despite_lease};
use crate::config::Peer;
use crate::leadership::role_changed;
use crate::node::{Ask, PreVote, PreVoteResponse, RaftOf};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::raft::VoteRequest;
use openraft::type_config::AsyncRuntime;
use shoal_raft_log::types::{TypeConfig, Vote};
use shoal_raft_objects::RaftId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Between two pre-vote requests to one manager: at first, and at most.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// Long, since a response counts however late it is. Other managers are asked meanwhile.
const PRE_VOTE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs until openraft stops.
pub(crate) async fn run<RT: AsyncRuntime>(
    raft: RaftOf<RT>,
    elections: Arc<Elections<RT>>,
    ask: Arc<dyn Ask>,
) {
    let mut metrics = raft.server_metrics();
    loop {
        let view = metrics.borrow_and_update().clone();
        let role = Role {
            raft: &raft,
            elections: &elections,
            ask: &*ask,
            view: view.clone(),
        };
        tokio::select! {
            biased;
            runs = role_changed::<RT>(&mut metrics, view) => if !runs { return },
            () = role.act() => return,
        }
    }
}

/// One combination of vote, state and membership.
struct Role<'a, RT: AsyncRuntime> {
    raft: &'a RaftOf<RT>,
    elections: &'a Elections<RT>,
    ask: &'a dyn Ask,
    view: RaftServerMetrics<TypeConfig<RT>>,
}

impl<RT: AsyncRuntime> Role<'_, RT> {
    /// Returns only when openraft has stopped.
    async fn act(&self) {
        let view = &self.view;
        if view.state.is_leader() {
            return self.send_heartbeats().await;
        }
        // A voter whose removal is not committed may be needed to commit it.
        let memberships = [&view.membership_config, &view.committed_membership_config];
        if !memberships.iter().any(|m| m.voter_ids().any(|id| id == view.id)) {
            return std::future::pending().await;
        }
        let mut elect = self.is_majority(&BTreeSet::from([view.id])) && !view.state.is_candidate();
        loop {
            if elect && self.raft.trigger().elect(false).await.is_err() {
                return;
            }
            self.wait_until_due().await;
            elect =
                self.win_pre_vote().await && self.elections.timer.lock().begin_election(self.elections.now());
        }
    }

    async fn send_heartbeats(&self) {
        if self
            .view
            .membership_config
            .nodes()
            .all(|(id, _)| *id == self.view.id)
        {
            return std::future::pending().await;
        }
        let metrics = self.raft.data_metrics();
        let mut last = None;
        while self.raft.trigger().heartbeat().await.is_ok() {
            RT::sleep(self.elections.timing.heartbeat).await;
            let acknowledged = metrics
                .borrow_watched()
                .last_quorum_acked
                .map(|at| at.into_inner());
            if acknowledged.is_some() && acknowledged != last {
                last = acknowledged;
                let (now, term) = (self.elections.now(), self.view.vote.leader_id.term);
                let age = acknowledged.map(|at| openraft::Instant::elapsed(&at));
                let mut timer = self.elections.timer.lock();
                timer.leader_contact(now, term);
                timer.record_silence(now, age.unwrap_or_default());
            }
        }
    }

    async fn wait_until_due(&self) {
        let elections = self.elections;
        loop {
            let disconnected = elections.disconnected.lock().take();
            if disconnected == Some(self.view.vote.leader_id.term) {
                self.check_leader().await;
            }
            let began = elections.now();
            let left = elections.timer.lock().due_in(began);
            let left = left.unwrap_or(elections.timing.election_max);
            if left.is_zero() {
                return;
            }
            let _ = RT::timeout(left, elections.changed.notified()).await;
            let now = elections.now();
            let late = now.saturating_sub(began + left);
            if late > elections.timing.heartbeat / 2 {
                // This process did not run, so the leader's messages may still be unread.
                let mut timer = elections.timer.lock();
                timer.record_delay(now, late);
                timer.postpone(now);
            }
        }
    }

    /// A stream of entries also ends while its leader lives. That leader refuses a pre-vote; a dead one refuses the connection.
    async fn check_leader(&self) {
        let Some(leader) = self.view.current_leader.and_then(|id| self.peer(id)) else {
            return;
        };
        let response = self.ask.pre_vote(&leader, self.request());
        let gone = match RT::timeout(self.elections.timing.election_min, response).await {
            Ok(response) => response.ok().is_none_or(|response| response.granted),
            Err(_) => false,
        };
        if gone {
            let (now, term) = (self.elections.now(), self.view.vote.leader_id.term);
            self.elections.timer.lock().leader_gone(now, term);
        }
    }

    /// Asks each voter again and again, until a majority agrees or the election is no longer due.
    async fn win_pre_vote(&self) -> bool {
        let me = self.view.id;
        let others = self.view.membership_config.voter_ids().filter(|id| *id != me);
        let others: Vec<Peer> = others.filter_map(|id| self.peer(id)).collect();
        let mut requests = FuturesUnordered::new();
        for peer in others {
            requests.push(self.request_after(Duration::ZERO, peer));
        }
        let mut granted = BTreeSet::from([me]);
        while !self.is_majority(&granted) {
            let Some((pause, peer, response)) = requests.next().await else {
                return std::future::pending().await;
            };
            if !self.is_due() {
                return false;
            }
            granted.remove(&peer.id.0);
            match response {
                Some(response) if response.granted => drop(granted.insert(peer.id.0)),
                Some(response) => self.adopt_term(response.vote).await,
                None => {}
            }
            requests.push(self.request_after((pause * 2).clamp(PAUSE_MIN, PAUSE_MAX), peer));
        }
        true
    }

    async fn request_after(&self, pause: Duration, peer: Peer) -> (Duration, Peer, Option<PreVoteResponse>) {
        if !pause.is_zero() {
            RT::sleep(pause).await;
        }
        if !self.is_due() {
            return (pause, peer, None);
        }
        let began = self.elections.now();
        let response = RT::timeout(PRE_VOTE_TIMEOUT, self.ask.pre_vote(&peer, self.request())).await;
        let response = response.ok().and_then(Result::ok);
        if response.is_some() {
            let now = self.elections.now();
            self.elections
                .timer
                .lock()
                .record_delay(now, now.saturating_sub(began));
        }
        (pause, peer, response)
    }

    /// A manager with the longest log and an old term would otherwise never be granted a pre-vote.
    async fn adopt_term(&self, seen: Vote) {
        if seen.leader_id.term > self.view.vote.leader_id.term {
            let vote = Vote::new(seen.leader_id.term, seen.leader_id.voted_for);
            let request = VoteRequest::new(vote, self.request().last_log);
            // Fails only when openraft has stopped, which ends this task.
            let _ = vote_despite_lease(self.raft, request).await;
        }
    }

    fn is_due(&self) -> bool {
        self.elections.timer.lock().is_due(self.elections.now())
    }

    fn request(&self) -> PreVote {
        PreVote {
            vote: Vote::new(self.view.vote.leader_id.term + 1, self.view.id),
            last_log: self.raft.data_metrics().borrow_watched().last_log,
        }
    }

    /// During a change of the voters, of the old ones and of the new ones.
    fn is_majority(&self, ids: &BTreeSet<u64>) -> bool {
        let mut configs = self.view.membership_config.get_joint_config().iter();
        configs.all(|voters| voters.intersection(ids).count() * 2 > voters.len())
    }

    fn peer(&self, id: u64) -> Option<Peer> {
        let member = self.view.membership_config.get_node(&id)?;
        Some(Peer {
            id: RaftId(id),
            node: member.node.clone(),
            addr: member.addr.clone(),
        })
    }
}
