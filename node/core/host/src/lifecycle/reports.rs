//! What has happened to a container, by itself or while the daemon was away: the state that follows.

use super::crashes::{CrashCause, Crashes};
use super::restart::backoff_next;
use super::state::{Now, Phase, State, Tick, Time};
use super::step::{Action, Answer, Effect, Rules, SIGKILL, Then};

/// What is known of a process's end.
pub(super) struct End {
    pub exit_code: i32,
    pub oom_killed: bool,
    pub at: Time,
    pub error: String,
}

pub(super) fn launched(mut s: State, pid: i32, at: Time, now: Now) -> Answer {
    s.phase = Phase::Running;
    s.pid = pid;
    s.started_at = at;
    s.exit_code = 0;
    s.error.clear();
    s.oom_killed = false;
    s.gave_up = false;
    s.start_failed = false;
    s.starts += 1;
    s.running_since = now.tick;
    s.restart_at = Tick::NEVER;
    let restarted = s.stopping.take().is_some_and(|stop| stop.then == Then::Start);
    let mut effects = vec![Effect::Emit(Action::Start)];
    if restarted {
        effects.push(Effect::Emit(Action::Restart));
    }
    effects.push(Effect::Persist);
    Ok((s, effects))
}

pub(super) fn launch_failed(mut s: State, rules: &Rules, exit_code: i32, error: String, now: Now) -> Answer {
    let restarting = s.phase == Phase::Restarting;
    s.stopping = None;
    s.start_failed = true;
    s.starts += 1;
    s.pid = 0;
    s.exit_code = exit_code;
    s.error = error;
    let mut effects = vec![Effect::Release];
    if restarting && rules.policy.restarts(exit_code, s.restart_count) {
        arm_restart(&mut s, 0, now.tick);
        effects.push(Effect::Persist);
        return Ok((s, effects));
    }
    if restarting {
        s.phase = Phase::Exited;
        s.finished_at = now.time;
        s.gave_up = rules.policy.gives_up();
    }
    // As Docker: a container that could never start stays `created`, with the code and the reason.
    effects.push(Effect::Persist);
    if rules.auto_remove {
        s.phase = Phase::Removing;
        effects.push(Effect::Delete { volumes: true });
    }
    Ok((s, effects))
}

/// Reported once per run.
pub(super) fn out_of_memory(mut s: State) -> Answer {
    if s.oom_killed {
        return Ok((s, Vec::new()));
    }
    s.oom_killed = true;
    Ok((s, vec![Effect::Persist, Effect::Emit(Action::Oom)]))
}

pub(super) fn exited(mut s: State, rules: &Rules, end: End, now: Now) -> Answer {
    if !s.phase.is_live() {
        return Ok((s, Vec::new()));
    }
    let End {
        exit_code,
        oom_killed,
        at,
        error,
    } = end;
    s.exit_unrequested = s.stopping.is_none() && s.running_since != Tick::NEVER;
    let ran_ms = match std::mem::take(&mut s.running_since) {
        // It ended while there was no daemon: only its dates are left.
        Tick::NEVER => at.ms_since(s.started_at).max(0),
        since => i64::try_from(now.tick.ms_since(since)).unwrap_or(i64::MAX),
    };
    s.phase = Phase::Exited;
    s.pid = 0;
    s.exit_code = exit_code;
    s.last_exit_code = exit_code;
    let oom_is_new = oom_killed && !s.oom_killed;
    s.oom_killed |= oom_killed;
    s.error = error;
    s.finished_at = at;
    s.exits += 1;
    let mut effects = Vec::new();
    if oom_is_new {
        effects.push(Effect::Emit(Action::Oom));
    }
    effects.push(Effect::Release);
    let then = s.stopping.as_ref().map(|stop| stop.then);
    let restarting = !s.remove_on_exit
        && match then {
            Some(then) => then == Then::Start,
            None => !s.manually_stopped && rules.policy.restarts(exit_code, s.restart_count),
        };
    effects.push(Effect::Emit(Action::Die {
        exit_code,
        ran_ms,
        restarting,
    }));
    if s.remove_on_exit {
        s.phase = Phase::Removing;
        effects.push(Effect::Delete { volumes: false });
        return Ok((s, effects));
    }
    let stopping = s.stopping.take();
    match then {
        Some(Then::Start) => {
            s.stopping = stopping;
            effects.push(Effect::Emit(Action::Stop));
            effects.push(Effect::Launch);
            return Ok((s, effects));
        }
        Some(Then::Stay) => effects.push(Effect::Emit(Action::Stop)),
        Some(Then::Shutdown) => {
            effects.push(Effect::Persist);
            return Ok((s, effects));
        }
        None if restarting => {
            let ran = ran_ms.unsigned_abs();
            if exit_code != 0 || u128::from(ran) < Crashes::RUN_MIN.as_millis() {
                let cause = match s.oom_killed {
                    true => CrashCause::OutOfMemory,
                    false => CrashCause::Exit,
                };
                Crashes::add(&mut s.crashes, cause, at, ran);
            }
            arm_restart(&mut s, ran_ms, now.tick);
            effects.push(Effect::Persist);
            return Ok((s, effects));
        }
        None => s.gave_up = rules.policy.gives_up(),
    }
    if rules.auto_remove {
        s.phase = Phase::Removing;
        effects.push(Effect::Delete { volumes: true });
    } else {
        effects.push(Effect::Persist);
    }
    Ok((s, effects))
}

