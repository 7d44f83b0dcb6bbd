//! Records the outcomes of backups, restores and deletions in the stored sources.

use crate::history;
use crate::records::{contents, is_same};
use crate::timing::request_refresh;
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{
    DUMP_ITEM, FILES_TAG, Failure, FailureKind, GoodBackup, JobError, JobReport, SavedSize, Source,
    SourceKind, StoredSnapshot, UnsavedPath,
};
use shoal_raft_objects::BackupSource;
use std::collections::BTreeMap;

const MESSAGE_CHARS_MAX: usize = 2_000;

pub fn backup_of(snapshot: &StoredSnapshot) -> GoodBackup {
    let count = |tag: &String| tag.strip_prefix(FILES_TAG)?.parse::<u64>().ok();
    let files = snapshot.tags.iter().find_map(count).unwrap_or(0);
    // The sizes of its parts are known only if its one file is the manifest.
    let is_empty = files == 1 && !snapshot.dump && snapshot.folders().is_empty();
    let empty = snapshot.volumes.iter().filter(|_| is_empty);
    GoodBackup {
        snapshot: snapshot.id.clone(),
        time: snapshot.time,
        bytes: snapshot.bytes,
        files,
        sizes: empty.map(|name| (name.clone(), SavedSize::default())).collect(),
        added_bytes: snapshot.added_bytes,
        ..GoodBackup::default()
    }
}

/// A node's report is stored only as far as it is about the subject's data.
pub fn reported(source: &Source, snapshot: &StoredSnapshot, report: &JobReport) -> GoodBackup {
    let subject = &source.subject;
    let names = contents(subject).map(String::as_str).chain([DUMP_ITEM]);
    let unsaved = |path: &String| {
        let message = &report.unsaved.iter().find(|one| one.path == *path)?.message;
        Some(UnsavedPath {
            path: path.clone(),
            message: message
                .chars()
                .filter(|c| !c.is_control())
                .take(MESSAGE_CHARS_MAX)
                .collect(),
        })
    };
    GoodBackup {
        frozen_ms: report.frozen_ms,
        counts: report.counts.clone(),
        sizes: names
            .filter_map(|name| Some((name.to_owned(), *report.sizes.get(name)?)))
            .collect(),
        unsaved: subject.folders.iter().filter_map(unsaved).collect(),
        former_dump: history::dump_size(source).filter(|_| snapshot.lacks_dump()),
        ..backup_of(snapshot)
    }
}

pub fn identities(report: &JobReport) -> BTreeMap<String, String> {
    report
        .identities
        .iter()
        .map(|(name, identity)| (name.clone(), identity.id.clone()))
        .collect()
}

/// Records a restore. `latest` is the source's last snapshot, which a catalog may not have known.
pub fn restored(source: &mut Source, report: &JobReport, latest: Option<&StoredSnapshot>) {
    source.awaits_restore = false;
    source.identities.extend(identities(report));
    if source.serial.take().is_some() {
        history::mark_changed(source);
    }
    source
        .failure
        .take_if(|failure| matches!(failure.kind, FailureKind::Discontinued | FailureKind::Node));
    if let Some(latest) =
        latest.filter(|latest| source.last.as_ref().is_none_or(|last| last.snapshot != latest.id))
    {
        source.last = Some(backup_of(latest));
    }
}

/// Records a good backup of `of`, even if its owner was removed meanwhile.
pub fn succeeded(
    all: &mut Vec<BackupSource>,
    of: &Source,
    backup: &GoodBackup,
    identities: &BTreeMap<String, String>,
    now: Timestamp,
) {
    if !all.iter().any(|record| is_same(&record.source, of)) {
        all.push(of.clone().into());
    }
    for BackupSource { source, .. } in all {
        if is_same(source, of) {
            if source.subject.kind != SourceKind::Cluster {
                history::compare_size(source, backup);
            }
            source.last = Some(backup.clone());
            source.requested = false;
            // A volume that leaves the source may come back empty, so its identity is kept.
            source.identities = of
                .identities
                .clone()
                .into_iter()
                .chain(identities.clone())
                .collect();
            source.subject.skipped.clone_from(&of.subject.skipped);
            source.failure = None;
            source.awaits_restore = false;
            // A new repository needs no maintenance.
            source.pruned_at.get_or_insert(now);
            source.checked_at.get_or_insert(now);
        } else if source.target == of.target && source.subject.kind == SourceKind::Cluster {
            let has_new = identities
                .iter()
                .any(|(name, id)| of.identities.get(name) != Some(id));
            request_refresh(source, of.last.is_none() || has_new, now);
        }
    }
}

/// Follows [`succeeded`] for a backup whose dump has failed. `of` is the source from before that backup.
pub fn lacked_dump(all: &mut [BackupSource], of: &Source, error: &JobError, now: Timestamp) {
    for BackupSource { source, .. } in all.iter_mut().filter(|record| is_same(&record.source, of)) {
        source.failure.clone_from(&of.failure);
        attempted(&mut source.failure, Some(error), now);
    }
}

/// Removes a source whose snapshots were deleted, and makes a catalog without it due.
pub fn deleted(all: &mut Vec<BackupSource>, of: &Source, now: Timestamp) {
    all.retain(|record| !is_same(&record.source, of));
    for BackupSource { source, .. } in all {
        if source.target == of.target && source.subject.kind == SourceKind::Cluster {
            request_refresh(source, true, now);
        }
    }
}

/// Updates `failure` with the outcome of another attempt.
pub fn attempted(failure: &mut Option<Failure>, error: Option<&JobError>, now: Timestamp) {
    let (since, count) = failure.as_ref().map_or((now, 0), |last| (last.since, last.count));
    *failure = error.map(|error| Failure {
        kind: error.kind,
        message: error.message.chars().take(MESSAGE_CHARS_MAX).collect(),
        since,
        time: now,
        count: count.saturating_add(1),
    });
}
