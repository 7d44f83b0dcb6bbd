//! An agent's heartbeats in one session, and when it leaves a silent manager.

use crate::Timing;
use std::time::Duration;

#[derive(PartialEq, Eq, Debug)]
pub enum Beat {
    Send,
    Wait(Duration),
    Leave,
}

#[derive(Debug)]
pub struct Pulse {
    timing: Timing,
    next: Duration,
    last_response: Duration,
    /// When the first heartbeat after that response was sent.
    waiting_since: Option<Duration>,
    /// The manager has sent something else since that response.
    active: bool,
    /// When a response or this agent's timer was last late.
    delayed: Option<Duration>,
}

impl Pulse {
    /// The first heartbeat is due at a random moment, so that nodes do not send theirs together.
    pub fn new(timing: Timing, now: Duration, random: f64) -> Self {
        Self {
            timing,
            next: now + timing.heartbeat.mul_f64(random),
            last_response: now,
            waiting_since: None,
            active: false,
            delayed: None,
        }
    }

    pub fn timing(&self) -> Timing {
        self.timing
    }

    pub fn set_timing(&mut self, timing: Timing, now: Duration, random: f64) {
        if (timing.heartbeat, timing.grace) != (self.timing.heartbeat, self.timing.grace) {
            *self = Self::new(timing, now, random);
        }
        self.timing = timing;
    }

    /// Records a response to a message of this agent. Other messages do not show that the manager receives anything.
    pub fn record_response(&mut self, now: Duration) {
        self.record_delay(self.waiting_since.unwrap_or(now), now);
        (self.last_response, self.waiting_since, self.active) = (now, None, false);
    }

    fn record_delay(&mut self, due: Duration, now: Duration) {
        if now > due + self.timing.slack() {
            self.delayed = Some(now);
        }
    }

    /// Records a message that is no response: the manager lives, and the response may be queued behind it.
    pub fn record_activity(&mut self) {
        self.active = true;
    }

    pub fn poll(&mut self, now: Duration) -> Beat {
        self.record_delay(self.next, now);
        let is_recent = |at| at + self.timing.grace > self.last_response;
        let overloaded = self.active || self.delayed.is_some_and(is_recent);
        let allowance = self.timing.overload_allowance() * u32::from(overloaded);
        // An agent that was stalled itself has sent nothing to respond to.
        let leave_at = self.waiting_since.map_or(Duration::MAX, |sent| {
            (self.last_response + self.timing.leave_after()).max(sent + self.timing.response_min())
                + allowance
        });
        if now >= leave_at {
            return Beat::Leave;
        }
        if now < self.next {
            return Beat::Wait(self.next.min(leave_at) - now);
        }
        self.next = now + self.timing.heartbeat;
        self.waiting_since.get_or_insert(now);
        Beat::Send
    }

    /// The time until the node may be marked down.
    pub(crate) fn grace_left(&self, now: Duration) -> Duration {
        (self.last_response + self.timing.grace).saturating_sub(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_does_not_blame_the_manager_for_its_stall() {
        let ms = Duration::from_millis;
        let mut pulse = Pulse::new(Timing::default(), ms(0), 1.0);
        assert_eq!(pulse.poll(ms(3200)), Beat::Send);
        assert_eq!(pulse.poll(ms(3200)), Beat::Wait(ms(500)));
        pulse.record_response(ms(3300));
        assert_eq!(pulse.poll(ms(4200)), Beat::Send);
        assert_eq!(pulse.poll(ms(6300)), Beat::Leave);
    }

    #[test]
    fn a_large_cluster_leaves_a_silent_manager_before_a_busy_one() {
        let secs = Duration::from_secs;
        let leaves_at = |busy| {
            let mut pulse = Pulse::new(Timing::new(secs(5), secs(16), 10_000), secs(0), 1.0);
            (0..60).find(|now| {
                if busy {
                    pulse.record_activity();
                }
                pulse.poll(secs(*now)) == Beat::Leave
            })
        };
        assert_eq!((leaves_at(false), leaves_at(true)), (Some(12), Some(27)));
    }
}
