//! Measures how long each node has been silent, counting only the time in which its heartbeats could have arrived.
//!
//! | when | the grace |
//! |---|---|
//! | the leader is stalled or has no quorum | is paused, and begins again if that was long enough to end sessions |
//! | a follower stops reporting | is extended for its agents, but not for its own node |
//! | many heartbeats of a large cluster arrive late | begins again, extended, since more are likely on their way |
//! | the leader changes | begins again, extended; the former leader's node counts from its last response |
//!
//! The extensions of one leader are bounded, so a flapping manager cannot keep a dead node up.

use super::Timing;
use shoal_raft_objects::{Node, NodeId, NodeState, Time};
use std::collections::BTreeMap;
use std::time::Duration;

/// So many late heartbeats within one grace period show congestion.
const LATE_MIN: u32 = 20;

/// The swarm's clock, less the time in which the leader could not listen.
#[derive(Clone, Copy, Default, Debug)]
struct ObservedClock {
    updated: Time,
    paused: Duration,
    /// The value of `paused` before the last update.
    paused_before: Duration,
}

impl ObservedClock {
    /// A time before the last update may be before or after that update's pause. The node gets the later result.
    fn at(self, time: Time) -> Time {
        time.before(self.paused_before)
            .min(time.max(self.updated).before(self.paused))
    }
}

#[derive(Clone, Copy, Default, Debug)]
struct Heard {
    /// By the swarm's clock.
    at: Time,
    observed: Time,
    /// The last report of the follower that probably holds its session, if that has stopped reporting.
    unreported: Option<Time>,
}

/// Times are by the observed clock. Heartbeats are not written to the log; only what follows from them is.
#[derive(Clone, Default, Debug)]
pub struct Silence {
    clock: ObservedClock,
    since: Time,
    /// As of the last look.
    timing: Option<Timing>,
    heard: BTreeMap<NodeId, Heard>,
    /// This leader began at `since`, without knowing which managers hold the agents' sessions.
    elected: bool,
    /// The former leader, and its silence before `since`.
    former: Option<(NodeId, Duration)>,
    /// The end of the last pause, and of the last one that may have ended sessions.
    unpaused: Time,
    resumed: Time,
    /// The number of late heartbeats since that time.
    late: (u32, Time),
    congested_until: Time,
}

impl Silence {
    /// Every node has a full grace from `now`.
    pub(super) fn new(now: Time) -> Self {
        Self {
            clock: ObservedClock {
                updated: now,
                ..ObservedClock::default()
            },
            since: now,
            ..Self::default()
        }
    }

    pub(super) fn take_over(&mut self, former: Option<(NodeId, Duration)>) {
        (self.elected, self.former) = (true, former);
    }

    /// Of the time since the last call, the leader has `listened` for so long.
    pub(super) fn advance(&mut self, now: Time, listened: Duration, resumed: bool, timing: Timing) {
        let pause = now.since(self.clock.updated).saturating_sub(listened);
        (self.clock.updated, self.clock.paused_before) = (now, self.clock.paused);
        // The two times come from different readings of the clock.
        if pause > timing.slack() / 10 {
            self.clock.paused += pause;
            self.unpaused = self.clock.at(now);
        }
        if resumed {
            self.resumed = self.clock.at(now);
        }
    }

    pub(super) fn heard(&mut self, node: &NodeId, at: Time) {
        let heard = self.heard.entry(node.clone()).or_default();
        heard.at = at.max(heard.at);
        let (before, at) = (heard.observed.max(self.since), self.clock.at(at));
        heard.observed = at.max(heard.observed);
        if let Some(timing) = self.timing
            && at.since(before) >= timing.suspect_after()
        {
            self.count_late(at, timing);
        }
    }

    fn count_late(&mut self, at: Time, timing: Timing) {
        let (count, since) = &mut self.late;
        if at.since(*since) > timing.grace {
            (*count, *since) = (0, at);
        }
        *count += 1;
        if *count >= LATE_MIN && !timing.overload_allowance().is_zero() {
            self.congested_until = at.after(timing.overload_allowance());
        }
    }

    pub(super) fn set_unreported(&mut self, node: &NodeId, since: Time) {
        if let Some(heard) = self.heard.get_mut(node) {
            heard.unreported = Some(self.clock.at(since));
        }
    }

    pub(super) fn last_heard(&self, node: &NodeId) -> Option<Time> {
        self.heard.get(node).map(|heard| heard.at)
    }

    pub(super) fn forget(&mut self, node: &NodeId) {
        self.heard.remove(node);
    }

    /// Begins a judgement.
    pub(super) fn look(&mut self, now: Time, timing: Timing) {
        // Nodes have not heard of a shorter grace yet.
        if self
            .timing
            .replace(timing)
            .is_some_and(|old| timing.grace < old.grace)
        {
            (self.since, self.elected, self.former) = (self.clock.at(now), false, None);
        }
    }

    /// The node is down unless it is heard before this time of the swarm's clock.
    pub(super) fn deadline(&self, node: &Node, timing: Timing) -> Time {
        let heard = self.heard.get(&node.id).copied().unwrap_or_default();
        let credit = self
            .former
            .as_ref()
            .filter(|(id, _)| *id == node.id)
            .map(|(_, credit)| *credit);
        let silent = heard.observed.max(self.since.before(credit.unwrap_or_default()));
        // A heartbeat well after the follower's last report came through another manager.
        let unreported = heard
            .unreported
            .filter(|since| heard.observed <= since.after(timing.heartbeat));
        let unlocated =
            (self.elected && credit.is_none() && heard.observed <= self.since).then_some(self.since);
        let failover = unreported
            .max(unlocated)
            .map_or(Time::ZERO, |since| since.after(timing.failover_allowance()));
        let extended = failover
            .max(self.resumed.after(timing.reconnect_allowance()))
            .max(self.congested_until);
        let begins = extended.clamp(silent, silent.after(timing.allowance_max()));
        let ends = begins
            .after(timing.grace)
            .max(self.unpaused.after(timing.slack()));
        // The writer of a ready node had heard it; a node that just joined has not had time to speak.
        let written = match node.status.state {
            NodeState::Down => Time::ZERO,
            _ => node.meta.entered.max(node.status.since),
        };
        ends.after(self.clock.paused).max(written.after(timing.grace))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_heartbeats_of_others_extend_the_grace_within_a_bound() {
        let secs = Duration::from_secs;
        let start = Time::ZERO.after(secs(1_000));
        // The observed silence after which a dead node is down, while `others` send a heartbeat every `gap` seconds.
        let grace = |nodes, others: u32, gap: u64| {
            let (timing, mut silence) = (Timing::new(secs(5), secs(15), nodes), Silence::new(start));
            silence.look(start, timing);
            for round in 1..20 {
                for other in 0..others {
                    silence.heard(&format!("n{other}").into(), start.after(secs(round * gap)));
                }
            }
            silence.deadline(&Node::default(), timing).since(start).as_secs()
        };
        assert_eq!(grace(10_000, 50, 5), 15);
        assert_eq!(grace(10_000, 5, 9), 15);
        assert_eq!(grace(60, 50, 9), 15);
        assert_eq!(grace(10_000, 50, 9), 75);
    }
}
