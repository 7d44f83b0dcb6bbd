//! Heartbeats on their way to the leader, which alone decides which nodes are down.
//!
//! A manager works in rounds: [`Relay::begin_round`], a call to the leader, [`Relay::end_round`], [`Relay::pause`]. It opens a
//! session only once the leader knows of it, and responds to every heartbeat in it. When its rounds keep failing it ends its
//! sessions, so that the agents find a manager that can report them.

mod coverage;
mod freshness;
#[cfg(test)]
mod tests;

pub use coverage::Observed;

use crate::Timing;
use coverage::Coverage;
use freshness::Freshness;
use shoal_raft_objects::{NodeId, NodeState};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::time::Duration;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Signal {
    Alive,
    /// The daemon stops and will return. Its containers keep running.
    Restarts,
    /// The node leaves the cluster, or its host shuts down.
    Left,
}

/// Messages of agents that were not forwarded yet.
#[derive(Default, Debug)]
pub struct Inbox {
    /// Each node's last signal, and its time.
    pub signals: BTreeMap<NodeId, (Signal, Duration)>,
    /// The log index up to which a node has applied the networks.
    pub networks_applied: BTreeMap<NodeId, u64>,
}

/// A follower's request to the leader.
#[derive(Clone, Default, Debug)]
pub struct Report {
    pub alive: Vec<NodeId>,
    pub restarting: Vec<NodeId>,
    pub left: Vec<NodeId>,
    pub networks_applied: BTreeMap<NodeId, u64>,
    /// The follower may not serve agents, so a node that is missing from `alive` need not be silent.
    pub out_of_contact: bool,
}

#[derive(Debug)]
pub enum Outcome {
    Accepted {
        leader: NodeId,
        applied: u64,
        cold_start: bool,
    },
    /// This manager is not a member of Raft.
    Refused,
    TimedOut,
    /// There is no leader, it has changed, or the call failed.
    Failed,
}

/// The sessions to end after a round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    None,
    /// That of the manager's own node, which gets no new grace and has to try the other managers early.
    Own,
    All,
}

/// The next round begins after `min` if something was received, otherwise after `max`. It begins at once for a new leader or a
/// [`Ticket`].
#[derive(Clone, Copy, Debug)]
pub struct Pause {
    pub min: Duration,
    pub max: Duration,
}

/// The round that takes a signal to the leader.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Ticket(u64);

/// A new leader's knowledge of the time before its election.
#[derive(Default, Debug)]
pub struct Takeover {
    /// All managers were restarted, and nodes may still be booting.
    pub cold_start: bool,
    /// The former leader, and for how long this manager has observed its silence.
    pub former: Option<(NodeId, Duration)>,
}

/// The input of the leader's next step.
#[derive(Debug)]
pub struct Update {
    pub now: Duration,
    pub inbox: Inbox,
    pub observed: Observed,
}

#[derive(Default, Debug)]
struct Round {
    ticket: Ticket,
    began: Duration,
    out_of_contact: bool,
    sent: Inbox,
    accepted: bool,
}

#[derive(Default, Debug)]
pub struct Relay {
    timing: Timing,
    disk_allowance: Duration,
    inbox: Inbox,
    /// The nodes that left recently, and when.
    goodbyes: BTreeMap<NodeId, Duration>,
    freshness: Freshness,
    coverage: Coverage,
    round: Round,
    /// When the last round began that took heartbeats to the leader.
    reported_at: Duration,
    /// Such a round and the leader's log index then, while this replica has not reached that.
    catching_up: Option<(Ticket, u64)>,
    delivered: Ticket,
    /// The last round that a session waits for, and until when.
    awaited: (Ticket, Duration),
    /// The last other manager that accepted a report, and when.
    followed: Option<(NodeId, Duration)>,
    /// Since when the cluster is known to be past its cold start.
    warm_since: Option<Duration>,
}

/// The sessions' side.
impl Relay {
    pub fn record(&mut self, node: &NodeId, signal: Signal, now: Duration) {
        if signal == Signal::Left {
            self.goodbyes
                .retain(|_, at| now <= *at + self.timing.report_age());
            self.goodbyes.insert(node.clone(), now);
        }
        self.inbox.signals.insert(node.clone(), (signal, now));
    }

