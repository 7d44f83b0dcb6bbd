//! The leader's record of when heartbeats could reach it, directly and through each follower.

use crate::Timing;
use shoal_raft_objects::NodeId;
use std::collections::BTreeMap;
use std::time::Duration;

/// The coverage since the last [`Update`](super::Update).
#[derive(Default, Debug)]
pub struct Observed {
    /// The time in which the leader ran and had a quorum.
    pub listened: Duration,
    /// A stall or a lapse of the quorum has ended that was long enough to end sessions.
    pub resumed: bool,
    /// The agents of followers that stopped reporting, with the time of the last report.
    pub unreported: BTreeMap<NodeId, Duration>,
}

#[derive(Default, Debug)]
struct Follower {
    last_report: Duration,
    /// When it last reported each agent. Its own is left out: if the follower's host is dead, so is that node.
    agents: BTreeMap<NodeId, Duration>,
    pruned: Duration,
}

#[derive(Default, Debug)]
pub(super) struct Coverage {
    pub observed: Observed,
    /// The last tick with a quorum, and whether there was one without since.
    last_tick: Option<Duration>,
    lapsed: bool,
    followers: BTreeMap<NodeId, Follower>,
}

impl Coverage {
    /// Called at least once in each idle report interval, so a longer gap is a stall.
    pub fn tick(&mut self, has_quorum: bool, timing: Timing, now: Duration) {
        self.expire_followers(timing, now);
        let lapsed = std::mem::replace(&mut self.lapsed, !has_quorum);
        if has_quorum && let Some(last) = self.last_tick.replace(now) {
            let gap = now.saturating_sub(last);
            self.observed.resumed |= gap > timing.interruption();
            if !lapsed {
                self.observed.listened += gap.min(timing.idle_report_interval() + timing.slack());
            }
        }
    }

    pub fn record_report(&mut self, from: &NodeId, alive: &[NodeId], timing: Timing, now: Duration) {
        self.expire_followers(timing, now);
        let follower = self.followers.entry(from.clone()).or_default();
        follower.last_report = now;
        let others = alive.iter().filter(|node| *node != from);
        follower.agents.extend(others.map(|node| (node.clone(), now)));
        if now >= follower.pruned + timing.heartbeat {
            follower.pruned = now;
            follower.agents.retain(|_, at| now < *at + timing.leave_after());
        }
    }

    /// An agent is excused once for each time that it was reported, so a follower that flaps keeps no dead node up.
    fn expire_followers(&mut self, timing: Timing, now: Duration) {
        self.followers.retain(|_, follower| {
            let reports = now <= follower.last_report + timing.interruption();
            if !reports {
                for node in std::mem::take(&mut follower.agents).into_keys() {
                    let since = self.observed.unreported.entry(node).or_default();
                    *since = follower.last_report.max(*since);
                }
            }
            reports
        });
    }
}
