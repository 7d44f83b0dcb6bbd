//! The measure of whether a task serves: its share of failed requests. Pure, with a tick each second as its clock.
//!
//! The window has the last seconds in which requests ended, so it also works with few visitors. Each second weighs the same, so a
//! burst decides nothing. Probes add what visitors cannot show: whether requests that wait are long polls or hang, and whether a
//! task without visitors still fails.

use std::collections::VecDeque;
use std::error::Error;
use std::io::{self, ErrorKind};

/// In seconds with results. Missing ones count as good.
const WINDOW: usize = 10;
/// So many of them in a row without a failure end a failure.
const RECOVERY: usize = 3;
const RESULT_TICKS_MAX: u64 = 300;
/// A failing task may get no visitors. After so long without a result, it gets a trial.
const TRIAL_AFTER_TICKS: u64 = 30;
/// A probe counts as failed from this age on.
const OVERDUE_TICKS: u64 = 4;
/// After a probe that has found nothing.
const PROBE_PAUSE_TICKS: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Refused,
    Unreachable,
    Silent,
    Broken,
    ServerError,
}

impl Fault {
    pub fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Unreachable => "unreachable",
            Self::Silent => "silent",
            Self::Broken => "broken",
            Self::ServerError => "server-error",
        }
    }

    pub fn of_connect(error: &io::Error) -> Self {
        match error.kind() {
            ErrorKind::ConnectionRefused => Self::Refused,
            ErrorKind::InvalidData => Self::Broken,
            _ => Self::Unreachable,
        }
    }

    pub fn is_of_connect(self) -> bool {
        matches!(self, Self::Refused | Self::Unreachable)
    }

    pub fn of_transfer(error: &hyper::Error) -> Self {
        let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
        match cause.map(io::Error::kind) {
            Some(ErrorKind::TimedOut | ErrorKind::HostUnreachable) => Self::Silent,
            _ => Self::Broken,
        }
    }

    /// 501 and 505 reject the request's method or version.
    pub fn of_status(status: u16) -> Option<Self> {
        matches!(status, 500 | 502..=504 | 506..).then_some(Self::ServerError)
    }
}

/// A task's requests since the last tick.
#[derive(Clone, Copy, Default)]
pub struct Seen {
    pub requested: bool,
    pub http2: bool,
    pub good: u32,
    pub failed: u32,
    /// The part of `failed` whose URL has failed before, and never worked.
    pub expected: u32,
    /// Those that have no response yet, whenever they began.
    pub waiting: u32,
    pub fault: Option<Fault>,
}

impl Seen {
    pub fn succeed(&mut self) {
        self.good = self.good.saturating_add(1);
    }

    pub fn fail(&mut self, fault: Fault, is_expected: bool) {
        (self.failed, self.fault) = (self.failed.saturating_add(1), Some(fault));
        self.expected = self.expected.saturating_add(is_expected.into());
    }

    pub fn merge(self, other: Self) -> Self {
        Self {
            requested: self.requested || other.requested,
            http2: self.http2 || other.http2,
            good: self.good + other.good,
            failed: self.failed + other.failed,
            expected: self.expected + other.expected,
            waiting: self.waiting + other.waiting,
            fault: self.fault.or(other.fault),
        }
    }
}

#[derive(Default)]
pub struct Health {
    /// It has given a visitor a good response.
    pub is_proven: bool,
    now: u64,
    /// The oldest first.
    window: VecDeque<Second>,
    /// Since when most requests have failed or waited, unless a probe has succeeded since.
    doubt_since: Option<u64>,
    /// The visitors' requests that the task has accepted and failed, since it last served.
    errors: u32,
    /// The last probe's result, which counts as a request in each second. `None` unless probes can see the failure: that one path
    /// works says nothing of the errors of others.
    probed: Option<Result<(), Fault>>,
    probing_since: Option<u64>,
    next_probe: u64,
}

struct Second {
    at: u64,
    good: u32,
    failed: u32,
    /// Without the expected failures.
    own_failed: u32,
    fault: Option<Fault>,
}

