//! Decides when the changes of the list become a message to one webhook.
//!
//! A message is the difference between the list and the webhook's stored open problems. The tracker holds only timers, so a
//! new leader sends what the old one had not. Times are by any monotonic clock.

use crate::advice;
use crate::codes::{BACKUP_UNAVAILABLE, NODE_UNREACHABLE, PROBE_FAILING, RESTARTING, STANDBY_FAILED};
use crate::list::order;
use shoal_api_types::problems::{CLUSTER_SOURCE, Problem, ProblemList, Severity};
use shoal_raft_objects::Webhook;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A problem must last this long. Changes that become due within this time of each other share a message.
const SETTLE: Duration = Duration::from_secs(5);
/// The same for the states that every restart passes through.
const SETTLE_TRANSIENT: Duration = Duration::from_secs(60);
/// The longest wait of a due change for others.
const GROUP_MAX: Duration = Duration::from_secs(14);
/// A problem is resolved after an absence of `SETTLE`. Each return within `FLAP_MEMORY` triples that, up to `HOLD_MAX`.
const FLAP_MEMORY: Duration = Duration::from_secs(1800);
const HOLD_MAX: Duration = Duration::from_secs(600);
const RETRY_MIN: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(300);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// Bounds the webhook's record. Warnings may fill only half of it, so that they never keep an error out.
const OPEN_MAX: usize = 1000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Includes warnings that have become errors.
    pub new: Vec<Problem>,
    pub resolved: Vec<Problem>,
}

struct Unsent {
    problem: Problem,
    due: Duration,
    /// It has lasted until `due`, so it is sent even if it ends before the webhook accepts it.
    confirmed: bool,
}

#[derive(Default)]
pub struct Tracker {
    unsent: BTreeMap<String, Unsent>,
    /// When each open problem that is absent counts as resolved.
    absent: BTreeMap<String, Duration>,
    /// When a problem was last resolved, and the absence that it needs next time.
    flaps: BTreeMap<String, (Duration, Duration)>,
    backoff: Duration,
    retry_at: Duration,
}

impl Tracker {
    /// Returns the message to send now, if any. `own_source` is this node's.
    pub fn observe(
        &mut self,
        list: &ProblemList,
        own_source: &str,
        webhook: &Webhook,
        now: Duration,
    ) -> Option<Changes> {
        let unchecked: BTreeSet<&str> = list.unchecked.iter().map(|gap| gap.source.as_str()).collect();
        let present = list.problems.iter().filter(|found| {
            !unchecked.contains(found.source.as_str()) && found.object_id != webhook.id.as_str()
        });
        let ids: BTreeSet<&str> = present.clone().map(|found| found.id.as_str()).collect();
        self.unsent.retain(|id, unsent| {
            is_news(webhook, &unsent.problem) && (unsent.confirmed || ids.contains(id.as_str()))
        });
        present.for_each(|found| self.note(found, webhook, now));

        // Without the managers' state, this node knows only of itself.
        let is_checked = |source: &str| {
            !unchecked.contains(source) && (source == own_source || !unchecked.contains(CLUSTER_SOURCE))
        };
        self.flaps
            .retain(|id, (at, _)| now < *at + FLAP_MEMORY || webhook.open.contains_key(id));
        let absent = webhook.open.values().filter(|open| {
            !ids.contains(open.id.as_str())
                && is_checked(&open.source)
                && !self.unsent.contains_key(&open.id)
                && !advice::prolongs(&list.advice, open)
        });
        let due = |id: &String| self.absent.get(id).copied().unwrap_or(now + self.hold(id));
        self.absent = absent.map(|open| (open.id.clone(), due(&open.id))).collect();

        // A successful test ends the back-off.
        let may_send = now >= self.retry_at || webhook.delivery.failures == 0;
        may_send.then(|| self.due(webhook, now))?
    }

    fn note(&mut self, found: &Problem, webhook: &Webhook, now: Duration) {
        let id = &found.id;
        if !is_news(webhook, found) {
            if self.unsent.get(id).is_some_and(|unsent| !unsent.confirmed) {
                self.unsent.remove(id);
            }
            return;
        }
        let limit = if found.severity == Severity::Error {
            OPEN_MAX
        } else {
            OPEN_MAX / 2
        };
        let is_known = self.unsent.contains_key(id) || webhook.open.contains_key(id);
        if !is_known && self.unsent.len() + webhook.open.len() >= limit {
            return;
        }
        let is_transient = [
            BACKUP_UNAVAILABLE.0,
            PROBE_FAILING.0,
            RESTARTING.0,
            STANDBY_FAILED.0,
            NODE_UNREACHABLE.0,
        ]
        .contains(&found.code.as_str());
        let due = now + if is_transient { SETTLE_TRANSIENT } else { SETTLE };
        let due = self.unsent.get(id).map_or(due, |unsent| unsent.due.min(due));
        let problem = Problem {
            detail: String::new(),
            ..found.clone()
        };
        self.unsent.insert(
            id.clone(),
            Unsent {
                problem,
                due,
                confirmed: due <= now,
            },
        );
    }

    fn due(&self, webhook: &Webhook, now: Duration) -> Option<Changes> {
        let mut times = self
            .unsent
            .values()
            .map(|unsent| unsent.due)
            .chain(self.absent.values().copied());
        let waited = now.checked_sub(times.clone().min()?)?;
        // A service that has failed once is probably about to join those in a crash loop.
        let more_follow = times.any(|due| due > now && due <= now + SETTLE)
            || self.unsent.values().any(|unsent| !unsent.confirmed);
        if more_follow && waited < GROUP_MAX {
            return None;
        }
        let new = self.unsent.values().filter(|unsent| unsent.due <= now + SETTLE);
        let resolved = self.absent.iter().filter(|(_, due)| **due <= now);
        let mut changes = Changes {
            new: new.map(|unsent| unsent.problem.clone()).collect(),
            resolved: resolved
                .filter_map(|(id, _)| webhook.open.get(id).cloned())
                .collect(),
        };
        changes.new.sort_by(order);
        changes.resolved.sort_by(order);
        Some(changes)
    }

    fn hold(&self, id: &str) -> Duration {
        self.flaps.get(id).map_or(SETTLE, |(_, hold)| *hold)
    }

    pub fn record_success(&mut self, changes: &Changes, now: Duration) {
        (self.backoff, self.retry_at) = (Duration::ZERO, now);
        for resolved in &changes.resolved {
            let hold = (self.hold(&resolved.id) * 3).min(HOLD_MAX);
            self.flaps.insert(resolved.id.clone(), (now, hold));
        }
    }

    /// `retry_after` is the pause that the server has requested.
    pub fn record_failure(&mut self, retry_after: Duration, now: Duration) {
        self.backoff = (self.backoff * 2).clamp(RETRY_MIN, RETRY_MAX);
        self.retry_at = now + self.backoff.max(retry_after.min(RETRY_AFTER_MAX));
    }
}

fn is_news(webhook: &Webhook, found: &Problem) -> bool {
    webhook
        .open
        .get(&found.id)
        .is_none_or(|open| found.severity < open.severity)
}
