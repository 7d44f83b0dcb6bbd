//! Agents' heartbeats on their way to the leader, which alone decides which nodes are down.
//!
//! Heartbeats are not written down. A follower tells the leader every now and then whom it has heard; a manager whose
//! word is not accepted any more (it is cut off, was removed, or stands still) lets its agents go, so that they find
//! one that can speak for the cluster.

use super::Sessions;
use crate::clock::uptime;
use crate::ledger::Ledger;
use parking_lot::Mutex;
use shoal_api_wire::membership::HeardRequest;
use shoal_raft_objects::{NodeId, NodeState};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long a follower without news stays silent. That much of [`LOST`] may have passed when a leader fails.
const SILENCE_MAX: Duration = Duration::from_millis(600);
/// How often a follower with news tells the leader.
const TELL_EVERY: Duration = Duration::from_millis(300);
/// The leader has so long to answer.
const TELL_TIMEOUT: Duration = Duration::from_secs(1);
/// How old a heartbeat in a follower's report can be.
const REPORT_AGE: Duration = TELL_EVERY.saturating_add(TELL_TIMEOUT);
/// Without a leader for so long, this manager speaks for nobody.
const LOST: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Heard {
    alive: BTreeMap<NodeId, Instant>,
    left: BTreeSet<NodeId>,
    /// Up to which log index a node knows the networks; what was not told yet.
    networks_applied: BTreeMap<NodeId, u64>,
}

/// What was heard since the last call, for the leader or for its loop.
pub(crate) struct Update {
    pub alive: BTreeMap<NodeId, Instant>,
    pub left: BTreeSet<NodeId>,
    pub networks_applied: BTreeMap<NodeId, u64>,
}

pub(crate) struct Heartbeats {
    heard: Mutex<Heard>,
    /// The nodes that said good-bye recently, and when.
    goodbyes: Mutex<BTreeMap<NodeId, Instant>>,
    /// Something was heard.
    news: Notify,
    /// Wakes the loop at once.
    urgent: Notify,
    /// Woken for the leader's loop.
    pub judge: Notify,
    freshness: Mutex<Freshness>,
}

/// How old, at most, what this replica says is. In this host's uptime, so that a manager whose host was suspended does not
/// speak for the swarm before it has heard of it.
#[derive(Default)]
struct Freshness {
    /// When the leader held no more than this replica does now. None: there is no leader that counts this manager in.
    led: Option<Duration>,
    /// A log index that this replica still has to reach, and when it was the leader's.
    goal: Option<(u64, Duration)>,
    /// The log index that the leader had applied at the last contact.
    leader_index: u64,
    /// When the leader last accepted this manager.
    accepted: Duration,
    /// How much older the replica may be because its disk is slow. A manager that is cut off gets no such time.
    disk_allowance: Duration,
}

impl Freshness {
    /// The leader, asked at `at`, had come to index `told`; this replica is at `applied`.
    fn told(&mut self, told: u64, applied: u64, at: Duration) {
        self.accepted = at;
        self.leader_index = told;
        if applied >= told {
            self.led = Some(at);
            self.goal = None;
            return;
        }
        match self.goal {
            Some((index, since)) if applied >= index => {
                self.led = Some(since);
                self.goal = Some((told, at));
            }
            Some(_) => {}
            None => self.goal = Some((told, at)),
        }
    }

    fn is_led(&self) -> bool {
        let age = |at| uptime().saturating_sub(at);
        age(self.accepted) < LOST && self.led.is_some_and(|led| age(led) < LOST + self.disk_allowance)
    }
}

/// What the leader, or being it, came to.
enum Outcome {
    Accepted {
        removed: Vec<NodeId>,
    },
    /// Nobody was told; perhaps the next time.
    Unreached,
    /// The leader does not count this manager in.
    Refused,
}

impl Heartbeats {
    pub fn new() -> Self {
        Self {
            heard: Mutex::default(),
            goodbyes: Mutex::default(),
            news: Notify::new(),
            urgent: Notify::new(),
            judge: Notify::new(),
            // Nobody is spoken for before a leader has accepted this manager.
            freshness: Mutex::default(),
        }
    }

