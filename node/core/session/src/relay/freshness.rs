//! The age of a manager's replica.

use std::time::Duration;

#[derive(Default, Debug)]
pub(super) struct Freshness {
    /// When the leader held no more than this replica does now.
    current_at: Option<Duration>,
    /// A log index that this replica still has to reach, and when it was the leader's.
    goal: Option<(u64, Duration)>,
    /// The log index that the leader had applied at the last contact.
    pub leader_index: u64,
    /// When the leader last accepted this manager.
    accepted: Duration,
}

impl Freshness {
    /// The leader, called at `at`, had reached `leader_index`. This replica is at `applied`.
    pub fn record(&mut self, leader_index: u64, applied: u64, at: Duration) {
        (self.accepted, self.leader_index) = (at, leader_index);
        match self.goal {
            _ if applied >= leader_index => (self.current_at, self.goal) = (Some(at), None),
            Some((index, since)) if applied >= index => {
                (self.current_at, self.goal) = (Some(since), Some((leader_index, at)));
            }
            Some(_) => {}
            None => self.goal = Some((leader_index, at)),
        }
    }

    pub fn lags(&self) -> bool {
        self.goal.is_some()
    }

    /// A replica on a slow disk may be older by `disk_allowance`. A manager that is cut off gets no such time.
    pub fn is_within(&self, age: Duration, disk_allowance: Duration, now: Duration) -> bool {
        now < self.accepted + age && self.current_at.is_some_and(|at| now < at + age + disk_allowance)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_counts_only_while_it_keeps_up() {
        let at = Duration::from_secs;
        let mut freshness = Freshness::default();
        let mut record = |leader, applied, second| {
            freshness.record(leader, applied, at(second));
            freshness.is_within(at(3), at(0), at(second))
        };
        assert!(!record(10, 4, 0) && !record(20, 9, 1));
        assert!(record(30, 12, 2), "it has what the leader had two seconds ago");
        assert!(!record(40, 12, 3));
        assert!(freshness.is_within(at(3), at(9), at(5)), "its disk is slow");
        assert!(!freshness.is_within(at(3), at(9), at(6)), "it is cut off");
    }
}