pub(super) fn remove_failed(mut s: State, error: String) -> Answer {
    s.phase = Phase::Dead;
    s.error = error;
    s.remove_on_exit = false;
    Ok((s, vec![Effect::Persist]))
}

pub(super) fn found_running(mut s: State, pid: i32, at: Time, now: Now) -> Answer {
    let paused = s.phase == Phase::Paused && !s.paused_to_read;
    s.phase = if paused { Phase::Paused } else { Phase::Running };
    s.pid = pid;
    s.started_at = at;
    let ran = now.time.0.saturating_sub(at.0).max(0);
    s.running_since = Tick(now.tick.0.saturating_sub(ran).max(1));
    s.exit_code = 0;
    s.error.clear();
    s.start_failed = false;
    // What is written down counts: a pause, an unpause or a commit that was cut short may have left it otherwise, and nobody
    // else would ever thaw it.
    let freezer = if paused { Effect::Freeze } else { Effect::Thaw };
    Ok((s, vec![freezer, Effect::Persist]))
}

pub(super) fn found_nothing(mut s: State, now: Now) -> Answer {
    match s.phase {
        // Its process and its shim are gone without a record: the host went down. Docker's code for that is 255.
        Phase::Running | Phase::Paused => {
            s.phase = Phase::Exited;
            s.pid = 0;
            s.exit_code = 255;
            s.last_exit_code = 255;
            s.finished_at = now.time;
            s.exits += 1;
            Ok((s, vec![Effect::Release, Effect::Persist]))
        }
        Phase::Restarting => {
            s.phase = Phase::Exited;
            Ok((s, Vec::new()))
        }
        Phase::Removing => Ok((s, vec![Effect::Delete { volumes: false }])),
        _ => Ok((s, Vec::new())),
    }
}

pub(super) fn boot(mut s: State, rules: &Rules, now: Now) -> Answer {
    if !matches!(s.phase, Phase::Created | Phase::Exited) {
        return Ok((s, Vec::new()));
    }
    let starts = rules
        .policy
        .starts_at_boot(s.manually_stopped, s.exit_code, s.gave_up);
    if s.started_at > Time::NEVER && starts {
        // `always` overrides a stop here, and must apply to the next exit too.
        s.manually_stopped = false;
        s.phase = Phase::Restarting;
        s.restart_at = now.tick;
        return Ok((s, Vec::new()));
    }
    if rules.auto_remove && s.phase == Phase::Exited {
        s.phase = Phase::Removing;
        return Ok((s, vec![Effect::Delete { volumes: true }]));
    }
    Ok((s, Vec::new()))
}

pub(super) fn tick(mut s: State, now: Now) -> Answer {
    let mut effects = Vec::new();
    if let Some(stopping) = &mut s.stopping
        && stopping.kill_at.is_some_and(|at| at <= now.tick)
    {
        stopping.kill_at = None;
        effects.push(Effect::KillAll);
        effects.push(Effect::Emit(Action::Kill { signal: SIGKILL }));
    }
    if s.phase == Phase::Restarting && s.restart_at <= now.tick {
        effects.push(Effect::Launch);
    }
    Ok((s, effects))
}

fn arm_restart(s: &mut State, ran_ms: i64, now: Tick) {
    s.backoff_ms = backoff_next(s.backoff_ms, ran_ms);
    s.restart_count += 1;
    s.phase = Phase::Restarting;
    s.restart_at = now.plus_ms(s.backoff_ms);
}
