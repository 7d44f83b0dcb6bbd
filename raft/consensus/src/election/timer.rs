//! The election timer's decisions. Times are durations since the manager's start.

use crate::config::Timing;
use std::time::Duration;

/// The longest lease, however late messages are.
const LEASE_MAX: Duration = Duration::from_secs(5);
/// A measured delay counts half as much after this time.
const DELAY_HALF_LIFE: Duration = Duration::from_secs(5);
/// Syncs that an election may need after a vote is saved: the voter's vote, the winner's, and a write ahead of each.
const SYNCS_PER_ELECTION: u32 = 4;
/// The time for an election doubles after each that fails, so many times at most.
const DOUBLINGS_MAX: u32 = 3;

pub(super) struct Timer {
    timing: Timing,
    /// The random part of each timeout.
    jitter: Duration,
    /// The last contact with a leader, and its term. On the leader, with a majority.
    contact: Option<(Duration, u64)>,
    /// An election has time until then. No other one is started or supported.
    election_until: Duration,
    /// A vote is being synced.
    saving: bool,
    /// Votes that were saved since the last leader.
    attempts: u32,
    not_before: Duration,
    postponed: bool,
    /// The longest recent delay of a message or of this process, and when it was measured.
    delay: (Duration, Duration),
}

impl Timer {
    pub fn new(timing: Timing, jitter: Duration) -> Self {
        Self {
            timing,
            jitter,
            contact: None,
            election_until: Duration::ZERO,
            saving: false,
            attempts: 0,
            not_before: jitter,
            postponed: false,
            delay: Default::default(),
        }
    }

    fn delay(&self, now: Duration) -> Duration {
        let (delay, at) = self.delay;
        delay.mul_f64(0.5_f64.powf(now.saturating_sub(at).div_duration_f64(DELAY_HALF_LIFE)))
    }

    /// One sample at most doubles the lease: a single outage says little about the next message.
    pub fn record_delay(&mut self, now: Duration, delay: Duration) {
        self.delay = (delay.min(self.lease(now)).max(self.delay(now)), now);
    }

    /// The time between two contacts. The lease becomes one heartbeat interval plus twice the time by which they were late.
    pub fn record_silence(&mut self, now: Duration, silence: Duration) {
        self.record_delay(now, silence.saturating_sub(self.timing.heartbeat / 2));
    }

    pub fn lease(&self, now: Duration) -> Duration {
        (self.delay(now) * 2).min(LEASE_MAX).max(self.timing.election_max)
    }

    pub fn has_leader(&self, now: Duration) -> bool {
        self.contact.is_some_and(|(at, _)| now < at + self.lease(now))
    }

    pub fn leader_contact(&mut self, now: Duration, term: u64) {
        if let Some((last, last_term)) = self.contact
            && last_term == term
        {
            self.record_silence(now, now.saturating_sub(last));
        }
        self.contact = Some((now, term));
        self.election_until = Duration::ZERO;
        self.attempts = 0;
        self.postponed = false;
    }

    /// The leader of `term` is known to be gone, so its lease is not waited for.
    pub fn leader_gone(&mut self, now: Duration, term: u64) {
        if self.contact.take_if(|(_, known)| *known == term).is_some() {
            self.not_before = now + self.jitter / 8;
        }
    }

    pub fn begin_saving(&mut self) {
        self.saving = true;
    }

    /// A vote for the established leader of `term` is durable.
    pub fn saved_leader(&mut self, now: Duration, term: u64, jitter: Duration) {
        (self.saving, self.jitter, self.contact) = (false, jitter, None);
        self.leader_contact(now, term);
    }

    /// A vote in an election that is still going on is durable, after a sync that `took` so long.
    pub fn saved_vote(&mut self, now: Duration, took: Duration, jitter: Duration) {
        (self.saving, self.jitter, self.contact) = (false, jitter, None);
        self.allow_election(now, took);
        self.attempts = (self.attempts + 1).min(DOUBLINGS_MAX);
        self.postponed = false;
    }

    fn allow_election(&mut self, now: Duration, sync: Duration) {
        let delays = self.lease(now) - self.timing.election_max;
        let needed = self.jitter + delays + sync * SYNCS_PER_ELECTION;
        self.election_until = now + needed * (1 << self.attempts);
    }