    pub fn heard(&self, node: &NodeId) {
        self.heard.lock().alive.insert(node.clone(), Instant::now());
        self.news.notify_one();
    }

    /// A follower has heard the node. That may have been in an earlier session, before a good-bye to another manager.
    pub fn reported(&self, node: &NodeId) {
        let goodbyes = self.goodbyes.lock();
        if goodbyes.get(node).is_none_or(|at| at.elapsed() > REPORT_AGE) {
            self.heard(node);
        }
    }

    /// The node's agent has just come: it should be seen at once.
    pub fn came(&self, node: &NodeId) {
        self.heard(node);
        self.urgent.notify_one();
    }

    /// The node's agent said good-bye.
    pub fn left(&self, node: &NodeId) {
        let mut goodbyes = self.goodbyes.lock();
        goodbyes.retain(|_, at| at.elapsed() <= REPORT_AGE);
        goodbyes.insert(node.clone(), Instant::now());
        let mut heard = self.heard.lock();
        heard.alive.remove(node);
        heard.left.insert(node.clone());
        drop(heard);
        self.urgent.notify_one();
    }

    /// The node knows the networks as they are at this log index. Tasks may wait to be stopped for it.
    pub fn networks_applied(&self, node: &NodeId, index: u64) {
        let mut heard = self.heard.lock();
        let known = heard.networks_applied.entry(node.clone()).or_default();
        *known = (*known).max(index);
        self.news.notify_one();
    }

    /// The leader waits for what was heard.
    pub fn hurry(&self) {
        self.urgent.notify_one();
    }

    /// For the leader's loop: whom this manager, and through it the others, have heard since the last call.
    pub fn take(&self) -> Update {
        let heard = std::mem::take(&mut *self.heard.lock());
        Update {
            alive: heard.alive,
            left: heard.left,
            networks_applied: heard.networks_applied,
        }
    }

    /// Whether this manager may speak for the cluster: it leads with a majority behind it, or the leader counts it in
    /// and its replica is no older than a few seconds.
    pub fn is_led(&self) -> bool {
        self.freshness.lock().is_led()
    }

    pub fn leader_index(&self) -> u64 {
        self.freshness.lock().leader_index
    }

