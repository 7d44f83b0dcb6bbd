//! An agent's search for a manager. Attempts overlap, so a manager that is stalled or unreachable delays the others very little.

use crate::{Pulse, Timing};
use std::collections::BTreeMap;
use std::time::Duration;

const RETRY_FIRST: Duration = Duration::from_millis(50);

#[derive(PartialEq, Eq, Debug)]
pub enum Next<A> {
    /// Open a session with this manager, and keep the other attempts running. The first to succeed ends the search.
    Try(A),
    /// Poll again after this time, or when an attempt fails or the managers change.
    Wait(Duration),
}

#[derive(Default, Debug)]
struct Attempts {
    failures: u32,
    running_since: Option<Duration>,
    retry_at: Duration,
}

/// `A` is a manager's address.
#[derive(Debug)]
pub struct Search<A> {
    timing: Timing,
    attempts: BTreeMap<A, Attempts>,
    not_before: Duration,
    /// The number of attempts, and the time before which even a failure permits no further one.
    started: u32,
    paced_until: Duration,
}

impl<A: Ord + Clone> Search<A> {
    pub fn new(timing: Timing) -> Self {
        Self {
            timing,
            attempts: BTreeMap::new(),
            not_before: Duration::ZERO,
            started: 0,
            paced_until: Duration::ZERO,
        }
    }

    /// The search after a session. Its manager, if that has `failed`, is tried last.
    pub fn after(pulse: &Pulse, failed: Option<A>, now: Duration, random: f64) -> Self {
        let mut search = Self::new(pulse.timing());
        let spread = search.timing.reconnect_spread().min(pulse.grace_left(now) / 2);
        search.not_before = now + spread.mul_f64(random);
        if let Some(failed) = failed {
            search.attempts.entry(failed).or_default().failures = 1;
        }
        search
    }

    pub fn timing(&self) -> Timing {
        self.timing
    }

    /// `managers` are in the order of preference.
    pub fn poll(&mut self, managers: &[A], now: Duration) -> Next<A> {
        self.attempts
            .retain(|addr, a| a.running_since.is_some() || managers.contains(addr));
        let (earliest, untried) = (
            now.max(self.not_before).max(self.paced_until),
            Attempts::default(),
        );
        let first = managers
            .iter()
            .map(|addr| (addr, self.attempts.get(addr).unwrap_or(&untried)))
            .filter(|(_, a)| a.running_since.is_none())
            .map(|(addr, a)| (addr, (a.retry_at.max(earliest), a.failures)))
            .min_by_key(|(_, rank)| *rank);
        match first {
            None => Next::Wait(self.timing.retry_max()),
            Some((_, (at, _))) if at > now => Next::Wait(at - now),
            Some((addr, _)) => {
                self.attempts.entry(addr.clone()).or_default().running_since = Some(now);
                self.not_before = now + self.timing.next_manager_after();
                // Thousands of agents must not offer more handshakes than the managers can complete.
                self.paced_until = now + self.timing.overload_allowance() * self.started.min(4) / 4;
                self.started = self.started.saturating_add(1);
                Next::Try(addr.clone())
            }
        }
    }

    pub fn record_failure(&mut self, addr: &A, random: f64) {
        let Some(attempts) = self.attempts.get_mut(addr) else {
            return;
        };
        let pause = (RETRY_FIRST * (1 << attempts.failures.min(8))).min(self.timing.retry_max());
        attempts.retry_at =
            attempts.running_since.take().unwrap_or_default() + pause.mul_f64(0.5 + random / 2.0);
        attempts.failures = attempts.failures.saturating_add(1);
        self.not_before = Duration::ZERO;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_silent_managers_delay_the_third_by_half_a_second() {
        let (ms, managers) = (Duration::from_millis, ["failed", "a", "b"]);
        let pulse = Pulse::new(Timing::default(), ms(0), 0.0);
        let mut search = Search::after(&pulse, Some("failed"), ms(0), 0.0);
        assert_eq!(search.poll(&managers, ms(0)), Next::Try("a"));
        assert_eq!(search.poll(&managers, ms(0)), Next::Wait(ms(225)));
        assert_eq!(search.poll(&managers, ms(225)), Next::Try("b"));
        assert_eq!(search.poll(&managers, ms(450)), Next::Try("failed"));
        search.record_failure(&"failed", 1.0);
        assert_eq!(search.poll(&managers, ms(460)), Next::Wait(ms(90)));
    }

    #[test]
    fn a_large_cluster_slows_down_while_attempts_fail() {
        let secs = Duration::from_secs;
        let mut search = Search::new(Timing::new(secs(5), secs(15), 10_000));
        let mut attempts = Vec::new();
        for now in 0..60 {
            if let Next::Try(addr) = search.poll(&["a", "b", "c"], secs(now)) {
                search.record_failure(&addr, 1.0);
                attempts.push(now);
            }
        }
        assert_eq!(attempts, [0, 1, 5, 13, 25, 40, 55]);
    }
}
