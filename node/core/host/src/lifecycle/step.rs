//! One step of the machine.

use super::reports::{self, End};
use super::requests;
use super::restart::Policy;
use super::state::{Now, State, Tick, Time};

/// What of a container's configuration its life depends on.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rules {
    pub policy: Policy,
    pub auto_remove: bool,
    /// The signal that a stop sends, from the container or the image.
    pub stop_signal: i32,
    /// A container that its health check finds unhealthy is restarted: an opt-in that Docker lacks.
    pub restart_unhealthy: bool,
}

pub(super) const SIGKILL: i32 = 9;

/// What follows the end of a process that was asked to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    /// A user's stop: stays stopped.
    Stay,
    /// A user's restart.
    Start,
    /// The daemon goes down: policies apply again at its next start.
    Shutdown,
}

impl Rules {
    /// SIGTERM where neither image nor user names another.
    pub fn signal_to_stop(&self) -> i32 {
        if self.stop_signal > 0 {
            self.stop_signal
        } else {
            15
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Stopping {
    pub kill_at: Option<Tick>,
    pub then: Then,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    Start,
    Launched {
        pid: i32,
        at: Time,
    },
    LaunchFailed {
        exit_code: i32,
        error: String,
    },
    Stop {
        signal: Option<i32>,
        timeout_ms: Option<u64>,
        then: Then,
    },
    Kill {
        signal: i32,
    },
    /// `to_read`: for the time of a commit.
    Pause {
        to_read: bool,
    },
    Unpause,
    Exited {
        exit_code: i32,
        oom_killed: bool,
        at: Time,
        error: String,
    },
    /// The running container has run out of memory.
    OutOfMemory,
    Remove {
        force: bool,
    },
    /// Its health check has just found it unhealthy.
    Unhealthy {
        timeout_ms: Option<u64>,
    },
    /// The directory could not be removed; a later removal may try again.
    RemoveFailed {
        error: String,
    },
    /// At the daemon's start: the process is still there.
    FoundRunning {
        pid: i32,
        at: Time,
    },
    /// At the daemon's start: neither a process nor a recorded end was found.
    FoundNothing,
    /// At the daemon's start, after what was found: apply the restart policy.
    Boot,
    Tick,
}

/// Docker's event actions for a container that the machine itself causes.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    Start,
    Kill {
        signal: i32,
    },
    Die {
        exit_code: i32,
        ran_ms: i64,
        restarting: bool,
    },
    Oom,
    Stop,
    Restart,
    Pause,
    Unpause,
}

/// What is to be done, in this order.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Make the process; answer with `Launched` or `LaunchFailed`.
    Launch,
    Signal(i32),
    /// Kill every process of the container.
    KillAll,
    Freeze,
    Thaw,
    /// The process is gone: give back network, ports and mounts.
    Release,
    Persist,
    Emit(Action),
    /// Delete the container and all that belongs to it; answer with `RemoveFailed` if that is impossible.
    Delete {
        volumes: bool,
    },
}

/// Why an input does not fit the state; the verbs turn it into Docker's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    AlreadyRunning,
    NotRunning,
    Paused,
    NotPaused,
    Restarting,
    Removing,
    RemoveRunning,
    RemovePaused,
}

pub(super) type Answer = Result<(State, Vec<Effect>), Refusal>;

/// The machine. A refusal leaves the state as it was.
pub fn step(state: &State, rules: &Rules, input: Input, now: Now) -> Answer {
    let next = state.clone();
    match input {
        Input::Start => requests::start(next),
        Input::Launched { pid, at } => reports::launched(next, pid, at, now),
        Input::LaunchFailed { exit_code, error } => {
            reports::launch_failed(next, rules, exit_code, error, now)
        }
        Input::Stop {
            signal,
            timeout_ms,
            then,
        } => requests::stop(next, rules, signal, timeout_ms, then, now),
        Input::Kill { signal } => requests::kill(next, rules, signal),
        Input::Pause { to_read } => requests::pause(next, to_read),
        Input::Unpause => requests::unpause(next),
        Input::Exited {
            exit_code,
            oom_killed,
            at,
            error,
        } => {
            let end = End {
                exit_code,
                oom_killed,
                at,
                error,
            };
            reports::exited(next, rules, end, now)
        }
        Input::OutOfMemory => reports::out_of_memory(next),
        Input::Remove { force } => requests::remove(next, force),
        Input::Unhealthy { timeout_ms } => requests::unhealthy(next, rules, timeout_ms, now),
        Input::RemoveFailed { error } => reports::remove_failed(next, error),
        Input::FoundRunning { pid, at } => reports::found_running(next, pid, at, now),
        Input::FoundNothing => reports::found_nothing(next, now),
        Input::Boot => reports::boot(next, rules, now),
        Input::Tick => reports::tick(next, now),
    }
}
