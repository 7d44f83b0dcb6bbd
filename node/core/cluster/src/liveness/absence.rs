//! Decides whether the tasks of a silent node still get requests, and whether their replacement waits.

use super::Timing;
use shoal_raft_objects::{Absence, Hold, HoldReason, Time};

/// The results of the probes of a silent node's host.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Probes {
    has_responded: bool,
    /// Only its kernel responds. That is enough for a hold, but not for requests.
    pub is_stalled: bool,
    /// The first and the last failure since the last response.
    failing: Option<(Time, Time)>,
}

impl Probes {
    pub fn record(&mut self, responds: bool, at: Time) {
        self.has_responded |= responds;
        let first = self.failing.map_or(at, |(first, _)| first);
        self.failing = (!responds).then_some((first, at));
    }

    /// A few lost probes do not outweigh a response to this leader, or to an earlier one (`in_service`).
    pub fn responds(self, in_service: bool, timing: Timing) -> bool {
        self.failing.is_none_or(|(first, last)| {
            (self.has_responded || in_service) && last.since(first) < timing.probe_tolerance()
        })
    }
}

/// The absence of a node that is marked down now. `responds` is `None` if its host could not be probed.
pub(super) fn begin(
    responds: Option<bool>,
    announced: bool,
    brake: Option<Hold>,
    now: Time,
    timing: Timing,
) -> Absence {
    let own = match (announced, responds) {
        (true, None | Some(true)) => Some((HoldReason::DaemonRestart, timing.long_hold())),
        (false, Some(true)) => Some((HoldReason::HostResponds, timing.short_hold())),
        (_, Some(false)) | (false, None) => None,
    };
    let own = own.map(|(reason, length)| Hold {
        reason,
        until: now.after(length),
    });
    let hold = own.into_iter().chain(brake).max_by_key(|hold| hold.until);
    Absence {
        in_service: responds.unwrap_or(hold.is_some_and(|hold| hold.reason != HoldReason::ColdStart)),
        hold,
    }
}

/// The absence after further probes and time. A hold that has ended never begins again.
pub(super) fn revise(before: Absence, responds: Option<bool>, now: Time) -> Absence {
    let hold = before.hold.filter(|hold| {
        let needs_host = matches!(hold.reason, HoldReason::HostResponds | HoldReason::DaemonRestart);
        now < hold.until && !(needs_host && responds == Some(false))
    });
    Absence {
        in_service: responds.unwrap_or(before.in_service && hold == before.hold),
        hold,
    }
}
