//! Decides when a leader hands over because the other managers cannot call it.
//!
//! Raft needs only the leader's outgoing connections, but heartbeats arrive on incoming ones. A leader whose port is closed would
//! keep leading, and mark all healthy nodes down.

use crate::liveness::Timing;
use shoal_raft_objects::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Missing calls are counted in checks, so that a stall of the leader does not count.
const CHECKS: u32 = 8;
/// The pause after a handover, which doubles. This manager leads again if it was the others that were at fault.
const PAUSE_MIN: Duration = Duration::from_secs(15);
const PAUSE_MAX: Duration = Duration::from_secs(3600);

/// The checks add up to 2 s by default, which is half the grace period.
pub fn check_interval(timing: Timing, disk_allowance: Duration) -> Duration {
    (timing.report_timeout() * 2 + timing.overload_allowance() + disk_allowance) / CHECKS
}

/// Lasts across terms. Times are on any monotonic clock.
#[derive(Default, Debug)]
pub struct LeaderCalls {
    /// Since the last check.
    called: BTreeSet<NodeId>,
    /// For each voter that responds to Raft: the number of checks since its last call.
    missed: BTreeMap<NodeId, u32>,
    /// The time of the last handover, and the pause that follows it.
    handover: Option<(Duration, Duration)>,
}

impl LeaderCalls {
    pub fn begin_term(&mut self) {
        self.missed.clear();
    }

    pub fn record(&mut self, caller: &NodeId) {
        self.called.insert(caller.clone());
    }

    /// Whether to hand over now. `responding` are the other voters that respond to Raft; `voters` counts all.
    pub fn check(&mut self, responding: Vec<NodeId>, voters: usize, now: Duration) -> bool {
        let (called, before) = (std::mem::take(&mut self.called), std::mem::take(&mut self.missed));
        for node in responding {
            let missed = match called.contains(&node) {
                true => 0,
                false => before.get(&node).map_or(1, |missed| missed.saturating_add(1)),
            };
            self.missed.insert(node, missed);
        }
        // A successor cannot ask for this manager's vote.
        let can_elect = self.missed.len() * 2 > voters;
        let pause = match self.handover {
            _ if !self.is_unreachable() || !can_elect => return false,
            Some((at, pause)) if now < at + pause => return false,
            Some((at, pause)) if now < at + PAUSE_MAX * 2 => PAUSE_MAX.min(pause * 2),
            _ => PAUSE_MIN,
        };
        self.handover = Some((now, pause));
        true
    }

    /// Most of the managers that respond do not call. If only few do not, the fault is theirs.
    pub fn is_unreachable(&self) -> bool {
        self.missed.values().filter(|missed| **missed >= CHECKS).count() * 2 > self.missed.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which a leader hands over within five minutes, if it is elected again each time.
    fn handovers(voters: usize, responding: usize, calling: usize) -> Vec<u64> {
        let nodes: Vec<NodeId> = (0..responding).map(|n| format!("n{n}").into()).collect();
        let interval = check_interval(Timing::default(), Duration::ZERO);
        let (mut calls, mut times) = (LeaderCalls::default(), Vec::new());
        for check in 1..=1200 {
            if check % CHECKS == 0 {
                nodes[..calling].iter().for_each(|node| calls.record(node));
            }
            if calls.check(nodes.clone(), voters, interval * check) {
                times.push((interval * check).as_secs());
                calls.begin_term();
            }
        }
        times
    }

    #[test]
    fn a_leader_that_most_cannot_call_hands_over_ever_less_often() {
        assert_eq!(handovers(3, 2, 0), [2, 17, 47, 107, 227]);
        assert_eq!(handovers(5, 4, 1), [2, 17, 47, 107, 227]);
    }

    #[test]
    fn it_stays_if_others_are_at_fault_or_cannot_elect_a_successor() {
        for (voters, responding, calling) in
            [(1, 0, 0), (2, 1, 0), (3, 2, 2), (3, 2, 1), (3, 1, 0), (5, 4, 2)]
        {
            assert!(
                handovers(voters, responding, calling).is_empty(),
                "{voters} {responding} {calling}"
            );
        }
    }
}