impl Health {
    pub fn observe(&mut self, mut seen: Seen) {
        self.now += 1;
        self.is_proven |= seen.good > 0;
        if seen.failed + seen.waiting > seen.good || (seen.requested && seen.good == 0) {
            self.doubt_since.get_or_insert(self.now);
            match seen.fault {
                Some(fault) if fault.is_of_connect() => self.probed = Some(Err(fault)),
                _ => self.errors = self.errors.saturating_add(seen.failed),
            }
        } else if seen.good > 0 {
            (self.doubt_since, self.errors, self.probed, self.probing_since) = (None, 0, None, None);
        }
        if self
            .probing_since
            .is_some_and(|since| self.now == since + OVERDUE_TICKS)
        {
            self.probed = Some(Err(Fault::Silent));
            // The seconds for which the probe, and the visitor before it, have waited.
            for _ in 0..=OVERDUE_TICKS {
                let mut waited = Seen::default();
                waited.fail(Fault::Silent, false);
                self.add(waited);
            }
        }
        match self.probed {
            Some(Err(fault)) => {
                seen.failed += if fault == Fault::Silent { seen.waiting } else { 0 };
                seen.fail(seen.fault.unwrap_or(fault), false);
            }
            Some(Ok(())) if seen.failed == 0 => seen.succeed(),
            _ => {}
        }
        self.add(seen);
        self.window
            .retain(|second| self.now < second.at + RESULT_TICKS_MAX);
        if (self.window.back()).is_some_and(|last| self.now >= last.at + TRIAL_AFTER_TICKS) {
            self.begin_trial();
        }
        if self.fault().is_none() {
            self.probed.take_if(|result| result.is_ok());
        }
    }

    fn add(&mut self, seen: Seen) {
        if seen.good + seen.failed == 0 {
            return;
        }
        if self.window.len() == WINDOW {
            self.window.pop_front();
        }
        self.window.push_back(Second {
            at: self.now,
            good: seen.good,
            failed: seen.failed,
            own_failed: seen.failed - seen.expected,
            fault: seen.fault,
        });
    }

    /// Lets visitors reach the task again, unless its probes fail. Their next failure restores the verdict.
    pub fn begin_trial(&mut self) {
        if self.probed.is_none_or(|result| result.is_ok()) {
            self.window.drain(..self.window.len().saturating_sub(WINDOW / 2));
        }
    }

    pub fn needs_probe(&self) -> bool {
        let has_doubt = self.doubt_since.is_some_and(|since| since < self.now);
        (has_doubt || self.probed.is_some()) && !self.is_probing() && self.now >= self.next_probe
    }

    pub fn begin_probe(&mut self) {
        self.probing_since = Some(self.now);
    }

    /// Becomes false if visitors' results make the running probe needless.
    pub fn is_probing(&self) -> bool {
        self.probing_since.is_some()
    }

    pub fn record_probe(&mut self, result: Result<(), Fault>) {
        self.probing_since = None;
        if result.is_ok() && self.fault().is_none() {
            self.errors = 0;
        }
        // An application may have no use for the probe's path, so visitors must have had errors too.
        let counts = |fault: &Fault| !matches!(fault, Fault::ServerError | Fault::Broken) || self.errors >= 2;
        match result.err().filter(counts) {
            Some(fault) => self.probed = Some(Err(fault)),
            None => (self.doubt_since, self.probed) = (None, self.probed.map(|_| Ok(()))),
        }
        self.next_probe = self.now
            + if self.probed.is_some() {
                1
            } else {
                PROBE_PAUSE_TICKS
            };
    }

    /// The latest cause, if most requests fail.
    pub fn fault(&self) -> Option<Fault> {
        let latest = self.window.iter().rev().find_map(|second| second.fault);
        latest.filter(|_| self.fails_most(|second| second.failed))
    }

    /// Whether most requests fail even without those that would fail on any task, so that visitors may be better off elsewhere.
    pub fn is_at_fault(&self) -> bool {
        self.fails_most(|second| second.own_failed)
    }

    fn fails_most(&self, failed: fn(&Second) -> u32) -> bool {
        let seconds = || {
            self.window
                .iter()
                .rev()
                .map(|second| (failed(second) as f32, second.good as f32))
        };
        let ages = Vec::from_iter(
            seconds()
                .zip(0..)
                .filter(|((failed, _), _)| *failed > 0.0)
                .map(|(_, age)| age),
        );
        let Some(&latest) = ages.first() else { return false };
        let shares: f32 = seconds()
            .map(|(failed, good)| failed / (failed + good).max(1.0))
            .sum();
        // Visitors may come in waves, between which an uptime check succeeds. The next wave is then due after the same pause.
        let pause = ages
            .windows(2)
            .map(|pair: &[usize]| pair[1] - pair[0])
            .max()
            .unwrap_or(0);
        let is_in_waves =
            pause >= RECOVERY && seconds().map(|(failed, good)| failed - good).sum::<f32>() > 0.0;
        (shares > WINDOW as f32 / 2.0 && latest < RECOVERY) || (is_in_waves && latest <= pause)
    }
}

