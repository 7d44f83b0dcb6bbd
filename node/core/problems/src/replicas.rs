//! The problem of one replica, from its current task and those before it.

use crate::codes::*;
use crate::containers::{HEALTH_FAILS, exited, gave_up, out_of_memory, recovery_time, start_failure};
use shoal_api_types::problems::Problem;
use shoal_node_core_cluster::orchestrator::Slot;
use shoal_node_core_cluster::{data, is_over, is_wanted, node_loss, waits_for};
use shoal_node_core_host::lifecycle::Crashes;
use shoal_node_core_host::task::{routed_port, start};
use shoal_raft_objects::{Now, Task, TaskState};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::time::Duration;

const START_TIME_MAX: Duration = Duration::from_secs(180);

pub(crate) struct Context<'a> {
    pub state: &'a State,
    pub now: Now,
    /// Ids of tasks, as their nodes report them.
    pub out_of_memory: BTreeSet<&'a str>,
    pub unhealthy: BTreeSet<&'a str>,
}

impl Context<'_> {
    pub fn replica(&self, slot: &Slot) -> Option<Problem> {
        let task = slot.wanted().last().or(slot.newest())?;
        if !is_wanted(task) {
            return has_failed(task).then(|| {
                let cause = self.failure(task, FAILED);
                Problem {
                    reason: gave_up(&cause.reason),
                    ..cause
                }
            });
        }
        let found = match task.status.state {
            TaskState::Complete if task.job_iteration.is_some() => return None,
            TaskState::Running if !node_loss::is_serving(self.state, task) => {
                return Some(LOST.because("its node is down"));
            }
            TaskState::Running if self.unhealthy.contains(task.id.as_str()) => {
                return Some(UNHEALTHY.because(HEALTH_FAILS));
            }
            TaskState::New | TaskState::Pending if !task.status.err.is_empty() => self
                .missing_data(task)
                .unwrap_or_else(|| pending(&task.status.err)),
            TaskState::Starting if task.status.err.starts_with(routed_port::UNREACHABLE) => {
                PORT_UNREACHABLE.because(&task.status.err)
            }
            _ => return self.restarts(slot, task).or_else(|| self.slow_start(task)),
        };
        Some(Problem {
            since: timestamp(task.meta.created_at.0),
            ..found
        })
    }

    fn missing_data(&self, task: &Task) -> Option<Problem> {
        let missing = data::missing(self.state, task, None)?;
        Some(Problem {
            detail: missing.message,
            hint: missing.command.unwrap_or_default(),
            ..DATA_MISSING.because(match missing.is_reverted {
                true => format!("its data on {} is older than the newest backup", missing.node),
                false => format!(
                    "its data is missing on {}: check first that the disk is mounted",
                    missing.node
                ),
            })
        })
    }

    fn restarts(&self, slot: &Slot, task: &Task) -> Option<Problem> {
        // Failures of another version say nothing about this one.
        let same = slot
            .tasks
            .iter()
            .rev()
            .filter(|other| other.spec == task.spec && other.image == task.image);
        let mut ended = same.filter(|other| is_over(other));
        let (last, before) = (ended.next(), ended.next());
        let runs = task.status.state == TaskState::Running;
        // The history may be too short to show two failures. The count of restarts gives their mean interval.
        let mean = task.restarts_since.filter(|_| task.restarts >= 2).map(|first| {
            task.meta.entered.since(first) / u32::try_from(task.restarts - 1).unwrap_or(u32::MAX)
        });
        let interval = match last.zip(before) {
            Some((last, before)) => has_crashed(before).then(|| last.meta.entered.since(before.meta.entered)),
            None => mean,
        };
        let interval = interval.filter(|interval| *interval < Crashes::WINDOW);
        if runs && self.age(task) >= recovery_time(interval.unwrap_or_default()) {
            return None;
        }
        let Some(last) = last else {
            return interval.map(|_| CRASH_LOOP.because(format!("restarted {} times", task.restarts)));
        };
        let found = self.failure(
            last,
            if interval.is_some() {
                CRASH_LOOP
            } else {
                RESTARTING
            },
        );
        (has_crashed(last) && (!runs || interval.is_some() || found.code == OUT_OF_MEMORY.0)).then_some(found)
    }

    fn slow_start(&self, task: &Task) -> Option<Problem> {
        let is_due = task.status.state < TaskState::Running
            && task
                .start_after
                .is_none_or(|at| self.now.clock.since(at) > START_TIME_MAX);
        (is_due && self.age(task) > START_TIME_MAX).then(|| Problem {
            detail: task.status.err.clone(),
            since: timestamp(task.meta.created_at.0),
            ..SLOW_START.because(match task.status.err.is_empty() {
                true => waits_for(self.state, task),
                false => format!("still {}", task.status.state.name()),
            })
        })
    }

    /// Describes a task that has ended. `code` applies unless the cause has one of its own.
    fn failure(&self, task: &Task, code: Code) -> Problem {
        let error = &task.status.err;
        let exit_code = task
            .status
            .container
            .as_ref()
            .map_or(0, |container| container.exit_code);
        let found = if self.out_of_memory.contains(task.id.as_str()) {
            let limits = task
                .spec
                .resources
                .as_ref()
                .and_then(|resources| resources.limits.as_ref());
            out_of_memory(limits.map_or(0, |limits| limits.memory_bytes))
        } else if task.spec.plugin_spec.is_some() {
            PLUGIN_FAILED.because("it could not be installed or started")
        } else if error.contains(start::UNHEALTHY) {
            code.because(HEALTH_FAILS)
        } else if error.is_empty() || error.starts_with("task: non-zero exit") {
            code.because(exited(exit_code))
        } else if task.status.node_fault {
            code.because("its node had a fault")
        } else {
            START_FAILED.because(start_failure(error))
        };
        let adds_nothing = *error == format!("task: non-zero exit ({exit_code})");
        Problem {
            detail: if adds_nothing {
                String::new()
            } else {
                error.clone()
            },
            since: timestamp(task.status.timestamp.0),
            ..found
        }
    }

    /// The time in its present state.
    fn age(&self, task: &Task) -> Duration {
        self.now.clock.since(task.meta.entered)
    }
}

/// The scheduler's summary counts nodes. Other causes name volumes, paths and other services.
fn pending(error: &str) -> Problem {
    let is_summary = |part: &str| {
        [" node", " nodes", " for new tasks", " limit exceed"]
            .iter()
            .any(|end| part.ends_with(end))
    };
    let parts = error
        .strip_prefix("no suitable node (")
        .and_then(|rest| rest.strip_suffix(')'));
    if parts.is_some_and(|parts| parts.split("; ").all(is_summary)) {
        return PENDING.because(error);
    }
    let reason = match error.starts_with("no suitable node") {
        true => "no suitable node",
        false => "it cannot be assigned to a node yet",
    };
    Problem {
        detail: error.into(),
        ..PENDING.because(reason)
    }
}

fn has_failed(task: &Task) -> bool {
    matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
}

/// Includes a restarted task that exits at once with status 0, as a server does that forks into the background.
fn has_crashed(task: &Task) -> bool {
    let is_brief = task
        .start_after
        .is_some_and(|start| task.meta.entered.since(start) < Crashes::RUN_MIN);
    // A long restart delay is a way to run something periodically.
    let is_prompt = task.status.timestamp.since(task.meta.created_at) < Duration::from_secs(30);
    has_failed(task) || (task.status.state == TaskState::Complete && is_brief && is_prompt)
}
