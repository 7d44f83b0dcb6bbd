//! The runs of a job: starting one, and recording how it ended.

use super::{Slot, restart, slot};
use crate::task::{ended_by_itself, is_over, was_stopped};
use shoal_api_types::Timestamp;
use shoal_api_types::swarm::{JobRun, ModeKind, RunState};
use shoal_node_core_schedule::cron::{self, Overlap, Schedule};
use shoal_raft_objects::orchestration::Run;
use shoal_raft_objects::{Now, Service, TaskState, Time};
use shoal_raft_store::State;

const RUNS_MAX: usize = 20;
/// In characters. Every write of the service carries all of its runs.
const ERROR_MAX: usize = 200;
pub(super) const NO_TASKS: &str = "the job has 0 replicas, so a run has no task";

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    #[error("it is not a job: its mode should be replicated-job or global-job")]
    NotAJob,
    #[error("run {0} has not ended; wait for it, or use --replace")]
    Running(u64),
    #[error("{NO_TASKS}: scale it to 1")]
    NoTasks,
    #[error("it is stopped: use `shoal service start` first")]
    Stopped,
}

/// The job with a new run that a user has requested.
pub fn request(state: &State, job: &Service, replace: bool, now: Now) -> Result<Service, Refusal> {
    if !job.spec.mode.is_job() {
        return Err(Refusal::NotAJob);
    }
    if job.stopped {
        return Err(Refusal::Stopped);
    }
    if has_no_tasks(job) {
        return Err(Refusal::NoTasks);
    }
    let schedule = Schedule::of(&job.spec).ok().flatten();
    let replaces = replace || schedule.is_some_and(|schedule| schedule.overlap == Overlap::Replace);
    let mut job = job.clone();
    record(state, &mut job, now);
    if is_running(&job) && !replaces {
        return Err(Refusal::Running(job.job_iteration));
    }
    start(&mut job, None, now);
    Ok(job)
}

/// The job's latest run, recorded or not; `None` if it waits for its first scheduled time.
pub fn current(state: &State, job: &Service) -> Option<Run> {
    let iteration = job.job_iteration;
    let recorded = job.runs.last().filter(|run| run.iteration == iteration);
    if let Some(ended) = recorded.filter(|run| run.state != RunState::Running) {
        // A node that was lost may return with its task completed.
        let revised = (ended.state == RunState::Failed)
            .then(|| with_outcome(ended.clone(), job, &slots(state, job, iteration)));
        return Some(
            revised
                .filter(|run| run.state == RunState::Completed)
                .unwrap_or_else(|| ended.clone()),
        );
    }
    let slots = slots(state, job, iteration);
    if iteration == 0 && slots.is_empty() && recorded.is_none() && cron::is_scheduled(&job.spec) {
        return None;
    }
    let run = recorded.cloned().unwrap_or_else(|| Run {
        iteration,
        started_at: job.last_execution.unwrap_or_default(),
        started_clock: job.meta.changed,
        ..Run::default()
    });
    Some(with_outcome(run, job, &slots))
}

/// The recent runs as the API shows them, oldest first.
pub fn list(state: &State, job: &Service) -> Vec<JobRun> {
    if !job.spec.mode.is_job() {
        return Vec::new();
    }
    let earlier = job.runs.iter().filter(|run| run.iteration != job.job_iteration);
    let describe = |run: Run| {
        let tasks = slots(state, job, run.iteration)
            .into_iter()
            .flat_map(|slot| slot.tasks);
        JobRun {
            iteration: run.iteration,
            state: run.state,
            scheduled_for: run.scheduled_for.map(timestamp),
            started_at: timestamp(run.started_at),
            ended_at: run.ended_at.map(timestamp),
            exit_code: run.exit_code,
            error: run.error,
            task_ids: tasks
                .filter(|task| task.status.container.is_some())
                .map(|task| task.id.to_string())
                .collect(),
        }
    };
    earlier
        .cloned()
        .chain(current(state, job))
        .map(describe)
        .collect()
}

pub(crate) fn timestamp(time: Time) -> Timestamp {
    Timestamp::from_unix_nanos(time.0.into())
}

pub(super) fn slots(state: &State, job: &Service, iteration: u64) -> Vec<Slot> {
    let tasks = state
        .tasks_of_service(&job.id)
        .filter(|task| task.job_iteration == Some(iteration))
        // It runs again when the job is started.
        .filter(|task| !(was_stopped(task) && task.desired == TaskState::Remove));
    slot::group(tasks.cloned().collect())
}

pub(super) fn has_no_tasks(job: &Service) -> bool {
    matches!(job.spec.mode.kind(), ModeKind::ReplicatedJob { total: 0, .. })
}

/// Whether the last recorded run has not ended.
pub(super) fn is_running(job: &Service) -> bool {
    job.runs.last().is_some_and(|run| run.state == RunState::Running)
}

/// Updates the records from the tasks. A forced update starts a run without a record.
pub(super) fn record(state: &State, job: &mut Service, now: Now) {
    if let Some(run) = current(state, job) {
        job.runs.pop_if(|last| last.iteration == run.iteration);
        push(job, run, now);
    }
}

pub(super) fn start(job: &mut Service, scheduled_for: Option<Time>, now: Now) {
    job.job_iteration += 1;
    job.last_execution = Some(now.wall);
    let run = Run {
        iteration: job.job_iteration,
        scheduled_for,
        started_at: now.wall,
        started_clock: now.clock,
        ..Run::default()
    };
    push(job, run, now);
}

/// Ends the last run, unless it has ended.
pub(super) fn abort(job: &mut Service, state: RunState, now: Now) {
    if let Some(run) = job.runs.last_mut().filter(|run| run.state == RunState::Running) {
        (run.state, run.ended_at) = (state, Some(now.wall));
    }
}

fn push(job: &mut Service, run: Run, now: Now) {
    abort(job, RunState::Replaced, now);
    job.runs.push(run);
    job.runs.drain(..job.runs.len().saturating_sub(RUNS_MAX));
}

/// A run has ended when every slot has completed or gets no further attempt.
fn with_outcome(mut run: Run, job: &Service, slots: &[Slot]) -> Run {
    let total = match job.spec.mode.kind() {
        ModeKind::ReplicatedJob { total, .. } => total,
        _ => 1,
    };
    let mut wanted = slots.iter().flat_map(Slot::wanted);
    if (slots.len() as u64) < total || wanted.any(|task| !is_over(task) || restart::allowed(task)) {
        return run;
    }
    let last_tasks = || {
        slots
            .iter()
            .filter_map(|slot| slot.wanted().last().or(slot.newest()))
    };
    run.ended_at = last_tasks()
        .map(|task| task.meta.updated_at)
        .chain([run.started_at])
        .max();
    match last_tasks().find(|task| task.status.state != TaskState::Complete) {
        // A forced update starts a run whatever the count is. A job without a schedule is scaled to 0 to skip it.
        None if slots.is_empty() && cron::is_scheduled(&job.spec) => {
            (run.state, run.error) = (RunState::Failed, NO_TASKS.into());
        }
        None => (run.state, run.exit_code, run.error) = (RunState::Completed, Some(0), String::new()),
        Some(task) => {
            run.state = RunState::Failed;
            let exit_code = task
                .status
                .container
                .as_ref()
                .map(|container| container.exit_code);
            run.exit_code = exit_code.filter(|code| *code > 0);
            run.error = match ended_by_itself(task) && task.stop_reason.is_none() {
                true => task.status.err.chars().take(ERROR_MAX).collect(),
                false => "the task's node became unavailable".into(),
            };
        }
    }
    run
}
