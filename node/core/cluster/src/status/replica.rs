//! The phase and the code of one replica.

use super::text::{self, Cause};
use crate::orchestrator::{Slot, is_dirty, update};
use crate::task::{is_over, is_wanted};
use crate::{data, node_loss};
use shoal_api_types::swarm::{ReplicaCode as Code, ReplicaPhase as Phase};
use shoal_node_core_host::lifecycle::Crashes;
use shoal_raft_objects::service::RestartCondition;
use shoal_raft_objects::{Service, StopReason, Task, TaskState, Time};
use shoal_raft_store::State;
use std::sync::Arc;
use std::time::Duration;

const START_TIME_MAX: Duration = Duration::from_secs(180);
const OUTAGE_MAX: Duration = Duration::from_secs(20);
const RECOVERY_MIN: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub struct Replica {
    /// The newest task that is wanted, or else the last one.
    pub task: Arc<Task>,
    pub phase: Phase,
    pub code: Code,
    /// The failed task from which the replica has not recovered yet.
    pub failure: Option<Arc<Task>>,
}

impl Replica {
    /// Judges by one task, as Docker's API lists it.
    pub(super) fn of(task: &Arc<Task>) -> Self {
        let error = &task.status.err;
        let (phase, code) = match task.status.state {
            TaskState::Complete if may_complete(task) => (Phase::Completed, Code::Completed),
            _ if !is_wanted(task) && is_failure(task) => (Phase::Failed, failure_code(task, Code::Failed)),
            // Its node was lost or drained. A replicated job never uses a slot twice.
            _ if !is_wanted(task) && task.job_iteration.is_some() && task.slot != 0 => {
                (Phase::Failed, Code::Stopped)
            }
            _ if !is_wanted(task) => (Phase::Waiting, Code::Stopped),
            TaskState::New | TaskState::Pending if error.is_empty() => (Phase::Waiting, Code::Scheduling),
            TaskState::New | TaskState::Pending => (Phase::Waiting, Code::Pending),
            TaskState::Assigned | TaskState::Accepted | TaskState::Preparing => {
                (Phase::Starting, Code::Preparing)
            }
            TaskState::Ready if task.desired == TaskState::Ready => (Phase::Waiting, Code::Queued),
            TaskState::Starting if text::cause(error) == Cause::PortUnreachable => {
                (Phase::Starting, Code::PortUnreachable)
            }
            TaskState::Ready | TaskState::Starting => (Phase::Starting, Code::Starting),
            TaskState::Running => (Phase::Running, Code::Running),
            _ => (Phase::Waiting, Code::Queued),
        };
        Self {
            task: task.clone(),
            phase,
            code,
            failure: (phase == Phase::Failed && code != Code::Stopped).then(|| task.clone()),
        }
    }

    /// Judges one of [`crate::replicas`] with all that the managers know. `now` is by the swarm's clock.
    pub fn judge(state: &State, service: &Service, slot: &Slot, now: Time) -> Option<Self> {
        let task = slot.wanted().last().or(slot.newest())?;
        let mut replica = Self::of(task);
        let known = replica.code;
        replica.code = match known {
            Code::Completed => known,
            _ if !is_wanted(task) => {
                replica.phase = Phase::Failed;
                known
            }
            _ if node_loss::delay(state, task).is_some() => Code::Held,
            Code::Running if !node_loss::is_serving(state, task) => Code::Lost,
            Code::Pending if data::missing(state, task, None).is_some() => Code::DataMissing,
            Code::Pending | Code::PortUnreachable => known,
            _ => match replica.judge_restarts(slot, now) {
                Some(code) => code,
                None if is_slow(task, now) || is_outage(state, slot, task, now) => Code::SlowStart,
                None if known == Code::Running && update_wait(state, service, slot).is_some() => {
                    Code::UpdateWaiting
                }
                None => known,
            },
        };
        if matches!(replica.code, Code::Held | Code::Lost) && !node_loss::is_serving(state, task) {
            replica.phase = Phase::Waiting;
        }
        Some(replica)
    }

