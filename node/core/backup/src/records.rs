//! Changes of the stored sources, and their selection by name.

use crate::approval::{self, SEPARATED};
use crate::timing::request_refresh;
use crate::wanted::Wanted;
use crate::{history, retention};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{
    DUMP_ITEM, FILES_TAG, Failure, FailureKind, GoodBackup, JobError, JobReport, SavedSize, Source,
    SourceKind, StoredSnapshot, Subject, UnsavedPath,
};
use shoal_raft_objects::BackupSource;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const MESSAGE_CHARS_MAX: usize = 2_000;
/// After this time without a backup, a removed container counts as given up.
const DOWN_SECONDS_MAX: i64 = 30 * 24 * 3600;

/// Nodes by id.
#[derive(Default)]
pub struct Nodes {
    /// Their containers are unknown, so their records stay as they are.
    pub silent: BTreeSet<String>,
    /// Workers without forwarding.
    pub restricted: BTreeSet<String>,
}

/// Brings the records in line with the labels.
pub fn reconcile(all: &mut Vec<BackupSource>, wanted: &[Wanted], nodes: &Nodes, now: Timestamp) {
    let is_on = |nodes: &BTreeSet<String>, subject: &Subject| {
        subject.kind == SourceKind::Container && nodes.contains(&subject.node_id)
    };
    let is_gone = |source: &Source| {
        !is_on(&nodes.silent, &source.subject) && !wanted.iter().any(|wanted| wanted.is(source))
    };
    let mut active = BTreeSet::new();
    for wanted in wanted {
        let is_restricted = is_on(&nodes.restricted, &wanted.subject);
        let sources = || all.iter().map(|record| &record.source).enumerate();
        let exact = sources()
            .filter(|(_, source)| wanted.is(source))
            .min_by_key(|(_, source)| {
                (
                    source.awaits_approval(),
                    source.repository != source.own_repository(),
                    !source.active,
                )
            });
        // A container that has moved, or whose host has a new id, keeps its backups, unless either node is restricted.
        let moved = || {
            let left = sources().filter(|(_, source)| {
                !(is_restricted || source.awaits_approval() || is_on(&nodes.restricted, &source.subject))
                    && wanted.is_namesake(source)
                    && is_gone(source)
            });
            left.min_by_key(|(_, source)| (source.subject.node != wanted.subject.node, !is_live(source)))
        };
        let mut index = exact.or_else(moved).map_or(all.len(), |(index, _)| index);
        if index == all.len() {
            let Some(source) = new_source(all, wanted, is_restricted) else {
                continue;
            };
            all.push(source.into());
        }
        index = approval::settle(all, index, is_restricted, now);
        update(&mut all[index].source, wanted, now);
        active.insert(index);
    }
    for (index, BackupSource { source, .. }) in all.iter_mut().enumerate() {
        source.active &= active.contains(&index) || is_on(&nodes.silent, &source.subject);
    }
    all.retain(|record| is_live(&record.source) || record.source.last.is_some());
}

fn new_source(all: &[BackupSource], wanted: &Wanted, is_restricted: bool) -> Option<Source> {
    let mut source = wanted.source();
    source.name = free_name(all, wanted, is_restricted);
    if source.subject.kind == SourceKind::Container {
        source.repository = approval::first_repository(all, &source, is_restricted)?;
    }
    Some(source)
}

/// A restricted worker gets no name without its own in it, so that it cannot take that of a service.
fn free_name(all: &[BackupSource], wanted: &Wanted, is_restricted: bool) -> String {
    let (base, node) = (
        &wanted.name,
        wanted
            .subject
            .node
            .replace(|c: char| !c.is_ascii_alphanumeric(), "-"),
    );
    let is_free = |name: &String| {
        all.iter()
            .all(|other| other.source.target != wanted.target || other.source.name != *name)
    };
    let numbered = (2..=all.len() + 2).map(|number| format!("{base}@{node}-{number}"));
    let mut names = [base.clone(), format!("{base}@{node}")]
        .into_iter()
        .skip(usize::from(is_restricted))
        .chain(numbered);
    names.find(is_free).unwrap_or_default()
}

fn update(source: &mut Source, wanted: &Wanted, now: Timestamp) {
    if source.awaits_restore {
        // It is unknown who has changed the policy since the catalog was written.
        history::hold(source, &history::policy_of(&wanted.subject), now);
    }
    let old = std::mem::replace(&mut source.subject, wanted.subject.clone());
    let new = &wanted.subject;
    if (&old.folders, old.adds_dump, old.omits_folders, &old.excluded)
        != (&new.folders, new.adds_dump, new.omits_folders, &new.excluded)
    {
        history::mark_changed(source);
    }
    let has_first_data = source.last.is_none() && old.node_id != wanted.subject.node_id;
    let has_gained = never_saved(source).any(|name| contents(&old).all(|known| known != name));
    if !source.active || has_first_data || has_gained || old.schedule != wanted.subject.schedule {
        source.since = now;
    }
    if wanted.lacks_data && source.last.is_some() {
        // A restore needs the former place and group.
        (source.subject.node_id, source.subject.node) = (old.node_id, old.node);
        source.subject.members = old.members;
    }
    if old.kind == SourceKind::Cluster {
        // Its last backup has reported them.
        source.subject.skipped = old.skipped;
    }
    source.active = true;
}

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

/// The names of the volumes and host paths.
pub fn contents(subject: &Subject) -> impl Iterator<Item = &String> {
    subject.volumes.iter().chain(&subject.folders)
}

