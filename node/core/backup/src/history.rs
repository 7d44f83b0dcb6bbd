//! Holds on a source's history: after a change of its policy that no admin made, and after its data has shrunk sharply
//! or was recreated.
//! [`retention`](crate::retention) obeys them.

use crate::continuity::was_empty;
use crate::sets::describe;
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{
    DUMP_ITEM, FailureKind, GoodBackup, HeldPolicy, JobReport, Policy, SavedSize, Source, SourceKind,
    Subject, UnsavedPath,
};
use shoal_api_types::labels::{
    BACKUP, BACKUP_KEEP, BACKUP_SCHEDULE, BACKUP_SCHEDULE_DEFAULT, BACKUP_TIMEZONE, Retention, backup_targets,
};
use shoal_raft_objects::BackupTarget;
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

/// For each kind of hold.
const HOLDS_MAX: usize = 8;
/// Smaller losses are the noise of lock files and the like.
const LOST_BYTES_MIN: u64 = 4096;
const LOST_FILES_MIN: u64 = 100;
/// Among the `unsaved` paths of a held backup, marks a folder whose files no later backup continues.
const RECREATED: &str = "recreated";
/// The same for a volume that a user has given up, which is no loss.
const ABANDONED: &str = "abandoned";

pub fn with_defaults(policy: &Policy) -> Policy {
    policy.or(&Policy {
        schedule: BACKUP_SCHEDULE_DEFAULT.into(),
        timezone: "UTC".into(),
        keep: Retention::default().to_string(),
    })
}

pub(crate) fn policy_of(subject: &Subject) -> Policy {
    with_defaults(&Policy {
        schedule: subject.schedule.clone(),
        timezone: subject.timezone.clone(),
        keep: subject.keep.clone(),
    })
}

/// The policy of a service with these labels, if it is backed up to `target`.
pub fn requested(labels: &Labels, target: &BackupTarget) -> Option<Policy> {
    let label = |key: &str| labels.get(key).cloned().unwrap_or_default();
    let own = Policy {
        schedule: label(BACKUP_SCHEDULE),
        timezone: label(BACKUP_TIMEZONE),
        keep: label(BACKUP_KEEP),
    };
    match labels.get(BACKUP) {
        Some(names) => backup_targets(names)
            .contains(&target.name.as_str())
            .then(|| with_defaults(&own)),
        None => target.default.then(|| with_defaults(&target.policy)),
    }
}

/// A value that this release cannot read deletes nothing.
pub(crate) fn keep_of(policy: &Policy) -> Retention {
    policy.keep.parse().unwrap_or(Retention::ALL)
}

/// Whether `new` lacks or lowers a rule of `old`.
fn is_shorter(new: &Policy, old: &Policy) -> bool {
    let (new, old) = (keep_of(new), keep_of(old));
    let is_kept = |(rule, count): (&str, u32)| new.rules().any(|own| own.0 == rule && own.1 >= count);
    !new.keeps_all() && (old.keeps_all() || !old.rules().all(is_kept))
}

/// Whether `new` is shorter, and raises no rule either.
pub fn is_reduced(new: &Policy, old: &Policy) -> bool {
    is_shorter(new, old) && !is_shorter(old, new)
}

/// Keeps the source's present policy in force beside `new`. Any other schedule counts, since it can fill `last` faster.
pub fn hold(source: &mut Source, new: &Policy, now: Timestamp) {
    let policy = policy_of(&source.subject);
    let is_harmless =
        (&new.schedule, &new.timezone) == (&policy.schedule, &policy.timezone) && !is_shorter(new, &policy);
    let (held, Some(last)) = (&mut source.held, &source.last) else {
        return;
    };
    let is_known = |old: &HeldPolicy| old.policy == policy && last.time < old.replaced_at;
    if is_harmless || held.iter().any(is_known) {
        return;
    }
    held.push(HeldPolicy {
        policy,
        replaced_at: now,
    });
    if held.len() > HOLDS_MAX {
        // The policy that was in force most briefly goes, so that many changes cannot push out an established one.
        let duration = |index: &usize| held[*index].replaced_at.seconds - held[index - 1].replaced_at.seconds;
        let briefest = (1..held.len()).min_by_key(duration).unwrap_or(1);
        held.remove(briefest);
    }
    mark_changed(source);
}

/// A held policy that keeps more than `new`.
pub fn longer_than<'a>(source: &'a Source, new: &Policy) -> Option<&'a Policy> {
    let mut held = source.held.iter().map(|held| &held.policy);
    held.find(|old| is_shorter(new, old))
}

