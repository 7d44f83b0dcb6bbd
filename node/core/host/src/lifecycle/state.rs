//! What is remembered of a container's life.

use super::crashes::Crashes;
use serde::{Deserialize, Serialize};

/// Unix time in nanoseconds; 0 is "never".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Time(pub i64);

impl Time {
    pub const NEVER: Time = Time(0);

    pub fn plus_ms(self, ms: u64) -> Time {
        Time(
            self.0
                .saturating_add(i64::try_from(ms).unwrap_or(i64::MAX).saturating_mul(1_000_000)),
        )
    }

    /// Whole milliseconds from `earlier` to `self`.
    pub fn ms_since(self, earlier: Time) -> i64 {
        self.0.saturating_sub(earlier.0) / 1_000_000
    }
}

/// Nanoseconds of a clock that nobody can set and that also counts while the host is suspended. It begins anew with each boot,
/// so it is never written down; 0 is "never".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tick(pub i64);

impl Tick {
    pub const NEVER: Tick = Tick(0);

    pub fn plus_ms(self, ms: u64) -> Tick {
        Tick(Time(self.0).plus_ms(ms).0)
    }

    /// Whole milliseconds from `earlier` to `self`; none if `earlier` is later.
    pub fn ms_since(self, earlier: Tick) -> u64 {
        u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0) / 1_000_000
    }
}

/// One moment by both clocks. What users are told is dated by the wall clock, which may be set forward and back at any time;
/// whatever waits or measures goes by the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    pub time: Time,
    pub tick: Tick,
}

/// Docker's seven states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    #[default]
    Created,
    Running,
    Paused,
    Restarting,
    Removing,
    Exited,
    Dead,
}

impl Phase {
    pub fn as_str(self) -> &'static str {
        match self {
            Phase::Created => "created",
            Phase::Running => "running",
            Phase::Paused => "paused",
            Phase::Restarting => "restarting",
            Phase::Removing => "removing",
            Phase::Exited => "exited",
            Phase::Dead => "dead",
        }
    }

    /// A process exists.
    pub fn is_live(self) -> bool {
        matches!(self, Phase::Running | Phase::Paused)
    }

    /// Docker's `State.Running`, which is also true between two runs of a restart policy.
    pub fn counts_as_running(self) -> bool {
        self.is_live() || self == Phase::Restarting
    }
}

/// One container's run state. Written by its actor only; survives the daemon.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    pub phase: Phase,
    pub pid: i32,
    pub exit_code: i32,
    pub error: String,
    pub oom_killed: bool,
    pub started_at: Time,
    pub finished_at: Time,
    pub restart_count: u64,
    /// A user stopped or killed it: no policy restarts it until a user starts it.
    pub manually_stopped: bool,
    /// Ends so far, so that a waiter for the next exit sees one even if a restart follows at once.
    pub exits: u64,
    /// Paused for as long as its layer is read (a commit): no user asked for it, so a daemon that comes back undoes it.
    pub paused_to_read: bool,
    /// The last wait before a restart, in ms.
    pub backoff_ms: u64,
    /// How the last run ended, also while the next one is under way: whoever waited for that end may look late.
    pub last_exit_code: i32,
    /// It failed and its policy allowed no further try: a daemon's start is none either.
    pub gave_up: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub crashes: Option<Crashes>,
    /// The last start failed. The exit code does not show that, since it may be an earlier run's.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub start_failed: bool,
    /// The last run ended while the daemon ran and was not stopping it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub exit_unrequested: bool,
    /// A client was attached to the last start, as by `docker run` without `--detach`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub foreground: bool,
    /// Starts that were tried since this daemon began, whatever came of them.
    #[serde(skip)]
    pub starts: u64,
    /// Since when the present run is under way.
    #[serde(skip)]
    pub(super) running_since: Tick,
    /// Set while a stop waits for the process to end: when to kill it. `Some(NEVER)` waits without limit.
    #[serde(skip)]
    pub(super) stopping: Option<super::step::Stopping>,
    /// Set in `Restarting`.
    #[serde(skip)]
    pub(super) restart_at: Tick,
    /// Remove as soon as the process has ended (a forced removal is waiting).
    #[serde(skip)]
    pub(super) remove_on_exit: bool,
}

impl State {
    /// When the machine wants a `Tick`.
    pub fn wake_at(&self) -> Option<Tick> {
        let kill_at = self.stopping.as_ref().and_then(|s| s.kill_at);
        let restart_at = (self.phase == Phase::Restarting).then_some(self.restart_at);
        kill_at.into_iter().chain(restart_at).min()
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }

    /// What users are told. A container that was stopped only to be started at once runs for them: programs that look at it when
    /// they hear of its end would take it for gone.
    pub fn shown(&self) -> Phase {
        let restarts = |stopping: &super::step::Stopping| stopping.then == super::step::Then::Start;
        match self.phase {
            Phase::Exited if self.stopping.as_ref().is_some_and(restarts) => Phase::Running,
            phase => phase,
        }
    }

    /// For how long the present run has been under way.
    pub fn ran_ms(&self, now: Tick) -> u64 {
        now.ms_since(self.running_since)
    }

    /// The exit code of the last run that ended, or of the start that failed since.
    pub fn ended_with(&self) -> i32 {
        if self.phase.is_live() {
            self.last_exit_code
        } else {
            self.exit_code
        }
    }
}