/// The volumes and host paths that a source has gained since its last backup here. A dump does not depend on them.
pub fn never_saved(source: &Source) -> impl Iterator<Item = &String> {
    let lacks = move |name: &&String| match &source.last {
        Some(_) if source.awaits_restore || source.subject.dump => false,
        Some(last) if last.sizes.is_empty() => !source.identities.contains_key(*name),
        Some(last) => !last.sizes.contains_key(*name),
        None => false,
    };
    contents(&source.subject).filter(lacks)
}

pub fn is_same(a: &Source, b: &Source) -> bool {
    a.target == b.target && a.name == b.name
}

pub fn share_repository(a: &Source, b: &Source) -> bool {
    a.target == b.target && a.repository == b.repository
}

/// False for what is only the history of a service or container.
pub fn is_live(source: &Source) -> bool {
    source.active || source.awaits_restore
}

/// Whether both back up the same data: to two targets, by the labels of two members of a group, or before and after a rename.
pub fn share_data(a: &Source, b: &Source) -> bool {
    let (x, y) = (&a.subject, &b.subject);
    let is_group = x.node_id == y.node_id && x.members.contains(&y.owner) && y.members.contains(&x.owner);
    let is_renamed = !(is_live(a) && is_live(b))
        && (x.node_id == y.node_id
            || (x.kind == SourceKind::Service && !x.is_global() && x.stack == y.stack))
        && contents(x).any(|name| contents(y).any(|other| other == name));
    (a.name == b.name && a.repository == b.repository)
        || (x.kind == y.kind && x.slot == y.slot && (is_group || is_renamed))
}

/// Of the sources that share their data, keeps the one with the newest backup of volumes.
pub fn one_for_each_data_set(mut all: Vec<Source>) -> Vec<Source> {
    // A former target's volumes must not win over a newer dump.
    all.sort_by_key(|source| {
        Reverse(
            source
                .last
                .as_ref()
                .map(|last| (is_live(source), !source.subject.dump, last.time)),
        )
    });
    let mut kept: Vec<Source> = Vec::new();
    for source in all {
        if !kept
            .iter()
            .any(|other| share_data(other, &source) && (!other.subject.dump || other.name == source.name))
        {
            kept.push(source);
        }
    }
    kept.sort_by(|a, b| a.name.cmp(&b.name));
    kept
}

/// Which of the sources that one name means are restored. While a stack exists, the old backups of its former members must not
/// replace volumes that others now use.
pub fn to_restore(mut all: Vec<Source>) -> Vec<Source> {
    let live: Vec<_> = all.iter().filter(|source| is_live(source)).cloned().collect();
    let is_needed = |old: &Source| live.iter().any(|new| new.last.is_none() && share_data(new, old));
    all.retain(|source| live.is_empty() || is_live(source) || is_needed(source));
    one_for_each_data_set(all)
}

/// The source with the newest backup of the data of `old`, if `old` has ended and that backup is later than its last.
pub fn newer_holder<'a>(all: &'a [Source], old: &Source) -> Option<&'a Source> {
    let time = |source: &Source| source.last.as_ref().map(|last| last.time);
    let newer = all.iter().filter(|other| {
        // Sources that have ended together differ only by the moments of one run.
        let is_twin = !is_live(other) && other.subject.members == old.subject.members;
        !(is_live(old) || is_twin || other.awaits_approval())
            && time(other) > time(old)
            && share_data(other, old)
    });
    newer.max_by_key(|other| time(other))
}

/// The former source with the newest backup of one of `volumes`, as after a rename. None if a present source has a newer dump.
pub fn former_holder<'a>(all: &'a [Source], volumes: &[String]) -> Option<&'a Source> {
    let holders = all.iter().filter(|source| {
        !is_live(source)
            && !source.subject.dump
            && contents(&source.subject).any(|name| volumes.contains(name))
    });
    let old = holders.max_by_key(|source| source.last.as_ref().map(|last| last.time))?;
    match newer_holder(all, old).filter(|newer| newer.subject.dump) {
        Some(dump) => (!is_live(dump)).then_some(dump),
        None => Some(old),
    }
}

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

/// The sources that a user means by `[TARGET/]NAME`. The most specific meaning that matches wins. Those that await
/// approval come last, so that a worker cannot change what a name means.
pub fn select<'a>(all: &'a [Source], text: &str) -> Vec<&'a Source> {
    let (target, name) = text
        .split_once('/')
        .map_or((None, text), |(target, name)| (Some(target), name));
    let is_member = |source: &Source| {
        let mut members = source.subject.members.iter();
        members.any(|member| member == name || format!("{member}.{}", source.subject.slot) == name)
    };
    let meanings: [&dyn Fn(&Source) -> bool; 5] = [
        &|source| source.name == name || source.name.trim_end_matches(SEPARATED) == name,
        &|source| source.subject.owner == name,
        &is_member,
        &|source| source.subject.stack == name,
        // A Compose service.
        &|source| source.repository.rsplit('/').next() == Some(name),
    ];
    let candidates = all
        .iter()
        .filter(|source| !name.is_empty() && target.is_none_or(|target| target == source.target));
    let rounds = [false, true]
        .into_iter()
        .flat_map(|waits| meanings.map(|means| (waits, means)));
    let mut matches = rounds.map(|(waits, means)| {
        candidates
            .clone()
            .filter(|source| source.awaits_approval() == waits && means(source))
            .collect::<Vec<_>>()
    });
    matches.find(|found| !found.is_empty()).unwrap_or_default()
}