#[cfg(test)]
mod tests {
    use super::Fault::{Refused, ServerError, Silent};
    use super::*;

    /// `visits` has a word for each second, with a letter for each request: it waits (`w`), is refused (`r`), gets 500 (`e`), gets the
    /// 500 of a URL that never works (`x`) or succeeds (`s`). Probes fail with `fault` for the first 100 s. Returns the periods of the
    /// verdict, as their first and last seconds.
    fn periods(visits: &str, fault: Option<Fault>, verdict: fn(&Health) -> bool) -> Vec<(u64, u64)> {
        let (mut health, mut periods) = (Health::default(), Vec::<(u64, u64)>::new());
        for (second, word) in (1..200).zip(visits.split(' ').chain(std::iter::repeat(""))) {
            let mut seen = Seen::default();
            for request in word.chars() {
                seen.requested = true;
                match request {
                    'w' => seen.waiting += 1,
                    'r' => seen.fail(Refused, false),
                    's' => seen.succeed(),
                    _ => seen.fail(ServerError, request == 'x'),
                }
            }
            let fault = fault.filter(|_| second < 100);
            if health.is_probing() && fault != Some(Silent) {
                health.record_probe(fault.map_or(Ok(()), Err));
            }
            health.observe(seen);
            if health.needs_probe() {
                health.begin_probe();
            }
            match periods.last_mut() {
                _ if !verdict(&health) => {}
                Some((_, last)) if *last + 1 == second => *last = second,
                _ => periods.push((second, second)),
            }
        }
        periods
    }

    fn reported(visits: &str, fault: Option<Fault>) -> Vec<(u64, u64)> {
        periods(visits, fault, |health| health.fault().is_some())
    }

    #[test]
    fn a_task_fails_although_one_request_in_five_succeeds() {
        assert_eq!(reported(&"eeees ".repeat(200), None), [(7, 199)]);
        assert_eq!(reported(&"e e e e s ".repeat(40), None), [(7, 199)]);
        assert_eq!(reported(&"wwwws ".repeat(99), Some(Silent)), [(6, 101)]);
    }

    #[test]
    fn an_uptime_check_does_not_hide_waves_of_failures() {
        assert_eq!(reported(&"seeeeeeeeeeee s s s ".repeat(50), None), [(5, 199)]);
        assert_eq!(reported(&"see s s s ".repeat(50), None), []);
    }

    #[test]
    fn a_failure_ends_with_the_outage() {
        let visits = "s ".repeat(20) + &"eeeeeeee ".repeat(30) + &"s ".repeat(20);
        assert_eq!(reported(&visits, None), [(26, 52)]);
    }

    #[test]
    fn probes_follow_a_failure_without_further_visitors() {
        assert_eq!(reported("w", Some(Silent)), [(6, 101)]);
        assert_eq!(reported("r", Some(Refused)), [(6, 101)]);
        assert_eq!(reported("ee", Some(ServerError)), [(7, 101)]);
    }

    #[test]
    fn few_visitors_suffice_and_a_trial_needs_one_failure() {
        let rare = format!("e{}", " ".repeat(20));
        assert_eq!(reported(&rare.repeat(10), None), [(101, 199)]);
        let visits = "e ".repeat(10) + &" ".repeat(50) + "e";
        assert_eq!(reported(&visits, None), [(6, 39), (61, 90)]);
    }

    #[test]
    fn single_errors_bursts_and_long_polls_are_no_failure() {
        assert_eq!(reported("e", Some(ServerError)), []);
        assert_eq!(reported(&"eesss ".repeat(200), Some(ServerError)), []);
        assert_eq!(reported(&format!("{} s ", "e".repeat(1000)).repeat(2), None), []);
        assert_eq!(reported(&"www ".repeat(200), None), []);
    }

    #[test]
    fn a_url_that_never_works_is_reported_but_moves_no_visitor() {
        let crawl = "e ".to_owned() + &"xxxxxxxx ".repeat(200);
        assert_eq!(reported(&crawl, None), [(6, 199)]);
        assert_eq!(periods(&crawl, None, Health::is_at_fault), []);
        assert_eq!(periods(&crawl, Some(ServerError), Health::is_at_fault).len(), 1);
    }
}