/// The held policy that applies although the source's own `keep` is shorter.
pub fn overriding(source: &Source) -> Option<&Policy> {
    longer_than(source, &policy_of(&source.subject))
}

/// An admin has chosen the present policy.
pub fn release(source: &mut Source) {
    if !std::mem::take(&mut source.held).is_empty() {
        mark_changed(source);
    }
}

/// An admin has accepted the present data.
pub fn accept_size(source: &mut Source) {
    if !std::mem::take(&mut source.shrunk).is_empty() {
        mark_changed(source);
    }
}

/// Compares a new backup with the last one. A hold ends when the data is back, as after a restore.
pub(crate) fn compare_size(source: &mut Source, new: &GoodBackup) {
    let mut new = new.clone();
    if source.subject.dump && new.sizes.is_empty() {
        // A node reports no parts for a dump alone.
        let bytes = new.bytes;
        new.sizes.insert(DUMP_ITEM.into(), SavedSize { bytes, files: 1 });
    }
    let new = &new;
    source.shrunk.retain(|old| {
        recreated(old).is_some()
            || !pairs(old, new).all(|(_, old, new)| is_back(old, new))
            || !old.sizes.keys().all(|name| new.sizes.contains_key(name))
    });
    let last = source.last.as_ref().filter(|_| !has_only_former_data(source));
    if let Some(last) = last.filter(|old| has_shrunk(old, new)) {
        // The hold waits only for the parts that have shrunk.
        let mut before = last.clone();
        before
            .sizes
            .retain(|name, old| new.sizes.get(name).is_some_and(|new| is_lost(*old, *new)));
        source.shrunk.truncate(HOLDS_MAX - 1);
        source.shrunk.push(before);
    }
}

/// Holds the last backup of `former`, the source before `report`, if another folder has taken the place of one of its own.
/// Sizes cannot show that the new files are other data.
pub fn hold_recreated(source: &mut Source, former: &Source, report: &JobReport) {
    let is_recreated = |path: &&String| {
        let both = report.identities.get(*path).zip(former.identities.get(*path));
        both.is_some_and(|(now, id)| now.id != *id && !now.filled)
    };
    if let Some((last, path)) = former
        .last
        .as_ref()
        .zip(former.subject.folders.iter().find(is_recreated))
    {
        hold_marked(source, last, path, RECREATED);
    }
}

fn hold_marked(source: &mut Source, backup: &GoodBackup, item: &str, mark: &str) {
    source.shrunk.truncate(HOLDS_MAX - 1);
    source.shrunk.push(GoodBackup {
        unsaved: vec![UnsavedPath {
            path: item.into(),
            message: mark.into(),
        }],
        ..backup.clone()
    });
}

/// Whether it belongs to a stack's service that was `created` again after its last backup. Such a service waits for data that is
/// merely lost, so it runs on a new volume only if a user has deleted or given up the former one.
pub fn may_start_afresh(source: &Source, created: Timestamp) -> bool {
    let subject = &source.subject;
    subject.kind == SourceKind::Service
        && !subject.stack.is_empty()
        && !source.awaits_restore
        && source.last.as_ref().is_some_and(|last| last.time < created)
        && subject
            .volumes
            .iter()
            .any(|name| source.identities.contains_key(name))
}

/// Accepts the new volumes that the node of such a source has `found`, and holds the backups of the former ones. False if there are none.
pub fn start_afresh(source: &mut Source, found: &JobReport, now: Timestamp) -> bool {
    let Some(last) = source.last.clone() else {
        return false;
    };
    let mut new = source.subject.volumes.clone();
    new.retain(|name| {
        let both = found.identities.get(name).zip(source.identities.get(name));
        both.is_some_and(|(own, id)| own.id != *id && !own.filled) && !was_empty(&source.subject, &last, name)
    });
    let Some(first) = new.first() else {
        return false;
    };
    if !has_only_former_data(source) {
        hold_marked(source, &last, first, ABANDONED);
    }
    source.identities.retain(|name, _| !new.contains(name));
    source
        .failure
        .take_if(|failure| failure.kind == FailureKind::Discontinued);
    source.since = now;
    true
}

/// Whether it has [started afresh](start_afresh), and has had no backup since.
pub fn has_only_former_data(source: &Source) -> bool {
    let both = abandoned(source).zip(source.last.as_ref());
    both.is_some_and(|((_, held), last)| held.snapshot == last.snapshot)
}

