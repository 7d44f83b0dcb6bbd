//! Finds a server that has returned to an earlier image with its records, so that only the target knows of its later backups.
//!
//! Each backup gets a number, which is stored before it begins. So neither an interrupted backup nor a wrong clock looks like a revert.

use crate::{outcomes, retention};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{FailureKind, JobError, JobReport, Source, SourceKind, StoredSnapshot};
use shoal_api_types::transfer::BackupCounts;

const TAG: &str = "serial=";
/// A backup that follows another within this time, in the same daemon, skips the comparison.
const TRUSTED_SECONDS: i64 = 600;

pub fn tag(serial: u64) -> String {
    format!("{TAG}{serial}")
}

fn of(snapshot: &StoredSnapshot) -> Option<u64> {
    snapshot
        .tags
        .iter()
        .find_map(|tag| tag.strip_prefix(TAG)?.parse().ok())
}

pub fn next(source: &Source, all: &[StoredSnapshot]) -> u64 {
    let highest = retention::good(source, all)
        .filter_map(of)
        .chain(source.serial)
        .max();
    highest.unwrap_or(0).saturating_add(1)
}

/// Whether the next backup has to list the snapshots first. `started` is the daemon's start.
pub fn is_check_due(source: &Source, started: Timestamp, now: Timestamp) -> bool {
    let is_recent = |time: Timestamp| time > started && now.seconds - time.seconds < TRUSTED_SECONDS;
    source.serial.is_none() || !source.last.as_ref().is_some_and(|last| is_recent(last.time))
}

/// The newest snapshot that the record has not begun.
pub fn unknown<'a>(source: &Source, all: &'a [StoredSnapshot]) -> Option<&'a StoredSnapshot> {
    let newest = retention::good(source, all).max_by_key(|snapshot| of(snapshot))?;
    (of(newest)? > source.serial?).then_some(newest)
}

/// Whether all the data has had backups since the recorded ones, as on a worker whose manager alone was reverted. The backups to
/// every target raise its count, so `all` sources are compared.
pub fn is_data_ahead(source: &Source, all: &[Source], found: &JobReport) -> bool {
    let recorded = source.required_counts();
    !recorded.is_empty()
        && recorded.iter().all(|(name, count)| {
            let mut known = all
                .iter()
                .filter_map(|other| other.last.as_ref()?.counts.get(name));
            found.counts.get(name).is_some_and(|own| {
                count.is_behind(own)
                    && known.all(|other| other.created_at != own.created_at || other.is_behind(own))
            })
        })
}

/// The source's snapshots after the last one that it has recorded.
pub fn later<'a>(source: &Source, all: &'a [StoredSnapshot]) -> Vec<&'a StoredSnapshot> {
    let Some(last) = &source.last else {
        return Vec::new();
    };
    let own = all.iter().find(|snapshot| snapshot.id == last.snapshot);
    let since = own.map_or(last.time, |snapshot| snapshot.time);
    Vec::from_iter(retention::good(source, all).filter(|snapshot| snapshot.time > since))
}

/// Brings a recovered source up to the snapshots that are later than the saved state. Each has raised the count of the copy that
/// it was taken from, so a copy that a failover or a restore has left is behind.
pub fn catch_up(source: &mut Source, all: &[StoredSnapshot]) {
    let Some(last) = &source.last else {
        return;
    };
    let later = later(source, all);
    let Some(latest) = later.iter().max_by_key(|snapshot| snapshot.time) else {
        return;
    };
    let mut backup = outcomes::backup_of(latest);
    backup.counts.clone_from(&last.counts);
    for (name, count) in &mut backup.counts {
        let saved = later
            .iter()
            .filter(|snapshot| snapshot.volumes.contains(name) || snapshot.folders().contains(name));
        count.count = count.count.saturating_add(saved.count() as u64);
    }
    source.last = Some(backup);
}

/// Whether the source has had no backup since the daemon `started`, which would have compared it.
pub fn is_unchecked(source: &Source, started: Timestamp) -> bool {
    source.active
        && source.subject.kind != SourceKind::Cluster
        && !source.awaits_restore
        && source.last.as_ref().is_some_and(|last| last.time <= started)
}

/// The counts of the newest backups by `all` active sources on the node. Reverted data would otherwise catch up through a
/// source whose last backup is older than the image.
pub fn newest_counts(source: &Source, all: &[Source]) -> BackupCounts {
    let mut counts = source.required_counts();
    let others = all
        .iter()
        .filter(|other| other.active && other.subject.node_id == source.subject.node_id);
    for (name, count) in others.flat_map(Source::required_counts) {
        if let Some(own) = counts.get_mut(&name).filter(|own| own.is_behind(&count)) {
            *own = count;
        }
    }
    counts
}

/// Refuses data that is from before its newest recorded backup.
pub fn check_counts(source: &Source, found: &JobReport) -> Result<(), JobError> {
    let mut required = source.required_counts().into_iter();
    match required.find(|(name, newest)| found.counts.get(name).is_some_and(|own| own.is_behind(newest))) {
        Some((name, _)) => Err(reverted(&name)),
        None => Ok(()),
    }
}

pub fn reverted(name: &str) -> JobError {
    let why = format!("volume {name} is older than its newest backup, as if its disk was reverted");
    JobError::new(FailureKind::Discontinued, why)
}

pub fn refusal(unknown: &StoredSnapshot) -> JobError {
    let why = format!(
        "the target has a later backup of it, snapshot {:.8} of {}, as if this server was reverted to an earlier image",
        unknown.id,
        Timestamp::from_unix(unknown.time.seconds, 0)
    );
    JobError::new(FailureKind::Discontinued, why)
}
