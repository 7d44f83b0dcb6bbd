//! Delays replacement when most nodes fall silent together. The likely cause is then the network or the managers, and the
//! remaining nodes could not carry all tasks.

use super::{Memory, Timing};
use shoal_raft_objects::{Hold, HoldReason, NodeState, Role, Time};
use shoal_raft_store::State;
use std::time::Duration;

/// After the hold, one node is released in each grace period, or more if that would take longer than this many periods.
const RELEASE_PERIODS_MAX: u32 = 20;
/// So many silent nodes engage the brake in a cluster of any size. If overload is the cause, replacements would add to it.
const MASS: u32 = 100;

pub(super) struct Brake {
    next_release: Time,
    pace: Duration,
}

#[derive(Default)]
struct Share {
    silent: u32,
    all: u32,
}

impl Share {
    fn count(&mut self, silent: bool) {
        self.silent += u32::from(silent);
        self.all += 1;
    }

    /// One node is never "most", however small the cluster is.
    fn is_most(&self) -> bool {
        self.silent > 1 && self.silent * 2 > self.all
    }
}

impl Brake {
    /// Returns a brake if more than half of the workers or of all nodes, or [`MASS`] nodes, have just fallen silent.
    pub fn engage(state: &State, memory: &Memory, now: Time, timing: Timing) -> Option<Self> {
        let (mut nodes, mut workers, mut held) = (Share::default(), Share::default(), 0);
        let mut observed = 0;
        for node in state.nodes().iter() {
            let is_held = node
                .hold()
                .is_some_and(|hold| hold.reason == HoldReason::MassSilence);
            let is_recent = node.status.absence.is_some() && now.since(node.status.since) < timing.grace;
            let silent = match node.status.state {
                NodeState::Down if is_held || is_recent => true,
                NodeState::Down => continue,
                _ => memory.is_quiet(node, now, timing),
            };
            let unexplained = silent && !memory.restarting.contains_key(&node.id);
            held += u32::from(is_held);
            // The agents of a manager that has died are quiet too, until they find another one.
            let is_excused = memory.silence.deadline(node, timing) > now.after(timing.suspect_after());
            observed += u32::from(unexplained && (node.status.state == NodeState::Down || !is_excused));
            nodes.count(unexplained);
            if node.role == Role::Worker {
                workers.count(unexplained);
            }
        }
        let pace = timing.grace * RELEASE_PERIODS_MAX / nodes.silent.max(RELEASE_PERIODS_MAX);
        (observed >= MASS || (observed > 1 && (nodes.is_most() || workers.is_most()))).then(|| Self {
            next_release: now.after(timing.short_hold() + pace * held),
            pace,
        })
    }

    /// The hold of one more node.
    pub fn hold(&mut self) -> Hold {
        let until = self.next_release;
        self.next_release = until.after(self.pace);
        Hold {
            reason: HoldReason::MassSilence,
            until,
        }
    }
}