    /// The time left until this manager looks for votes. None while a sync holds the timer.
    pub fn due_in(&self, now: Duration) -> Option<Duration> {
        let silent = self.contact.map(|(at, _)| at + self.lease(now) + self.jitter);
        let due = silent.unwrap_or_default().max(self.election_until);
        (!self.saving).then(|| due.max(self.not_before).saturating_sub(now))
    }

    pub fn is_due(&self, now: Duration) -> bool {
        self.due_in(now) == Some(Duration::ZERO)
    }

    /// Waits one more timeout, but only once for each election: a manager that cannot win must not hold up the others.
    pub fn postpone(&mut self, now: Duration) {
        if !std::mem::replace(&mut self.postponed, true) {
            self.not_before = now + self.jitter;
        }
    }

    /// Of two managers that ask each other at once, the one that `goes_first` continues. A split vote would cost syncs.
    pub fn grant_pre_vote(&mut self, now: Duration, goes_first: bool) -> bool {
        if self.saving || now < self.election_until || self.has_leader(now) {
            return false;
        }
        if goes_first || !self.is_due(now) {
            self.postpone(now);
        }
        true
    }

    /// False if a leader or another candidate has appeared since the pre-vote began.
    pub fn begin_election(&mut self, now: Duration) -> bool {
        let due = self.is_due(now);
        if due {
            self.allow_election(now, Duration::ZERO);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JITTER: Duration = ms(200);

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    /// Its last contact with the leader of term 1 was at 1 s.
    fn follower() -> Timer {
        let mut timer = Timer::new(Timing::default(), JITTER);
        timer.leader_contact(ms(1000), 1);
        timer
    }

    #[test]
    fn a_closed_connection_ends_only_that_leaders_lease() {
        let mut timer = follower();
        timer.leader_gone(ms(1010), 0);
        assert_eq!(timer.due_in(ms(1010)), Some(ms(590)));
        assert!(!timer.grant_pre_vote(ms(1010), true));
        timer.leader_gone(ms(1010), 1);
        assert_eq!(timer.due_in(ms(1010)), Some(ms(25)));
        assert!(timer.grant_pre_vote(ms(1010), true));
    }

    #[test]
    fn an_election_gets_the_time_that_its_syncs_need() {
        let mut timer = follower();
        assert!(timer.begin_election(ms(2000)));
        timer.begin_saving();
        assert_eq!(timer.due_in(ms(60_000)), None);
        assert!(!timer.grant_pre_vote(ms(60_000), true));
        timer.saved_vote(ms(61_000), ms(1000), JITTER);
        assert_eq!(timer.due_in(ms(61_000)), Some(ms(4200)));
        assert!(!timer.grant_pre_vote(ms(65_000), true));
        timer.saved_vote(ms(70_000), ms(1000), JITTER);
        assert_eq!(timer.due_in(ms(70_000)), Some(ms(8400)));
        timer.saved_leader(ms(71_000), 3, JITTER);
        assert_eq!(timer.due_in(ms(71_000)), Some(ms(600)));
        timer.saved_vote(ms(72_000), ms(1), JITTER);
        assert_eq!(timer.due_in(ms(72_000)), Some(ms(204)));
    }

    #[test]
    fn late_messages_lengthen_the_lease_for_a_while() {
        let mut timer = follower();
        timer.leader_contact(ms(31_000), 1);
        assert_eq!(timer.lease(ms(31_000)), ms(800));
        for second in 32..36 {
            timer.leader_contact(ms(second * 1000), 1);
        }
        assert_eq!(timer.lease(ms(35_000)), ms(1800));
        assert_eq!(timer.lease(ms(50_000)), ms(400));
    }

    #[test]
    fn one_of_two_simultaneous_candidates_gives_way_once() {
        let (mut first, mut second) = (follower(), follower());
        assert!(first.grant_pre_vote(ms(2000), false) && second.grant_pre_vote(ms(2000), true));
        assert!(first.begin_election(ms(2001)) && !second.begin_election(ms(2001)));
        assert!(second.grant_pre_vote(ms(2199), true));
        assert!(second.begin_election(ms(2200)));
    }
}