    /// Records a signal that a session waits for, until [`Relay::delivered`] reaches the ticket or a report would time out.
    pub fn submit(&mut self, node: &NodeId, signal: Signal, now: Duration) -> Ticket {
        self.record(node, signal, now);
        self.awaited = (
            Ticket(self.round.ticket.0 + 1),
            now + self.timing.report_timeout(),
        );
        self.awaited.0
    }

    /// The last round that reached the leader, and whose state this replica has. A session that began with an older state
    /// would make the node remove its newest tasks.
    pub fn delivered(&self) -> Ticket {
        self.delivered
    }

    pub fn record_networks_applied(&mut self, node: &NodeId, index: u64) {
        let known = self.inbox.networks_applied.entry(node.clone()).or_default();
        *known = index.max(*known);
    }

    /// Whether this manager leads with a quorum, or is in contact with the leader and has a recent replica.
    pub fn is_led(&self, now: Duration) -> bool {
        self.freshness
            .is_within(self.timing.contact_timeout(), self.disk_allowance, now)
    }

    pub fn leader_index(&self) -> u64 {
        self.freshness.leader_index
    }

    pub fn timing(&self) -> Timing {
        self.timing
    }
}

/// The rounds.
impl Relay {
    pub fn configure(&mut self, timing: Timing, disk_allowance: Duration) {
        (self.timing, self.disk_allowance) = (timing, disk_allowance);
    }

    /// Runs a whole round on the leader, whose inbox is left for [`Relay::take_update`].
    pub fn lead_round(&mut self, has_quorum: bool, applied: u64, now: Duration) -> End {
        self.next_round(now);
        self.coverage.tick(has_quorum, self.timing, now);
        if !has_quorum {
            return self.sessions_to_end(false, now);
        }
        self.freshness.record(applied, applied, now);
        (self.round.accepted, self.delivered, self.reported_at) = (true, self.round.ticket, now);
        End::None
    }

    /// Begins a round on a manager that does not lead.
    pub fn begin_round(&mut self, now: Duration) -> Report {
        self.next_round(now);
        self.coverage = Coverage::default();
        self.round.out_of_contact = !self.is_led(now);
        let mut report = Report {
            out_of_contact: self.round.out_of_contact,
            networks_applied: self.inbox.networks_applied.clone(),
            ..Report::default()
        };
        self.round.sent.networks_applied = std::mem::take(&mut self.inbox.networks_applied);
        for (node, (signal, at)) in std::mem::take(&mut self.inbox.signals) {
            // The leader takes a signal for new, and the node may have died or returned since.
            let age_max = match signal {
                Signal::Alive => self.timing.report_age(),
                Signal::Restarts | Signal::Left => self.timing.contact_timeout(),
            };
            match signal {
                _ if now > at + age_max => continue,
                // A node that gets no assignments must not count as ready.
                Signal::Alive if report.out_of_contact => {
                    self.inbox.signals.insert(node, (signal, at));
                    continue;
                }
                Signal::Alive => report.alive.push(node.clone()),
                Signal::Restarts => report.restarting.push(node.clone()),
                Signal::Left => report.left.push(node.clone()),
            }
            self.round.sent.signals.insert(node, (signal, at));
        }
        report
    }

    /// `own_index` is the log index that this replica has applied.
    pub fn end_round(&mut self, outcome: Outcome, own_index: u64, now: Duration) -> End {
        let sent = std::mem::take(&mut self.round.sent);
        let began = self.round.began;
        if let Outcome::Accepted {
            leader,
            applied,
            cold_start,
        } = outcome
        {
            self.freshness.record(applied, own_index, began);
            (self.round.accepted, self.followed) = (true, Some((leader, now)));
            self.warm_since = self.warm_since.or(Some(now)).filter(|_| !cold_start);
            if !self.is_led(now) {
                return End::All;
            }
            if !self.round.out_of_contact {
                self.reported_at = began;
                let rounds = self
                    .catching_up
                    .take()
                    .into_iter()
                    .chain([(self.round.ticket, applied)]);
                for (ticket, index) in rounds {
                    if own_index >= index {
                        self.delivered = ticket.max(self.delivered);
                    } else {
                        self.catching_up.get_or_insert((ticket, index));
                    }
                }
            }
            return End::None;
        }
        for (node, signal) in sent.signals {
            self.inbox.signals.entry(node).or_insert(signal);
        }
        for (node, index) in sent.networks_applied {
            self.record_networks_applied(&node, index);
        }
        if matches!(outcome, Outcome::Refused) {
            self.freshness = Freshness::default();
        }
        self.sessions_to_end(matches!(outcome, Outcome::TimedOut), now)
    }

