//! The problem of a container that is no task.

use crate::codes::*;
use shoal_api_types::problems::{Problem, ProblemKind};
use shoal_api_types::sizes::binary_size;
use shoal_node_core_cluster::status::recovery_time;
use shoal_node_core_cluster::status::text::start_failure;
use shoal_node_core_host::health::{Health, Status};
use shoal_node_core_host::lifecycle::{CrashCause, Phase, Policy, State};
use shoal_raft_objects::Time;
use std::time::Duration;

/// The status after Ctrl-C.
const INTERRUPTED: i32 = 130;
/// The statuses after SIGKILL and SIGTERM, which a shutdown leaves too.
const KILLED: [i32; 2] = [137, 143];
pub(crate) const HEALTH_FAILS: &str = "its health check fails";

pub struct Container<'a> {
    pub id: &'a str,
    pub name: &'a str,
    pub stack: &'a str,
    pub state: &'a State,
    pub health: Option<Health>,
    pub policy: Policy,
    pub memory_limit: i64,
    /// It has a terminal and input, so its user has seen how it ended.
    pub interactive: bool,
    /// From `docker compose up`, which attaches to containers that are meant to keep running.
    pub is_compose_service: bool,
}

impl Container<'_> {
    pub fn is_unhealthy(&self) -> bool {
        self.state.phase == Phase::Running
            && self
                .health
                .is_some_and(|health| health.status == Status::Unhealthy)
    }

    pub fn problem(&self, wall: Time) -> Option<Problem> {
        let found = match self.state.shown() {
            Phase::Running | Phase::Restarting => self.while_running(wall)?,
            Phase::Created | Phase::Exited => self.while_stopped()?,
            Phase::Dead => DEAD.because("it could not be removed"),
            Phase::Paused | Phase::Removing => return None,
        };
        let has_log = [CRASH_LOOP.0, FAILED.0, RESTARTING.0].contains(&found.code.as_str());
        let verb = if has_log { "logs --tail 50" } else { "inspect" };
        Some(Problem {
            id: format!("container/{}", self.id),
            kind: ProblemKind::Container,
            name: self.name.into(),
            object_id: self.id.into(),
            stack: self.stack.into(),
            detail: self.state.error.clone(),
            since: timestamp(self.state.finished_at.0).filter(|_| !self.is_unhealthy()),
            hint: format!("shoal {verb} {:.12}", self.id),
            ..found
        })
    }

    /// For a container with the label `shoal.backup`. The list drops the problem if the target exists.
    pub fn backup_target(&self, target: &str) -> Vec<Problem> {
        crate::backups::if_unknown(target, self.object())
    }

    /// For a task's container whose lease for automatic failover has expired.
    pub fn frozen(&self) -> Problem {
        let found = Problem {
            hint: "restore this node's connection to the managers or to the standby's node".into(),
            ..LEASE_EXPIRED.because("its lease has expired, so it is frozen while its standby may take over")
        };
        of_object(&self.object(), "lease", found)
    }

    /// For a task's container. The pause of a commit ends by itself, and other freezes leave the phase unchanged.
    pub fn paused(&self) -> Option<Problem> {
        (self.state.phase == Phase::Paused && !self.state.paused_to_read).then(|| {
            let found = Problem {
                hint: format!("shoal unpause {:.12}", self.id),
                ..REPLICA_PAUSED.because("this replica was paused, so its requests get no response")
            };
            of_object(&self.object(), "paused", found)
        })
    }

    /// For any container, also a task's.
    pub fn at_process_limit(&self, limit: u64) -> Problem {
        let found = Problem {
            hint: format!("shoal top {:.12}", self.id),
            ..PROCESS_LIMIT.because(format!(
                "it has reached its limit of {limit} processes and threads, so new ones fail"
            ))
        };
        of_object(&self.object(), PROCESS_LIMIT.0, found)
    }

    /// For Compose's copy of a service, which runs on the data of that service's task.
    pub fn second_server(&self, reason: String) -> Problem {
        let found = Problem {
            hint: format!("shoal stop {:.12}", self.id),
            ..SECOND_SERVER.because(reason)
        };
        of_object(&self.object(), SECOND_SERVER.0, found)
    }

    fn object(&self) -> Problem {
        Problem {
            id: format!("container/{}", self.id),
            kind: ProblemKind::Container,
            name: self.name.into(),
            object_id: self.id.into(),
            stack: self.stack.into(),
            ..Problem::default()
        }
    }

    fn while_running(&self, wall: Time) -> Option<Problem> {
        let state = self.state;
        let waits = state.phase == Phase::Restarting;
        if waits && state.start_failed {
            return Some(START_FAILED.because(start_failure(&state.error)));
        }
        let recent = state.crashes.filter(|last| {
            let limit =
                recovery_time(Duration::from_millis(last.ran_ms)) + Duration::from_millis(state.backoff_ms);
            wall.since(Time(last.at.0)) < limit
        });
        match recent.map(|last| (last.cause, last.count)) {
            Some((CrashCause::OutOfMemory, _)) => Some(out_of_memory(self.memory_limit)),
            Some((CrashCause::Unhealthy, count @ 2..)) => {
                Some(UNHEALTHY.because(format!("{HEALTH_FAILS}; restarted {count} times")))
            }
            Some((CrashCause::Exit, count @ 2..)) => Some(CRASH_LOOP.because(format!(
                "{}; restarted {count} times",
                exited(state.last_exit_code)
            ))),
            _ => self.is_unhealthy().then(|| UNHEALTHY.because(HEALTH_FAILS)),
        }
    }

    fn while_stopped(&self) -> Option<Problem> {
        let (state, should_run) = (self.state, self.policy != Policy::No);
        let code = state.exit_code;
        // Its client got the result, which does not show an OOM kill.
        let is_one_off = state.foreground && !should_run && !self.is_compose_service && !state.oom_killed;
        if state.manually_stopped || code == 0 || is_one_off {
            None
        } else if state.start_failed {
            Some(
                START_FAILED
                    .error_if(should_run)
                    .because(start_failure(&state.error)),
            )
        } else if state.oom_killed {
            Some(out_of_memory(self.memory_limit))
        } else if state.gave_up {
            Some(FAILED.because(gave_up(&exited(code))))
        } else {
            let is_expected = match KILLED.contains(&code) {
                true => !state.exit_unrequested,
                false => self.interactive || code == INTERRUPTED,
            };
            (!is_expected).then(|| FAILED.error_if(should_run).because(exited(code)))
        }
    }
}

pub(crate) fn exited(code: i32) -> String {
    format!("exited with code {code}")
}

pub(crate) fn gave_up(cause: &str) -> String {
    format!("{cause}, and the restart policy allows no further attempt")
}

pub(crate) fn out_of_memory(limit: i64) -> Problem {
    OUT_OF_MEMORY.because(match limit {
        1.. => format!("killed at its memory limit of {}", binary_size(limit as f64)),
        _ => "killed because the node ran out of memory".into(),
    })
}