    /// Sets `failure`, and returns the code that the earlier tasks give the replica.
    fn judge_restarts(&mut self, slot: &Slot, now: Time) -> Option<Code> {
        let task = &self.task;
        // Failures of another version say nothing about this one.
        let is_same = |other: &Task| other.spec == task.spec && other.image == task.image;
        let mut ended = slot
            .tasks
            .iter()
            .rev()
            .filter(|other| is_over(other) && is_same(other));
        let (last, before) = (ended.next(), ended.next());
        let runs = task.status.state == TaskState::Running;
        // The history may be too short to show two failures. The count of restarts gives their mean interval.
        let mean = task.restarts_since.filter(|_| task.restarts >= 2).map(|first| {
            task.meta.entered.since(first) / u32::try_from(task.restarts - 1).unwrap_or(u32::MAX)
        });
        let interval = match last.zip(before) {
            Some((last, before)) => {
                is_own_crash(before).then(|| last.meta.entered.since(before.meta.entered))
            }
            None => mean,
        };
        let may_loop = last.is_none_or(|last| is_own_crash(last));
        let interval = interval.filter(|interval| may_loop && *interval < Crashes::WINDOW);
        if runs && now.since(task.meta.entered) >= recovery_time(interval.unwrap_or_default()) {
            return None;
        }
        let Some(last) = last else {
            return interval.map(|_| Code::CrashLoop);
        };
        self.failure = Some(has_crashed(last).then(|| last.clone())?);
        match interval {
            Some(_) => Some(failure_code(last, Code::CrashLoop)),
            None => (!runs).then(|| failure_code(last, Code::Restarting)),
        }
    }
}

/// Whether the replica waits for something that may take long, so that a waiting client should name it.
pub fn is_blocked(code: Code) -> bool {
    matches!(
        code,
        Code::Pending | Code::DataMissing | Code::Held | Code::UpdateWaiting
    )
}

/// How long a process must run to end a crash loop whose last run took `ran`. A slow loop must not recover between failures.
pub fn recovery_time(ran: Duration) -> Duration {
    match ran < Crashes::WINDOW {
        true => (ran * 2).clamp(RECOVERY_MIN, Crashes::WINDOW),
        false => RECOVERY_MIN,
    }
}

/// The outdated task whose replacement an update leaves for later, and why.
pub(crate) fn update_wait<'a>(
    state: &State,
    service: &Service,
    slot: &'a Slot,
) -> Option<(&'a Arc<Task>, String)> {
    let task = slot
        .wanted()
        .find(|task| is_dirty(service, task, state.node(&task.node_id).map(|node| &**node)))?;
    let reason =
        update::postponement(state, service, slot).or_else(|| update::awaited_fetch(state, service, slot))?;
    Some((task, reason))
}

/// Whether the task has ended although it should not have.
pub(super) fn is_failure(task: &Task) -> bool {
    match task.status.state {
        TaskState::Complete => !may_complete(task),
        TaskState::Failed if task.job_iteration.is_some() => true,
        // It is replaced whatever its restart policy, and the failure is its owner's.
        TaskState::Failed | TaskState::Rejected => text::cause(&task.status.err) != Cause::OwnerLost,
        _ => false,
    }
}

fn may_complete(task: &Task) -> bool {
    let policy = task.spec.restart_policy.as_ref();
    task.job_iteration.is_some()
        || policy.is_some_and(|policy| !matches!(policy.condition(), RestartCondition::Any))
}

/// `ran` applies if the program had started.
fn failure_code(task: &Task, ran: Code) -> Code {
    match text::cause(&task.status.err) {
        _ if task.spec.plugin_spec.is_some() => Code::PluginFailed,
        Cause::Exit | Cause::Unhealthy | Cause::NeverHealthy => ran,
        _ if task.status.node_fault => ran,
        _ => Code::StartFailed,
    }
}

/// Includes a restarted task that exits at once with status 0, as a server does that forks into the background.
fn has_crashed(task: &Task) -> bool {
    let is_brief = task
        .start_after
        .is_some_and(|start| task.meta.entered.since(start) < Crashes::RUN_MIN);
    // A long restart delay is a way to run something periodically.
    let is_prompt = task.status.timestamp.since(task.meta.created_at) < Duration::from_secs(30);
    match task.status.state {
        TaskState::Complete => is_brief && is_prompt,
        state => matches!(state, TaskState::Failed | TaskState::Rejected),
    }
}

/// A task that ended by a fault of its node or by a promotion says nothing about the program.
fn is_own_crash(task: &Task) -> bool {
    has_crashed(task) && !task.status.node_fault && task.stop_reason != Some(StopReason::Promoted)
}

/// A service that has run before, and now has no task but those that wait for their health check, serves nobody.
fn is_outage(state: &State, slot: &Slot, task: &Task, now: Time) -> bool {
    let is_serving = |other: &Arc<Task>| node_loss::is_serving(state, other);
    task.status.state == TaskState::Starting
        && task.job_iteration.is_none()
        && now.since(task.meta.entered) > OUTAGE_MAX
        && (slot.tasks.iter()).any(|old| is_over(old) && old.status.container.is_some())
        && !state.tasks_of_service(&task.service_id).any(is_serving)
}

fn is_slow(task: &Task, now: Time) -> bool {
    let is_late = |since: Time| now.since(since) > START_TIME_MAX;
    task.status.state < TaskState::Running
        && task.start_after.is_none_or(is_late)
        && is_late(task.meta.entered)
}
