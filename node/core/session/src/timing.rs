//! Every timeout of sessions and liveness, derived from the grace period. The figures are those of a small cluster's defaults.

use shoal_raft_objects::ClusterSpec;
use shoal_raft_store::State;
use std::time::Duration;

const GRACE_DEFAULT: Duration = Duration::from_secs(4);
/// Below this no heartbeat arrives in time, and the leader would do nothing but mark nodes down and up.
const GRACE_MIN: Duration = Duration::from_millis(300);
const HEARTBEAT_MIN: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timing {
    /// The observed silence after which a node is down: 4 s.
    pub grace: Duration,
    /// The time between an agent's heartbeats: 1 s.
    pub heartbeat: Duration,
    nodes: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Self::new(GRACE_DEFAULT / 4, GRACE_DEFAULT, 0)
    }
}

impl Timing {
    pub fn new(heartbeat: Duration, grace: Duration, nodes: u64) -> Self {
        let grace = if grace.is_zero() {
            GRACE_DEFAULT
        } else {
            grace.max(GRACE_MIN)
        };
        Self {
            grace,
            heartbeat: heartbeat.clamp(HEARTBEAT_MIN, grace / 2),
            nodes,
        }
    }

    pub fn of_spec(spec: &ClusterSpec, nodes: u64) -> Self {
        let duration = |nanos| Duration::from_nanos(u64::try_from(nanos).unwrap_or(0));
        Self::new(
            duration(spec.heartbeat_period),
            duration(spec.heartbeat_grace),
            nodes,
        )
    }

    pub fn of(state: &State) -> Self {
        let nodes = state.nodes().len() as u64;
        state
            .cluster()
            .map_or_else(Self::default, |cluster| Self::of_spec(&cluster.spec, nodes))
    }

    /// The base of timeouts for calls. A short grace makes no handshake or election faster, and a very long one must not hide
    /// a lost leader.
    fn call_base(self) -> Duration {
        self.grace.clamp(GRACE_DEFAULT, GRACE_DEFAULT * 10)
    }

    /// How much longer both ends keep a slow session, and the longest pause in a search that keeps failing: 15 s with 10,000
    /// nodes, and nothing below 100. A new session costs far more than a heartbeat, so reconnecting would prolong an overload.
    pub fn overload_allowance(self) -> Duration {
        Duration::from_millis(self.nodes.min(10_000) / 100 * 150)
    }

    /// The silence after which either end closes a connection. No session waits longer, so the keepalive ends none early.
    pub fn connection_timeout(self) -> Duration {
        self.grace + self.overload_allowance()
    }
}

/// The agent.
impl Timing {
    /// It leaves a manager that has not responded for this long, in time to find another one: 3 s.
    pub(crate) fn leave_after(self) -> Duration {
        self.grace * 3 / 4
    }

    /// The least time that a manager has to respond to a heartbeat which was sent late: 0.5 s.
    pub(crate) fn response_min(self) -> Duration {
        self.grace / 8
    }

    /// The timeout for opening a session: 8 s.
    pub fn hello_timeout(self) -> Duration {
        self.call_base() * 2
    }

    /// After a search of this length, which outlasts an election, it restarts containers by itself: 8 s.
    pub fn isolated_after(self) -> Duration {
        self.hello_timeout() + self.overload_allowance()
    }

    /// The agents of a lost manager return at random moments within this time, so that their handshakes leave room for an
    /// election: 50 ms, and 5 s with 10,000 nodes.
    pub(crate) fn reconnect_spread(self) -> Duration {
        Duration::from_millis((self.nodes / 2).clamp(50, 5_000))
    }

    /// After this time without a response it tries the next manager as well: 225 ms. In a large cluster the likely cause is
    /// a queue of handshakes, which further attempts would lengthen.
    pub(crate) fn next_manager_after(self) -> Duration {
        self.call_base() / 20 + self.reconnect_spread() / 2
    }

    /// The longest time between two attempts with one manager: 1 s, and 4 s from 3,000 nodes.
    pub(crate) fn retry_max(self) -> Duration {
        self.grace.min(GRACE_DEFAULT) / 4 + Duration::from_millis(self.nodes.min(3_000))
    }
}

/// Every manager.
impl Timing {
    /// The time between reports to the leader: 0.3 s. Tasks wait for what they carry, so it never grows.
    pub(crate) fn report_interval(self) -> Duration {
        self.grace.min(GRACE_DEFAULT) * 3 / 40
    }

    /// The same while there is nothing to report: 0.6 s.
    pub(crate) fn idle_report_interval(self) -> Duration {
        self.report_interval() * 2
    }

    /// The timeout for a report, and for a session that waits for one: 1 s.
    pub fn report_timeout(self) -> Duration {
        self.call_base() / 4
    }

    /// Older heartbeats are not reported: 1.3 s.
    pub(crate) fn report_age(self) -> Duration {
        self.report_interval() + self.report_timeout()
    }

    /// A manager that has had no contact with the leader for this long ends its sessions: 3 s.
    pub(crate) fn contact_timeout(self) -> Duration {
        self.call_base() * 3 / 4
    }
}

/// The leader.
impl Timing {
    /// A manager that did not listen or report for this long may have lost its agents: 1.5 s.
    pub(crate) fn interruption(self) -> Duration {
        self.grace * 3 / 8
    }

    /// The time to read what has arrived during a stall, and the delay of a timer that is no stall: 0.1 s.
    pub fn slack(self) -> Duration {
        self.grace / 40
    }

    /// Added to the grace when many agents have to open new sessions: 0.15 s, and 15 s with 10,000 nodes.
    pub fn reconnect_allowance(self) -> Duration {
        self.reconnect_spread() * 3
    }

    /// Added to the grace of an agent that may still hold a session on a manager which cannot report it: 4.15 s.
    pub fn failover_allowance(self) -> Duration {
        self.grace.max(self.call_base()) + self.reconnect_allowance()
    }

    /// The most that lapses add to a node's observed silence, however many there are: 8.3 s.
    pub fn allowance_max(self) -> Duration {
        self.failover_allowance() * 2
    }

    /// The most that a former leader's silence before the election counts against its node: 1 s.
    pub(crate) fn election_credit(self) -> Duration {
        self.grace / 4
    }
}

/// Nodes that are silent.
impl Timing {
    /// The longest time between two steps of the leader, which find the nodes to probe: 0.5 s.
    pub fn step_interval(self) -> Duration {
        self.grace / 8
    }

    /// Silence after which a node's host is probed.
    pub fn suspect_after(self) -> Duration {
        self.grace / 2
    }

    /// The length of a round of probes. Several fit between the suspicion and the verdict.
    pub fn probe_interval(self) -> Duration {
        (self.grace / 8).min(Duration::from_secs(1))
    }

    /// How long the probes of a host that has responded must fail before it counts as dead.
    pub fn probe_tolerance(self) -> Duration {
        self.grace * 3 / 4
    }

    /// The delay of replacements for a silent daemon on a living host, and after mass silence.
    pub fn short_hold(self) -> Duration {
        self.grace * 15
    }

    /// The delay of replacements for a node that is expected back: after an announced restart or a cold start.
    pub fn long_hold(self) -> Duration {
        self.grace * 30
    }
}