    /// Tells the leader, or wakes the loop of this one, until `stop`. Sessions end while no leader can be told, and
    /// those of removed nodes end for good.
    pub async fn run(&self, ledger: Ledger, sessions: &Sessions, stop: CancellationToken) {
        let mut leadership = ledger.leadership();
        let mut settled = false;
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.next_report(settled) => {}
                () = self.urgent.notified() => {}
                changed = leadership.changed() => if changed.is_err() { return },
            }
            self.freshness.lock().disk_allowance = ledger.consensus().disk_allowance();
            let outcome = self.tell(&ledger).await;
            settled = matches!(outcome, Outcome::Accepted { .. }) && self.freshness.lock().goal.is_none();
            match outcome {
                Outcome::Accepted { removed } => {
                    for node in removed {
                        sessions.dismiss(&node);
                    }
                }
                Outcome::Unreached => {}
                Outcome::Refused => *self.freshness.lock() = Freshness::default(),
            }
            if !self.is_led() {
                sessions.end_all();
            }
        }
    }

    /// Waits until a report is due. `settled`: the last one was accepted, and this replica was up to date.
    async fn next_report(&self, settled: bool) {
        let earliest = Instant::now() + TELL_EVERY;
        if settled {
            let _ = tokio::time::timeout(SILENCE_MAX, self.news.notified()).await;
        }
        tokio::time::sleep_until(earliest).await;
    }

    async fn tell(&self, ledger: &Ledger) -> Outcome {
        let at = uptime();
        let me = ledger.consensus().me().id;
        let leadership = ledger.leadership().borrow().clone();
        if leadership.is_self {
            if !ledger.consensus().has_quorum() {
                return Outcome::Unreached;
            }
            let applied = ledger.state().applied();
            self.freshness.lock().told(applied, applied, at);
            self.wake_leader(ledger);
            return Outcome::Accepted { removed: Vec::new() };
        }
        let Some(leader) = leadership.leader.filter(|l| l.id != me) else {
            return Outcome::Unreached;
        };
        let Update {
            alive,
            left,
            networks_applied,
        } = self.take();
        let request = HeardRequest {
            networks_applied: networks_applied
                .iter()
                .map(|(id, index)| (id.to_string(), *index))
                .collect(),
            alive: alive.keys().map(ToString::to_string).collect(),
            left: left.iter().map(ToString::to_string).collect(),
            raft_id: me.0,
        };
        let told = ledger.peers.at_leader(&leader.addr, |mut client| {
            let request = request.clone();
            async move { client.heard(request).await }
        });
        let refused = match tokio::time::timeout(TELL_TIMEOUT, told).await {
            Ok(Ok(answer)) => {
                let applied = ledger.state().applied();
                self.freshness.lock().told(answer.applied, applied, at);
                return Outcome::Accepted {
                    removed: answer.removed.into_iter().map(NodeId::from).collect(),
                };
            }
            Ok(Err(status)) => status.code() == tonic::Code::PermissionDenied,
            Err(_) => false,
        };
        ledger.peers.forget(&leader.addr);
        let mut heard = self.heard.lock();
        for (node, at) in alive {
            heard.alive.entry(node).or_insert(at);
        }
        heard.left.extend(left);
        for (node, index) in networks_applied {
            let known = heard.networks_applied.entry(node).or_default();
            *known = (*known).max(index);
        }
        if refused {
            Outcome::Refused
        } else {
            Outcome::Unreached
        }
    }

    /// On the leader: wakes its loop if anything follows from what was heard.
    pub fn wake_leader(&self, ledger: &Ledger) {
        if self.has_changes(ledger) {
            self.judge.notify_one();
        }
    }

    /// Heartbeats of nodes that are ready change nothing; those of others do.
    fn has_changes(&self, ledger: &Ledger) -> bool {
        let state = ledger.state();
        let heard = self.heard.lock();
        !heard.left.is_empty()
            || !heard.networks_applied.is_empty()
            || heard
                .alive
                .keys()
                .any(|id| state.node(id).is_some_and(|n| n.status.state != NodeState::Ready))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ago(seconds: u64) -> Duration {
        uptime() - Duration::from_secs(seconds)
    }

    #[test]
    fn a_late_report_does_not_revive_a_node_that_left() {
        let (heartbeats, node) = (Heartbeats::new(), NodeId::from("n"));
        heartbeats.left(&node);
        heartbeats.reported(&node);
        assert!(heartbeats.take().alive.is_empty());

        heartbeats
            .goodbyes
            .lock()
            .insert(node.clone(), Instant::now() - REPORT_AGE * 2);
        heartbeats.reported(&node);
        assert!(heartbeats.take().alive.contains_key(&node));
    }

    #[tokio::test]
    async fn a_replica_counts_only_while_it_keeps_up() {
        let mut freshness = Freshness::default();
        assert!(!freshness.is_led(), "nobody has accepted it yet");
        freshness.told(10, 10, ago(0));
        assert!(freshness.is_led());
        freshness.told(10, 10, ago(5));
        assert!(!freshness.is_led(), "that was too long ago");

        // It lags, but by less than what counts as lost.
        let mut freshness = Freshness::default();
        freshness.told(10, 4, ago(2));
        assert!(!freshness.is_led());
        freshness.told(20, 9, ago(1));
        assert!(!freshness.is_led());
        freshness.told(30, 12, ago(0));
        assert!(freshness.is_led(), "it has what the leader had two seconds ago");

        // It stands still while the leader goes on accepting its word.
        let mut freshness = Freshness::default();
        freshness.told(10, 10, ago(8));
        for second in (0..6).rev() {
            freshness.told(20 + second, 10, ago(second));
        }
        assert!(!freshness.is_led());
    }
}
