//! Decides whether a task is failing, from its requests and from probes. Pure.
//!
//! Requests alone cannot decide: a long poll looks like a hang, a scanner causes errors, and without visitors nothing shows a
//! recovery. So they only raise a doubt, which a probe settles. One good response ends it.

use std::error::Error;
use std::io::{self, ErrorKind};

/// Before the first probe, and between two.
const PROBE_PAUSE_MS: u64 = 4_000;
/// A doubt must last this long to be reported.
const REPORT_AFTER_MS: u64 = 12_000;
/// So many seconds with failures and no success outweigh a good probe, while none is further than the gap from the next.
const STREAK_MIN: u32 = 5;
const STREAK_GAP_MS: u64 = 15_000;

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

/// A task's requests since the last tick. The fields after `served` cover only the time since the last good response.
#[derive(Clone, Copy, Default)]
pub struct Seen {
    pub served: bool,
    pub requested: bool,
    pub http2: bool,
    pub failures: u32,
    pub fault: Option<Fault>,
}

impl Seen {
    pub fn succeed(&mut self) {
        *self = Self {
            served: true,
            ..Self::default()
        };
    }

    pub fn fail(&mut self, fault: Fault) {
        (self.failures, self.fault) = (self.failures.saturating_add(1), Some(fault));
    }

    pub fn merge(self, other: Self) -> Self {
        Self {
            served: self.served || other.served,
            requested: self.requested || other.requested,
            http2: self.http2 || other.http2,
            failures: self.failures.saturating_add(other.failures),
            fault: self.fault.or(other.fault),
        }
    }
}

/// The evidence against a task since its last good response.
#[derive(Default)]
pub struct Health {
    /// It has given a visitor a good response.
    pub is_proven: bool,
    doubt: Option<Doubt>,
    failures: u32,
    confirmed: Option<Fault>,
    streak: Option<Streak>,
}

struct Doubt {
    since_ms: u64,
    probe_ms: u64,
}

struct Streak {
    fault: Fault,
    ticks: u32,
    first_ms: u64,
    last_ms: u64,
}

impl Health {
    pub fn observe(&mut self, seen: Seen, now_ms: u64) {
        if seen.served {
            *self = Self {
                is_proven: true,
                ..Self::default()
            };
        }
        if seen.requested || seen.fault.is_some() {
            self.doubt.get_or_insert(Doubt {
                since_ms: now_ms,
                probe_ms: now_ms + PROBE_PAUSE_MS,
            });
        }
        self.failures = self.failures.saturating_add(seen.failures);
        self.streak
            .take_if(|streak| now_ms > streak.last_ms + STREAK_GAP_MS);
        if let Some(fault) = seen.fault {
            let (ticks, first_ms) = self
                .streak
                .as_ref()
                .map_or((0, now_ms), |old| (old.ticks, old.first_ms));
            self.streak = Some(Streak {
                fault,
                ticks: ticks.saturating_add(1),
                first_ms,
                last_ms: now_ms,
            });
        }
    }

    pub fn needs_probe(&self, now_ms: u64) -> bool {
        self.doubt.as_ref().is_some_and(|doubt| now_ms >= doubt.probe_ms)
    }

    pub fn record_probe(&mut self, result: Result<(), Fault>, now_ms: u64) {
        match (result, &mut self.doubt) {
            (Ok(()), _) => (self.doubt, self.confirmed, self.failures) = (None, None, 0),
            // An application may have no use for the probe's path, so visitors must have had errors too.
            (Err(Fault::ServerError | Fault::Broken), _) if self.failures < 2 => {
                (self.doubt, self.confirmed) = (None, None)
            }
            (Err(fault), Some(doubt)) => {
                doubt.probe_ms = now_ms + PROBE_PAUSE_MS;
                self.confirmed = (now_ms >= doubt.since_ms + REPORT_AFTER_MS).then_some(fault);
            }
            (Err(_), None) => {}
        }
    }

    pub fn fault(&self) -> Option<Fault> {
        let is_long = |streak: &&Streak| {
            streak.ticks >= STREAK_MIN && streak.last_ms >= streak.first_ms + REPORT_AFTER_MS
        };
        self.confirmed
            .or(self.streak.as_ref().filter(is_long).map(|streak| streak.fault))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One character for each second: a request that waits (`w`), gets 500 (`e`) or succeeds (`s`). Probes fail with `fault` for
    /// the first 100 s. Returns the first and the last second with a report.
    fn reported(visits: &str, fault: Option<Fault>) -> Option<(u64, u64)> {
        let (mut health, mut seconds) = (Health::default(), Vec::new());
        for (second, visit) in (0..200).zip(visits.chars().chain(std::iter::repeat(' '))) {
            let mut seen = Seen {
                requested: visit != ' ',
                ..Seen::default()
            };
            match visit {
                'e' => seen.fail(Fault::ServerError),
                's' => seen.succeed(),
                _ => {}
            }
            health.observe(seen, second * 1000);
            if health.needs_probe(second * 1000) {
                health.record_probe(fault.filter(|_| second < 100).map_or(Ok(()), Err), second * 1000);
            }
            seconds.extend(health.fault().map(|_| second));
        }
        Some((*seconds.first()?, *seconds.last()?))
    }

    #[test]
    fn a_failure_lasts_until_recovery_without_further_visitors() {
        assert_eq!(reported("w", Some(Fault::Silent)), Some((12, 99)));
        assert_eq!(reported("ee", Some(Fault::ServerError)), Some((12, 99)));
        assert_eq!(reported(&"e".repeat(30), None), Some((12, 44)));
    }

    #[test]
    fn single_errors_scans_and_long_polls_are_no_failure() {
        assert_eq!(reported("e", Some(Fault::ServerError)), None);
        assert_eq!(reported(&"eeeeeeeees".repeat(20), Some(Fault::ServerError)), None);
        assert_eq!(reported("eeeeeeee", None), None);
        assert_eq!(reported(&"w".repeat(200), None), None);
    }
}