/// The volume with which it last [started afresh](start_afresh), and the last backup of the former one.
pub fn abandoned(source: &Source) -> Option<(&str, &GoodBackup)> {
    let mut holds = source.shrunk.iter().rev();
    holds.find_map(|held| Some((marked(held, ABANDONED)?, held)))
}

/// Ends the hold for recreated data, once the snapshot from before is restored.
pub fn end_recreated(source: &mut Source, snapshot: &str) {
    let count = source.shrunk.len();
    source
        .shrunk
        .retain(|old| old.snapshot != snapshot || recreated(old).is_none());
    if source.shrunk.len() < count {
        mark_changed(source);
    }
}

fn recreated(held: &GoodBackup) -> Option<&str> {
    marked(held, RECREATED).or(marked(held, ABANDONED))
}

fn marked<'a>(held: &'a GoodBackup, mark: &str) -> Option<&'a str> {
    let found = held.unsaved.iter().find(|one| one.message == mark);
    found.map(|one| one.path.as_str())
}

/// The cause of a hold.
pub struct Loss<'a> {
    pub what: String,
    /// Otherwise it has shrunk.
    pub is_recreated: bool,
    pub before: &'a GoodBackup,
    /// Before, and in the last backup.
    pub bytes: [u64; 2],
}

pub fn loss(source: &Source) -> Option<Loss<'_>> {
    let before = source
        .shrunk
        .iter()
        .find(|held| marked(held, ABANDONED).is_none())?;
    let (last, name) = (source.last.as_ref()?, &source.name);
    let (part, old, new) = pairs(before, last).min_by_key(|(_, old, new)| is_back(*old, *new))?;
    let what = match recreated(before).or(part) {
        Some(DUMP_ITEM) => format!("the dump of {name}"),
        Some(item) => format!("{} of {name}", describe(item)),
        None => name.clone(),
    };
    Some(Loss {
        what,
        is_recreated: recreated(before).is_some(),
        before,
        bytes: [old.bytes, new.bytes],
    })
}

/// The sizes of each part that both have, and then those of the whole.
fn pairs<'a>(
    old: &'a GoodBackup,
    new: &'a GoodBackup,
) -> impl Iterator<Item = (Option<&'a str>, SavedSize, SavedSize)> {
    // One file is the manifest.
    let whole = |backup: &GoodBackup| {
        // A dump that has failed is no loss of data.
        let dump = backup.former_dump.unwrap_or_default();
        SavedSize {
            bytes: backup.bytes.saturating_add(dump.bytes),
            files: backup.files.saturating_sub(1).saturating_add(dump.files),
        }
    };
    let former = old.former_dump.map(|size| (DUMP_ITEM, size));
    let parts = old.sizes.iter().map(|(name, size)| (name.as_str(), *size));
    let parts = parts
        .chain(former)
        .filter_map(|(name, size)| Some((Some(name), size, *new.sizes.get(name)?)));
    parts.chain([(None, whole(old), whole(new))])
}

/// The size of the source's last dump, with which the next one is compared.
pub(crate) fn dump_size(source: &Source) -> Option<SavedSize> {
    let last = source.last.as_ref()?;
    last.sizes.get(DUMP_ITEM).copied().or(last.former_dump)
}

fn has_shrunk(old: &GoodBackup, new: &GoodBackup) -> bool {
    // A dump that takes the place of files is smaller, and is one file.
    let has_files = |backup: &GoodBackup| match backup.sizes.is_empty() {
        true => backup.files > 1,
        false => backup.sizes.keys().any(|name| name != DUMP_ITEM),
    };
    let is_replaced = has_files(old) && !has_files(new) && new.sizes.contains_key(DUMP_ITEM);
    pairs(old, new).any(|(part, old, new)| (part.is_some() || !is_replaced) && is_lost(old, new))
}

fn is_lost(old: SavedSize, new: SavedSize) -> bool {
    let is_halved = |old: u64, new: u64, lost_min: u64| new < old / 2 && old - new >= lost_min;
    let is_emptied = new.files == 0 && old.files > 0 && new.bytes < old.bytes;
    is_emptied
        || is_halved(old.bytes, new.bytes, LOST_BYTES_MIN)
        || is_halved(old.files, new.files, LOST_FILES_MIN)
}

fn is_back(old: SavedSize, new: SavedSize) -> bool {
    new.bytes >= old.bytes - old.bytes / 10 && new.files >= old.files - old.files / 10
}

/// A manager of 0.4.0 drops the newer fields, and must still see that the record has changed.
pub fn mark_changed(source: &mut Source) {
    source.since = Timestamp::from_unix_nanos(source.since.unix_nanos() + 1);
}

#[cfg(test)]
mod tests;
