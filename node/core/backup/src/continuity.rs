//! Whether present data continues a source's backups, as after a recovery or on another host.

use crate::outcomes::identities;
use crate::records::{contents, is_live, is_same, share_data};
use crate::retention;
use crate::selection::one_for_each_data_set;
use shoal_api_types::backup::{
    DUMP_ITEM, FailureKind, GoodBackup, JobError, JobReport, Source, SourceKind, StoredSnapshot, Subject,
};

/// After this time without a backup, a removed container counts as given up.
const DOWN_SECONDS_MAX: i64 = 30 * 24 * 3600;

/// The source as a recovered cluster or another host takes it over.
pub fn recovered(source: Source) -> Source {
    Source {
        awaits_restore: source.subject.kind != SourceKind::Cluster
            && !source.awaits_approval()
            && (source.active || source.awaits_restore),
        failure: None,
        retention_failure: None,
        requested: false,
        serial: None,
        ..source
    }
}

/// A catalog as another host takes it over. `docker compose down` removes containers but not their data, so those with a recent
/// backup await a restore too.
pub fn recovered_catalog(catalog: &[Source]) -> Vec<Source> {
    let time = |source: &Source| Some(source.last.as_ref()?.time.seconds);
    let recent = catalog
        .iter()
        .filter_map(time)
        .max()
        .map(|newest| newest - DOWN_SECONDS_MAX);
    let latest = one_for_each_data_set(catalog.to_vec());
    let take = |source: &Source| {
        let is_down = source.subject.kind == SourceKind::Container
            && !source.subject.dump
            && time(source) > recent
            && latest.iter().any(|other| is_same(other, source))
            && !catalog
                .iter()
                .any(|other| is_live(other) && share_data(other, source));
        recovered(Source {
            awaits_restore: source.awaits_restore || is_down,
            ..source.clone()
        })
    };
    catalog.iter().map(take).collect()
}

/// Whether another host may have backed up the source, and no volume's identity would show that this is other data. A catalog
/// can be older than the repositories, and a dump may have no volume.
pub fn is_unverifiable(source: &Source) -> bool {
    let mut volumes = source.subject.volumes.iter();
    source.last.is_none()
        || (source.awaits_restore && !volumes.any(|name| source.identities.contains_key(name)))
}

/// Refuses to supersede the snapshots of such a source, except those of its own interrupted attempts.
pub fn check_history(source: &Source, all: &[StoredSnapshot]) -> Result<(), JobError> {
    match retention::good(source, all).any(|snapshot| source.awaits_restore || snapshot.time < source.since) {
        true => Err(JobError::new(
            FailureKind::Discontinued,
            "the target has earlier backups of it, which were not restored here",
        )),
        false => Ok(()),
    }
}

/// Whether the data that `saved` describes is the data of `present`, whose node has reported `found`. It is then at least as new
/// as its last backup.
pub fn is_continued(saved: &Source, present: &Subject, found: &JobReport) -> bool {
    let (old, ids, required) = (&saved.subject, identities(found), saved.required_counts());
    let is_known = |name: &String| saved.identities.contains_key(name);
    let is_current = |name: &String| {
        let counts = found.counts.get(name).zip(required.get(name));
        saved.identities.get(name) == ids.get(name)
            && !counts.is_some_and(|(own, newest)| own.is_behind(newest))
    };
    // A promotion or a move has given the volume another identity since its last backup.
    let is_successor = |name: &String| {
        let counts = found.counts.get(name).zip(required.get(name));
        saved.awaits_restore
            && old.kind == SourceKind::Service
            && old.volumes.contains(name)
            && found
                .identities
                .get(name)
                .is_some_and(|own| own.filled && saved.identities.get(name) != Some(&own.id))
            && counts.is_some_and(|(own, newest)| own.created_at > newest.created_at)
    };
    // Only a volume's identity is unique across hosts. A single host has no id, and a recovered source has taken its present node's.
    let is_same_host = (&old.node_id, &old.node) == (&present.node_id, &present.node)
        && (!(old.node_id.is_empty() || saved.awaits_restore) || old.folders.iter().any(is_known));
    (is_same_host || old.volumes.iter().any(is_known))
        && contents(old).all(|name| !is_known(name) || is_current(name) || is_successor(name))
}

/// Whether `backup` has no files of the volume, so that a new volume supersedes nothing. A dump may hold the data instead.
pub fn was_empty(subject: &Subject, backup: &GoodBackup, volume: &str) -> bool {
    !(subject.dump || subject.adds_dump || backup.sizes.contains_key(DUMP_ITEM) || volume.starts_with('/'))
        && backup.sizes.get(volume).is_some_and(|size| size.files == 0)
}

/// Whether `backup` has only empty volumes, and the source's node has `found` others in their place. A replica does not wait
/// for an unused volume of its image.
pub fn needs_no_restore(source: &Source, backup: &GoodBackup, found: &JobReport) -> bool {
    let is_replaced =
        |name: &String| was_empty(&source.subject, backup, name) && found.identities.contains_key(name);
    source.active
        && !backup.sizes.is_empty()
        && contents(&source.subject)
            .chain(backup.sizes.keys())
            .all(is_replaced)
}
