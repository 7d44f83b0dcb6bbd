//! Schedules: starts a job's runs at their times, and ends those that take too long.
//!
//! One write raises the job's iteration and moves its cursor past the scheduled time, and tasks follow only once that is
//! stored. So no change of leader and no step of a clock runs a time twice.

use super::{Scene, runs};
use crate::step::earliest;
use shoal_api_types::durations;
use shoal_api_types::swarm::{RunState, ScheduleStatus};
use shoal_node_core_schedule::cron::{Overlap, Schedule, is_scheduled};
use shoal_raft_objects::orchestration::ScheduleCursor;
use shoal_raft_objects::{FeatureLevel, Now, Service, Time};
use std::ops::ControlFlow;
use std::time::Duration;

/// Timers run on the swarm's clock, so a step of the wall clock is noticed only by looking.
const SLEEP_MAX: Duration = Duration::from_secs(10);
/// A clock that goes back further was wrong before. The schedule then continues from the new time.
const STEP_BACK_MAX: Duration = Duration::from_secs(3 * 60 * 60);
const NANOS: i64 = 1_000_000_000;

/// Breaks if it has changed the job; otherwise continues with the time at which to look again.
pub(super) fn advance(scene: &mut Scene<'_, '_>, stored: &Service) -> ControlFlow<(), Option<Time>> {
    let is_tracked = is_scheduled(&stored.spec) || stored.schedule.is_some() || !stored.runs.is_empty();
    // Earlier releases stored the label without knowing it.
    if !is_tracked || !scene.draft.state().managers_support(FeatureLevel::V3) {
        return ControlFlow::Continue(None);
    }
    let now = Now {
        clock: scene.now(),
        wall: scene.wall(),
    };
    let mut job = stored.clone();
    runs::record(scene.draft.state(), &mut job, now);
    let mut cursor = job.schedule.take().unwrap_or_default();
    let mut wake_at = None;
    if let Ok(Some(schedule)) = Schedule::of(&stored.spec) {
        let timeout_at = enforce_timeout(&mut job, &schedule, now);
        follow(&mut job, &mut cursor, &schedule, now);
        let due_at = cursor
            .next
            .map(|next| now.clock.after(next.since(now.wall).min(SLEEP_MAX)));
        wake_at = earliest(timeout_at, due_at);
        job.schedule = Some(cursor);
    }
    if job.runs == stored.runs && job.schedule == stored.schedule {
        return ControlFlow::Continue(wake_at);
    }
    scene.draft.update_service(job);
    ControlFlow::Break(())
}

pub(crate) fn status(job: &Service) -> Option<ScheduleStatus> {
    job.schedule.as_ref().map(|cursor| ScheduleStatus {
        expression: cursor.expression.clone(),
        timezone: cursor.timezone.clone(),
        next_run: job.next_run().map(runs::timestamp),
        last_skipped: cursor.last_skipped.map(runs::timestamp),
        skip_reason: cursor.skip_reason.clone(),
    })
}

fn enforce_timeout(job: &mut Service, schedule: &Schedule<'_>, now: Now) -> Option<Time> {
    let deadline = job.runs.last()?.started_clock.after(schedule.timeout?);
    if deadline <= now.clock {
        runs::abort(job, RunState::TimedOut, now);
    }
    runs::is_running(job).then_some(deadline)
}

/// Moves the cursor to the present. Of the times that it passes, at most the last one runs.
fn follow(job: &mut Service, cursor: &mut ScheduleCursor, schedule: &Schedule<'_>, now: Now) {
    if cursor.handled.since(now.wall) > STEP_BACK_MAX {
        seek(cursor, schedule, now.wall);
    } else if cursor.expression != schedule.expression || cursor.timezone != schedule.timezone {
        seek(cursor, schedule, cursor.handled.max(now.wall));
    }
    let Some(first) = cursor.next.filter(|next| *next <= now.wall) else {
        return;
    };
    let due = Time(schedule.latest(first.0 / NANOS, now.wall.0 / NANOS) * NANOS);
    seek(cursor, schedule, due);
    let late = now.wall.since(due);
    cursor.skip_reason = if job.stopped {
        "the service was stopped".into()
    } else if late > schedule.catch_up {
        format!(
            "it was missed by {}",
            durations::format(Duration::from_secs(late.as_secs()))
        )
    } else if job.runs.iter().any(|run| run.scheduled_for == Some(due)) {
        "it had run before the clock was set back".into()
    } else if runs::has_no_tasks(job) {
        runs::NO_TASKS.into()
    } else if runs::is_running(job) && schedule.overlap == Overlap::Skip {
        format!("run {} had not ended", job.job_iteration)
    } else {
        return runs::start(job, Some(due), now);
    };
    cursor.last_skipped = Some(due);
}

fn seek(cursor: &mut ScheduleCursor, schedule: &Schedule<'_>, time: Time) {
    schedule.expression.clone_into(&mut cursor.expression);
    schedule.timezone.clone_into(&mut cursor.timezone);
    cursor.handled = time;
    let next = schedule.next_after(time.0 / NANOS);
    cursor.next = next.and_then(|next| next.checked_mul(NANOS)).map(Time);
}
