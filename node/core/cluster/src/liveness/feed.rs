//! Feeds the leader's memory from its relay of heartbeats.

use super::Timing;
use crate::Memory;
use shoal_node_core_session::relay::{Signal, Takeover, Update};
use shoal_raft_objects::{NodeState, Time};
use shoal_raft_store::State;
use std::time::Duration;

impl Memory {
    /// The memory of a manager that has just been elected. It lasts for the term, also through a lapse of the quorum.
    pub fn take_over(takeover: Takeover, now: Time) -> Self {
        let mut memory = Self::new(now);
        memory.liveness.silence.take_over(takeover.former);
        if takeover.cold_start {
            memory.liveness.cold_start(now);
        }
        memory
    }

    /// `now` must be read before the update is taken, and be the time of the next step: a later one may hide a stall.
    pub fn receive(&mut self, update: Update, timing: Timing, now: Time) {
        let time = |uptime: Duration| now.before(update.now.saturating_sub(uptime));
        let (liveness, observed) = (&mut self.liveness, update.observed);
        liveness
            .silence
            .advance(now, observed.listened, observed.resumed, timing);
        for (node, (signal, at)) in update.inbox.signals {
            match signal {
                Signal::Alive => liveness.heard(&node, time(at)),
                Signal::Restarts => liveness.restarts(&node, time(at)),
                Signal::Left => liveness.left(&node),
            }
        }
        for (node, since) in observed.unreported {
            liveness.silence.set_unreported(&node, time(since));
        }
        for (node, index) in update.inbox.networks_applied {
            self.networks_applied(&node, index);
        }
    }

    /// Whether every node was heard or is stored as down. That ends a cold start: the next leader needs no knowledge of it.
    pub fn has_judged_all(&self, state: &State) -> bool {
        let mut up = state
            .nodes()
            .iter()
            .filter(|node| node.status.state != NodeState::Down);
        up.all(|node| self.liveness.silence.last_heard(&node.id).is_some())
    }
}
