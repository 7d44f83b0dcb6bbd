//! When a source is due. Only stored results count, so a new leader repeats an interrupted backup and runs a missed one once.

use crate::history::has_only_former_data;
use crate::records::never_saved;
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{GoodBackup, Source, SourceKind, SourceStatus};
use shoal_node_core_schedule::cron::{self, Schedule};
use shoal_raft_objects::{BackupSource, BackupTarget};
use shoal_raft_store::State;
use std::sync::Arc;

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const WEEK: i64 = 7 * DAY;

/// Lets a new database initialize before its first backup.
const FIRST_DELAY: i64 = 30;
const RETRY_MIN: i64 = 30;
const RETRY_MAX: i64 = HOUR;
/// A stored time that is further ahead comes from a wrong clock, and delays nothing.
const SKEW_MAX: i64 = 15 * MINUTE;
/// Frequent backups refresh the cluster's state no more often than this.
const REFRESH_INTERVAL: i64 = 10 * MINUTE;
/// Weekly checks read all data in this many parts.
const CHECK_PARTS: i64 = 10;

pub fn statuses(
    targets: &[Arc<BackupTarget>],
    sources: &[Arc<BackupSource>],
    now: Timestamp,
) -> Vec<SourceStatus> {
    let with_target = |record: &Arc<BackupSource>| {
        let target = targets
            .iter()
            .find(|target| target.name == record.source.target)?;
        Some(status(&record.source, target, now))
    };
    sources.iter().filter_map(with_target).collect()
}

pub fn status(source: &Source, target: &BackupTarget, now: Timestamp) -> SourceStatus {
    SourceStatus {
        source: source.clone(),
        paused: target.paused,
        next: next(source, now).filter(|_| target.paused.is_none()),
        overdue: deadline(source, now).is_some_and(|deadline| now.seconds > deadline),
    }
}

/// The time of the next attempt.
pub fn next(source: &Source, now: Timestamp) -> Option<Timestamp> {
    let schedule = schedule(source)?;
    let seconds = match &source.failure {
        Some(failure) => {
            let delay = RETRY_MIN << failure.count.saturating_sub(1).min(16);
            after(&schedule, failure.time, delay.min(RETRY_MAX), now)
        }
        None => due(source, &schedule, now),
    };
    Some(Timestamp::from_unix(seconds?, 0))
}

/// Whether the next attempt is only for the dump that the last backup lacks. More snapshots of the files would freeze the service
/// at each attempt, and take the place of older ones.
pub fn retries_dump(source: &Source, now: Timestamp) -> bool {
    let is_early = |schedule| due(source, &schedule, now).is_some_and(|due| now.seconds < due);
    source.failure.is_some() && source.lacks_dump() && schedule(source).is_some_and(is_early)
}

fn schedule(source: &Source) -> Option<Schedule<'_>> {
    let subject = (source.active && !source.awaits_approval()).then_some(&source.subject)?;
    Schedule::of_backup(&subject.schedule, &subject.timezone).ok()
}

fn due(source: &Source, schedule: &Schedule<'_>, now: Timestamp) -> Option<i64> {
    let Some(last) = &source.last else {
        return after(schedule, source.since, FIRST_DELAY, now);
    };
    let scheduled = after(schedule, last.time, i64::MAX, now)?;
    let delay = match source.subject.kind {
        _ if source.since <= last.time => return Some(scheduled),
        SourceKind::Cluster => 1,
        _ if never_saved(source).next().is_some() || has_only_former_data(source) => FIRST_DELAY,
        _ => return Some(scheduled),
    };
    Some(scheduled.min(source.since.seconds.saturating_add(delay)))
}

/// The first scheduled time after `time`, but at most `delay_max` later. `None` if the schedule is off.
fn after(schedule: &Schedule<'_>, time: Timestamp, delay_max: i64, now: Timestamp) -> Option<i64> {
    if time.seconds > now.seconds + SKEW_MAX {
        return schedule.next_after(now.seconds).map(|_| now.seconds);
    }
    let from = time.seconds.max(0);
    Some(schedule.next_after(from)?.min(from.saturating_add(delay_max)))
}

fn deadline(source: &Source, now: Timestamp) -> Option<i64> {
    let schedule = schedule(source)?;
    let due = due(source, &schedule, now)?.max(source.since.seconds.min(now.seconds));
    let following = schedule.next_after(due)?;
    let period = schedule.next_after(following)? - following;
    let usual = source.last.as_ref().map_or(0, |last| last.duration_ms / 1000);
    Some(due + period.clamp(5 * MINUTE, 2 * HOUR) + 2 * usual as i64)
}

