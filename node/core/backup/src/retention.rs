//! Chooses snapshots: those to delete, and the one to restore.
//!
//! The rules count periods that have a snapshot and never look at an age, so neither a long outage nor a wrong clock expires
//! all backups.

use crate::history::keep_of;
use crate::serials;
use jiff::civil::DateTime;
use jiff::tz::{TimeZone, TimeZoneDatabase};
use shoal_api_types::backup::{HeldPolicy, PauseReason, REPAIRED_TAG, Source, StoredSnapshot};
use shoal_api_types::labels::Retention;
use shoal_node_core_schedule::cron::Schedule;
use shoal_raft_objects::BackupTarget;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The ids to forget, of all snapshots in the source's repository. Empty unless its last good backup is among them.
pub fn expired(source: &Source, keep: Retention, all: &[StoredSnapshot]) -> Vec<String> {
    let Some(last) = last_good(source, all).filter(|_| !keep.keeps_all()) else {
        return Vec::new();
    };
    // A later snapshot means that one of the two clocks was wrong. It is kept, and does not count.
    let mut own: Vec<_> = all
        .iter()
        .filter(|snapshot| snapshot.host == source.name && snapshot.time <= last.time)
        .collect();
    own.sort_by_key(|snapshot| Reverse((snapshot.time, snapshot.id == last.id)));
    let good: Vec<_> = own.iter().copied().filter(|snapshot| snapshot.complete).collect();

    let mut kept = BTreeSet::from([&last.id]);
    // Snapshots without their dump must not take the place of those that have one.
    let mut whole = good.clone();
    whole.retain(|snapshot| !snapshot.lacks_dump());
    for series in [&good, &whole] {
        kept.extend(by_rules(keep, &source.subject.timezone, series));
        for held in &source.held {
            let (policy, counted) = (&held.policy, as_scheduled(held, series));
            kept.extend(by_rules(keep_of(policy), &policy.timezone, &counted));
        }
    }
    for before in &source.shrunk {
        let older = good
            .iter()
            .skip_while(|snapshot| snapshot.id != before.snapshot && snapshot.time > before.time);
        kept.extend(older.map(|snapshot| &snapshot.id));
    }
    // A volume or folder that has left the source keeps its last backup, and so does a dump.
    let mut contents = BTreeSet::new();
    for snapshot in &good {
        let known = contents.len();
        let files = snapshot.volumes.iter().cloned().chain(snapshot.folders());
        contents.extend(files.map(Some).chain(snapshot.dump.then_some(None)));
        kept.extend((contents.len() > known).then_some(&snapshot.id));
    }
    // The remains of a damaged snapshot may have the only copy of a file.
    own.iter()
        .filter(|snapshot| !kept.contains(&snapshot.id) && !is_salvaged(snapshot))
        .map(|snapshot| snapshot.id.clone())
        .collect()
}

fn is_salvaged(snapshot: &StoredSnapshot) -> bool {
    snapshot.tags.iter().any(|tag| tag == REPAIRED_TAG)
}

/// The ids that `keep` selects from `good`, which has the newest first.
fn by_rules<'a>(keep: Retention, timezone: &str, good: &[&'a StoredSnapshot]) -> Vec<&'a String> {
    if keep.keeps_all() {
        return good.iter().map(|snapshot| &snapshot.id).collect();
    }
    let zone = TimeZoneDatabase::bundled().get(timezone).unwrap_or(TimeZone::UTC);
    let mut kept = Vec::new();
    for (rule, count) in keep.rules() {
        let mut periods = BTreeSet::new();
        let newest = good.iter().filter(|snapshot| {
            let time = jiff::Timestamp::from_second(snapshot.time.seconds).unwrap_or_default();
            period(rule, zone.to_datetime(time)).is_none_or(|period| periods.insert(period))
        });
        kept.extend(newest.take(count as usize).map(|snapshot| &snapshot.id));
    }
    kept
}

/// The snapshots that would exist had the policy stayed: those of its time, and then the first after each scheduled time.
fn as_scheduled<'a>(held: &HeldPolicy, good: &[&'a StoredSnapshot]) -> Vec<&'a StoredSnapshot> {
    let schedule = Schedule::of_backup(&held.policy.schedule, &held.policy.timezone).ok();
    let next_after = |time: i64| schedule.as_ref()?.next_after(time);
    let (mut due, mut counted) = (next_after(held.replaced_at.seconds), Vec::new());
    for &snapshot in good.iter().rev() {
        if snapshot.time <= held.replaced_at {
            counted.push(snapshot);
        } else if due.is_some_and(|due| snapshot.time.seconds >= due) {
            due = next_after(snapshot.time.seconds);
            counted.push(snapshot);
        }
    }
    counted.reverse();
    counted
}

/// `None` for the rule that counts every snapshot.
fn period(rule: &str, time: DateTime) -> Option<(i16, i16, i8)> {
    let week = time.date().iso_week_date();
    Some(match rule {
        "hourly" => (time.year(), time.day_of_year(), time.hour()),
        "daily" => (time.year(), time.day_of_year(), 0),
        "weekly" => (week.year(), 0, week.week()),
        "monthly" => (time.year(), 0, time.month()),
        "yearly" => (time.year(), 0, 0),
        _ => return None,
    })
}

/// The snapshots that count as the source's backups.
pub fn good<'a>(source: &Source, all: &'a [StoredSnapshot]) -> impl Iterator<Item = &'a StoredSnapshot> {
    all.iter()
        .filter(|snapshot| snapshot.complete && snapshot.host == source.name)
}

fn last_good<'a>(source: &Source, all: &'a [StoredSnapshot]) -> Option<&'a StoredSnapshot> {
    let last = source.last.as_ref()?;
    good(source, all).find(|snapshot| snapshot.id == last.snapshot)
}

/// The snapshot whose id begins with `id`, or else the latest.
pub fn choose<'a>(
    source: &Source,
    target: &BackupTarget,
    all: &'a [StoredSnapshot],
    id: &str,
) -> Result<&'a StoredSnapshot, String> {
    let name = &source.name;
    if matches!(id, "" | "latest") {
        let newest = good(source, all).max_by_key(|snapshot| snapshot.time);
        // Unless another cluster may have written since, the recorded one is the latest, whatever the clocks said.
        let is_current = !source.awaits_restore && matches!(target.paused, None | Some(PauseReason::User));
        let recorded = serials::unknown(source, all)
            .or(last_good(source, all))
            .filter(|_| is_current);
        return recorded.or(newest).ok_or_else(|| format!("{name} has no backup"));
    }
    let mut found = good(source, all).filter(|snapshot| snapshot.id.starts_with(id));
    match (found.next(), found.next()) {
        (Some(snapshot), None) => Ok(snapshot),
        (None, _) => Err(format!(
            "{name} has no snapshot {id:.64}: see `shoal backup ls {name}`"
        )),
        _ => Err(format!(
            "several snapshots of {name} begin with {id}: give more of the id"
        )),
    }
}