    pub fn pause(&self, now: Duration) -> Pause {
        let interval = self.timing.report_interval();
        let (min, max) = if self.round.accepted && self.round.out_of_contact && self.is_led(now) {
            // The heartbeats were held back.
            (Duration::ZERO, Duration::ZERO)
        } else if self.delivered < self.awaited.0 && now < self.awaited.1 {
            (interval / 6, interval / 6)
        } else if self.round.accepted && !self.freshness.lags() {
            (interval, self.timing.idle_report_interval())
        } else {
            (interval, interval)
        };
        Pause { min, max }
    }

    fn next_round(&mut self, now: Duration) {
        self.round = Round {
            ticket: Ticket(self.round.ticket.0 + 1),
            began: now,
            ..Round::default()
        };
    }

    /// After a round that failed.
    fn sessions_to_end(&self, timed_out: bool, now: Duration) -> End {
        let unreported = now.saturating_sub(self.reported_at);
        if !self.is_led(now) || unreported >= self.timing.contact_timeout() {
            End::All
        } else if timed_out || unreported >= self.timing.contact_timeout() / 2 {
            End::Own
        } else {
            End::None
        }
    }
}

/// The leader's side.
impl Relay {
    /// Called once in each term that this manager leads, before the first [`Relay::take_update`].
    pub fn take_over(&mut self, now: Duration) -> Takeover {
        self.coverage.tick(true, self.timing, now);
        self.coverage.observed = Observed::default();
        // After a longer time it may have been this manager that was cut off.
        let recent = self
            .followed
            .take()
            .filter(|(_, at)| now < *at + self.timing.contact_timeout());
        Takeover {
            cold_start: self.is_cold_start(),
            former: recent
                .map(|(node, at)| (node, now.saturating_sub(at).min(self.timing.election_credit()))),
        }
    }

    /// Followers receive this with each response, so that it outlasts another election.
    pub fn is_cold_start(&self) -> bool {
        self.warm_since.is_none()
    }

    pub fn warm_for(&self, now: Duration) -> Duration {
        now.saturating_sub(self.warm_since.unwrap_or(now))
    }

    pub fn end_cold_start(&mut self, now: Duration) {
        self.warm_since.get_or_insert(now);
    }

    pub fn receive_report(&mut self, from: &NodeId, report: Report, now: Duration) {
        if !report.out_of_contact {
            self.coverage.record_report(from, &report.alive, self.timing, now);
        }
        for node in &report.left {
            self.record(node, Signal::Left, now);
        }
        for node in &report.alive {
            // The heartbeat may be of an earlier session, before a good-bye to another manager.
            if self
                .goodbyes
                .get(node)
                .is_none_or(|at| now > *at + self.timing.report_age())
            {
                self.record(node, Signal::Alive, now);
            }
        }
        for node in &report.restarting {
            self.record(node, Signal::Restarts, now);
        }
        for (node, index) in report.networks_applied {
            self.record_networks_applied(&node, index);
        }
    }

    /// Whether the inbox calls for a step. Heartbeats of nodes that are ready change nothing, once the cold start is over.
    pub fn needs_step(&self, state: &State) -> bool {
        let is_absent = |id| {
            state
                .node(id)
                .is_some_and(|node| node.status.state != NodeState::Ready)
        };
        let mut signals = self.inbox.signals.iter();
        !self.inbox.networks_applied.is_empty()
            || signals
                .any(|(id, (signal, _))| self.is_cold_start() || *signal != Signal::Alive || is_absent(id))
    }

    pub fn take_update(&mut self, has_quorum: bool, now: Duration) -> Update {
        self.coverage.tick(has_quorum, self.timing, now);
        Update {
            now,
            inbox: std::mem::take(&mut self.inbox),
            observed: std::mem::take(&mut self.coverage.observed),
        }
    }
}