/// Makes the cluster's state due after another backup. `urgent` if a recovery would otherwise not find that backup.
pub(crate) fn request_refresh(cluster: &mut Source, urgent: bool, now: Timestamp) {
    let Some(last) = cluster.last.as_ref().filter(|_| !urgent) else {
        cluster.since = now;
        return;
    };
    if cluster.since <= last.time {
        cluster.since = now.max(Timestamp::from_unix(last.time.seconds + REFRESH_INTERVAL, 0));
    }
}

fn is_refresh_due(cluster: &Source, last: &GoodBackup, now: Timestamp) -> bool {
    last.time < cluster.since && cluster.since <= now
}

/// Makes each saved state due that is from before the last promotion: a recovery from it would return to the old owner's data.
pub fn refresh_after_promotion(all: &mut [BackupSource], promoted: Timestamp, now: Timestamp) {
    for BackupSource { source, .. } in all {
        let is_outdated =
            |last: &GoodBackup| last.time < promoted && promoted <= now && !is_refresh_due(source, last, now);
        if source.subject.kind == SourceKind::Cluster && source.last.as_ref().is_some_and(is_outdated) {
            request_refresh(source, true, now);
        }
    }
}

/// The time of the last deploy, or of the last change of a service, secret or config.
pub fn last_change(state: &State) -> Option<Timestamp> {
    let services = state
        .services()
        .iter()
        .map(|service| match cron::is_scheduled(&service.spec) {
            // Each run updates it.
            true => service.meta.created_at,
            false => service.meta.updated_at,
        });
    let all = services
        .chain(state.revisions().iter().map(|revision| revision.meta.created_at))
        .chain(state.secrets().iter().map(|secret| secret.meta.updated_at))
        .chain(state.configs().iter().map(|config| config.meta.updated_at));
    all.max().map(|time| Timestamp::from_unix_nanos(time.0.into()))
}

/// Makes each saved state due that is from before the last change. It is due at once if its target has later data, because a
/// recovery would run old specs and secrets on that.
pub fn refresh_after_change(all: &mut [BackupSource], changed: Timestamp, now: Timestamp) {
    let data_ends = Vec::from_iter(all.iter().filter_map(|BackupSource { source, .. }| {
        let last = source.last.as_ref()?;
        let end = last.time.seconds.saturating_add((last.duration_ms / 1000) as i64);
        (source.subject.kind == SourceKind::Service).then(|| (source.target.clone(), end))
    }));
    for BackupSource { source, .. } in all {
        let Some(last) = &source.last else { continue };
        let is_outdated = last.time < changed && changed <= now;
        if source.subject.kind == SourceKind::Cluster && is_outdated && !is_refresh_due(source, last, now) {
            let has_later_data = data_ends.iter().any(|(target, end)| {
                *target == source.target && last.time.seconds < *end && *end <= now.seconds
            });
            request_refresh(source, has_later_data, now);
        }
    }
}

pub fn is_prune_due(source: &Source, now: Timestamp) -> bool {
    has_passed(source.pruned_at, DAY, now)
}

pub fn is_check_due(source: &Source, now: Timestamp) -> bool {
    match &source.check_failure {
        Some(failure) => has_passed(Some(failure.time), DAY, now),
        None => has_passed(source.checked_at, WEEK, now),
    }
}

/// True for the first backup of each day in UTC. `before` is the source without that backup.
pub fn is_structure_check_due(before: &Source, now: Timestamp) -> bool {
    let day = |time: Timestamp| time.seconds.div_euclid(DAY);
    before
        .last
        .as_ref()
        .is_some_and(|last| day(last.time) != day(now))
}

/// For restic's `--read-data-subset`.
pub fn check_subset(now: Timestamp) -> String {
    format!(
        "{}/{CHECK_PARTS}",
        (now.seconds / WEEK).rem_euclid(CHECK_PARTS) + 1
    )
}

/// Maintenance follows a backup, so the slack keeps a daily one from missing the interval by seconds.
fn has_passed(since: Option<Timestamp>, interval: i64, now: Timestamp) -> bool {
    since.is_none_or(|since| !(-SKEW_MAX..interval - 2 * HOUR).contains(&(now.seconds - since.seconds)))
}
