//! What users and health checks ask of a container: the state that follows, or why it cannot be.

use super::crashes::{CrashCause, Crashes};
use super::state::{Now, Phase, State};
use super::step::{Action, Answer, Effect, Refusal, Rules, SIGKILL, Stopping, Then};

pub(super) fn start(mut s: State) -> Answer {
    match s.phase {
        Phase::Running | Phase::Restarting => Err(Refusal::AlreadyRunning),
        Phase::Paused => Err(Refusal::Paused),
        Phase::Removing | Phase::Dead => Err(Refusal::Removing),
        Phase::Created | Phase::Exited => {
            s.manually_stopped = false;
            s.restart_count = 0;
            s.backoff_ms = 0;
            s.crashes = None;
            Ok((s, vec![Effect::Launch]))
        }
    }
}

pub(super) fn stop(
    mut s: State,
    rules: &Rules,
    signal: Option<i32>,
    timeout_ms: Option<u64>,
    then: Then,
    now: Now,
) -> Answer {
    match s.phase {
        Phase::Restarting => {
            if then == Then::Start {
                s.stopping = Some(Stopping { kill_at: None, then });
                return Ok((s, vec![Effect::Launch]));
            }
            s.phase = Phase::Exited;
            s.manually_stopped |= then == Then::Stay;
            let mut effects = vec![Effect::Persist];
            if then == Then::Stay {
                effects.push(Effect::Emit(Action::Stop));
            }
            Ok((s, effects))
        }
        Phase::Running | Phase::Paused => {
            let signal = signal.unwrap_or_else(|| rules.signal_to_stop());
            s.manually_stopped |= then == Then::Stay;
            let mut effects = end_with(&mut s, Effect::Signal(signal), signal);
            if then == Then::Stay {
                // A daemon that does not live to see the end must not start it again.
                effects.push(Effect::Persist);
            }
            s.stopping = Some(Stopping {
                kill_at: timeout_ms.map(|ms| now.tick.plus_ms(ms)),
                then,
            });
            Ok((s, effects))
        }
        Phase::Created | Phase::Exited if then == Then::Start => start(s),
        Phase::Removing | Phase::Dead if then == Then::Start => Err(Refusal::Removing),
        _ => Err(Refusal::NotRunning),
    }
}

/// Sends a signal that is meant to end the process. A paused container is resumed, so that it can handle the signal.
fn end_with(s: &mut State, send: Effect, signal: i32) -> Vec<Effect> {
    let kill = Effect::Emit(Action::Kill { signal });
    if s.phase != Phase::Paused {
        return vec![send, kill];
    }
    s.phase = Phase::Running;
    let mut effects = vec![send, Effect::Thaw, kill];
    // After SIGKILL the process never runs again, and Docker reports no unpause.
    effects.extend((signal != SIGKILL).then_some(Effect::Emit(Action::Unpause)));
    effects
}

/// As a user's restart, but counted with the restarts that nobody asked for. Whoever is stopping it already goes first.
pub(super) fn unhealthy(mut s: State, rules: &Rules, timeout_ms: Option<u64>, now: Now) -> Answer {
    if !rules.restart_unhealthy || s.phase != Phase::Running || s.is_stopping() || s.remove_on_exit {
        return Ok((s, Vec::new()));
    }
    s.restart_count += 1;
    let ran_ms = s.ran_ms(now.tick);
    Crashes::add(&mut s.crashes, CrashCause::Unhealthy, now.time, ran_ms);
    stop(s, rules, None, timeout_ms, Then::Start, now)
}

pub(super) fn kill(mut s: State, rules: &Rules, signal: i32) -> Answer {
    match s.phase {
        Phase::Running | Phase::Paused => {
            let fatal = signal == SIGKILL || signal == 0 || signal == rules.stop_signal;
            let signal = if signal == 0 { SIGKILL } else { signal };
            if !fatal {
                let effects = vec![Effect::Signal(signal), Effect::Emit(Action::Kill { signal })];
                return Ok((s, effects));
            }
            s.manually_stopped = true;
            let mut effects = end_with(&mut s, Effect::Signal(signal), signal);
            effects.push(Effect::Persist);
            Ok((s, effects))
        }
        Phase::Restarting if signal == SIGKILL || signal == 0 || signal == rules.stop_signal => {
            s.phase = Phase::Exited;
            s.manually_stopped = true;
            Ok((s, vec![Effect::Persist]))
        }
        _ => Err(Refusal::NotRunning),
    }
}

pub(super) fn pause(mut s: State, to_read: bool) -> Answer {
    match s.phase {
        Phase::Running => {
            s.phase = Phase::Paused;
            s.paused_to_read = to_read;
            Ok((
                s,
                vec![Effect::Freeze, Effect::Persist, Effect::Emit(Action::Pause)],
            ))
        }
        Phase::Paused => Err(Refusal::Paused),
        Phase::Restarting => Err(Refusal::Restarting),
        _ => Err(Refusal::NotRunning),
    }
}

pub(super) fn unpause(mut s: State) -> Answer {
    match s.phase {
        Phase::Paused => {
            s.phase = Phase::Running;
            Ok((
                s,
                vec![Effect::Thaw, Effect::Persist, Effect::Emit(Action::Unpause)],
            ))
        }
        _ => Err(Refusal::NotPaused),
    }
}

pub(super) fn remove(mut s: State, force: bool) -> Answer {
    match s.phase {
        Phase::Removing => Err(Refusal::Removing),
        Phase::Paused if !force => Err(Refusal::RemovePaused),
        Phase::Running | Phase::Restarting if !force => Err(Refusal::RemoveRunning),
        Phase::Running | Phase::Paused => {
            s.manually_stopped = true;
            s.remove_on_exit = true;
            let effects = end_with(&mut s, Effect::KillAll, SIGKILL);
            Ok((s, effects))
        }
        Phase::Created | Phase::Exited | Phase::Restarting | Phase::Dead => {
            s.phase = Phase::Removing;
            Ok((s, vec![Effect::Delete { volumes: false }]))
        }
    }
}
