//! Decides what is backed up: labels come first, and the default targets get the rest.

#[cfg(test)]
mod tests;

use crate::coverage::{omitted, saves};
use crate::records::contents;
use crate::sets::{Owner, Set, below, describe};
use crate::target;
use crate::wanted::Wanted;
use shoal_api_types::backup::{Source, SourceKind, Subject};
use shoal_api_types::labels::{
    BACKUP, BACKUP_DUMP, BACKUP_EXCLUDE, BACKUP_KEEP, BACKUP_SCHEDULE, BACKUP_TIMEZONE, MAX_FREEZE,
    backup_targets, saves_all,
};
use shoal_raft_objects::BackupTarget;
use std::collections::{BTreeMap, BTreeSet};

pub const OMITS_FOLDERS: &str =
    "its backups began without host folders: to save them too, set the label shoal.backup.scope=all";

#[derive(Default)]
pub struct Scope {
    pub targets: Vec<BackupTarget>,
    pub sources: Vec<Source>,
    /// The ids of the nodes that run 0.4.0, which saves either volumes or a dump.
    pub outdated: BTreeSet<String>,
}

impl Scope {
    pub fn has_default(&self) -> bool {
        self.targets.iter().any(|target| target.default)
    }

    /// `sets` are those of all services, or of one node's containers. The result includes labels that name an unknown target.
    pub fn wanted(&self, sets: &[Set]) -> Vec<Wanted> {
        let mut all = self.by_labels(sets);
        let defaults = self.targets.iter().filter(|target| target.default);
        let further: Vec<_> = defaults
            .flat_map(|target| self.by_default(target, sets, &all))
            .collect();
        all.extend(further);
        let subjects: Vec<_> = all.iter().map(|(_, wanted)| &wanted.subject).collect();
        let complete = |(set, wanted): &(&Set, Wanted)| name_omissions(set, wanted.clone(), &subjects);
        all.iter().map(complete).collect()
    }

    /// A group is saved once, under its first name. Members whose labels differ keep their own backups.
    fn by_labels<'a>(&self, sets: &'a [Set]) -> Vec<(&'a Set, Wanted)> {
        let mut all: Vec<(&Set, Wanted)> = Vec::new();
        let mut owners: Vec<_> = owners(sets).collect();
        owners.sort_by_key(|&(_, owner)| (&owner.repository, owner.slot, &owner.source));
        for (set, owner) in owners {
            for target in owner
                .labels
                .get(BACKUP)
                .into_iter()
                .flat_map(|value| backup_targets(value))
            {
                let mut wanted = self.one(set, owner, target, &owner.labels);
                let series = self.series(&wanted).filter(|_| !saves_all(&owner.labels));
                if series.is_some_and(omits_folders) {
                    wanted.subject.omits_folders = true;
                    if !std::mem::take(&mut wanted.subject.folders).is_empty() {
                        wanted.notes.push(OMITS_FOLDERS.into());
                    }
                }
                if !all.iter_mut().any(|(_, first)| first.absorbs(&wanted)) {
                    all.push((set, wanted));
                }
            }
        }
        all
    }

    fn by_default<'a>(
        &self,
        target: &BackupTarget,
        sets: &'a [Set],
        labelled: &[(&'a Set, Wanted)],
    ) -> Vec<(&'a Set, Wanted)> {
        let mut candidates = Vec::new();
        for (set, owner) in owners(sets) {
            if !owner.labels.contains_key(BACKUP) && !owner.is_disposable() {
                let mut labels = target::labels(target);
                labels.extend(
                    owner
                        .labels
                        .get(MAX_FREEZE)
                        .map(|value| (MAX_FREEZE.into(), value.clone())),
                );
                let mut wanted = self.one(set, owner, &target.name, &labels);
                let ignored = [BACKUP_SCHEDULE, BACKUP_TIMEZONE, BACKUP_KEEP, BACKUP_DUMP].into_iter();
                let ignored = ignored.filter(|key| owner.labels.contains_key(*key));
                wanted.notes.extend(ignored.map(|key| {
                    format!(
                        "WARNING: {key} has no effect without the label {BACKUP}={}",
                        target.name
                    )
                }));
                candidates.push((self.series(&wanted), set, owner, wanted));
            }
        }
        // Data stays in its series when a new member or a visitor mounts it.
        candidates
            .sort_by_key(|(series, ..)| (series.is_none(), series.is_some_and(|source| !source.active)));
        let exists = |wanted: &Wanted| self.targets.iter().any(|target| target.name == wanted.target);
        let mut all: Vec<(&Set, Wanted)> = Vec::new();
        for (series, set, owner, mut wanted) in candidates {
            let others = || {
                let all = labelled.iter().chain(&all);
                all.filter(|(of, other)| of.node_id == set.node_id && exists(other))
            };
            // A database keeps backups of its own when a file manager mounts a folder above it.
            let is_saved = |item: &String| {
                others().any(|(of, other)| {
                    saves(&other.subject, item)
                        && (std::ptr::eq(*of, set) || contents(&other.subject).any(|own| own == item))
                })
            };
            let is_first = others().all(|(of, _)| !std::ptr::eq(*of, set));
            let subject = &mut wanted.subject;
            subject.folders.retain(|path| !is_saved(path));
            // A restore of services needs all their volumes on one node.
            subject
                .volumes
                .retain(|name| set.kind == SourceKind::Service || !is_saved(name));
            // Nobody has asked for this backup, so what it lacks is advice.
            subject.allows_partial = true;
            let dumped = set.dumped();
            let is_own = |item: &String| {
                owner
                    .mounts
                    .iter()
                    .any(|mount| below(&mount.item, item).is_some())
            };
            let needs = |item: &String| {
                !is_saved(item) && (is_first || is_own(item)) && !dumped.contains(&describe(item))
            };
            // Its backups must fail, not end.
            let has_lost = is_first && series.is_some() && (set.lacks_data || !wanted.absent.is_empty());
            if has_lost || contents(subject).any(needs) {
                all.push((set, wanted));
            }
        }
        all
    }

    fn one(&self, set: &Set, owner: &Owner, target: &str, labels: &BTreeMap<String, String>) -> Wanted {
        let mut wanted = Wanted::new(set, owner, target, labels);
        let subject = &mut wanted.subject;
        // Backups of the backups would grow without end.
        let targets = self.targets.iter().map(|target| &target.url);
        let directories: Vec<_> = targets.filter(|url| target::is_directory(url)).cloned().collect();
        let mut all = std::mem::take(&mut subject.folders);
        all.retain(|path| directories.iter().all(|top| below(path, top).is_none()));
        let is_inside = |path: &str, top: &str| below(path, top).is_some_and(|rest| !rest.is_empty());
        if self.outdated.contains(&set.node_id) {
            subject.dump |= std::mem::take(&mut subject.adds_dump);
        } else if !subject.dump {
            let outermost = all
                .iter()
                .filter(|path| all.iter().all(|top| !is_inside(path, top)));
            subject.folders = outermost.cloned().collect();
            let applies = |location: &String| {
                contents(subject).any(|top| is_inside(location, top))
                    && all.iter().all(|path| below(path, location).is_none())
            };
            wanted.exclude = set
                .excluded()
                .into_iter()
                .chain(directories)
                .filter(applies)
                .collect();
            // Another set that has such a folder must save it itself.
            subject.excluded.extend(
                wanted
                    .exclude
                    .iter()
                    .filter(|path| path.starts_with('/'))
                    .cloned(),
            );
            subject.excluded.sort();
            subject.excluded.dedup();
        }
        // With a dump alone, an excluded folder is not the database's. With the files, it usually is.
        let is_dumped = |path: &&String| match subject.excluded.contains(*path) {
            true => subject.adds_dump,
            false => subject.dump,
        };
        wanted.dumped_paths = set.folders.iter().filter(is_dumped).cloned().collect();
        wanted
    }

    /// The source that has earlier backups of it.
    fn series(&self, wanted: &Wanted) -> Option<&Source> {
        let all = self
            .sources
            .iter()
            .filter(|source| source.last.is_some() && wanted.is_namesake(source));
        all.max_by_key(|source| (wanted.is(source), source.active))
    }
}

fn owners(sets: &[Set]) -> impl Iterator<Item = (&Set, &Owner)> {
    sets.iter()
        .flat_map(|set| set.owners.iter().map(move |owner| (set, owner)))
}

/// Whether 0.4.0 began the series, and left mounts out. An upgrade must not begin to upload a media library.
fn omits_folders(source: &Source) -> bool {
    let stored = &source.subject;
    // 0.4.0 does not record the number of files.
    let is_earlier = source.last.as_ref().is_some_and(|last| last.files == 0);
    let has_folders =
        !stored.folders.is_empty() || source.identities.keys().any(|name| name.starts_with('/'));
    stored.omits_folders || (is_earlier && !has_folders && !stored.dump && !stored.skipped.is_empty())
}

/// The snapshot names what it lacks, and the source what no backup has.
fn name_omissions(set: &Set, mut wanted: Wanted, all: &[&Subject]) -> Wanted {
    let (valued, dumped) = (set.valued(), set.dumped());
    wanted.lacks = omitted(&valued, &[&wanted.subject]);
    let (replaced, skipped): (Vec<_>, Vec<_>) = omitted(&valued, all)
        .into_iter()
        .partition(|item| dumped.contains(item));
    wanted.subject.skipped = skipped;
    let replaced = replaced
        .iter()
        .map(|item| format!("only the dump stands for the files of {item}"));
    let unmatched = set.unmatched().into_iter();
    let unmatched = unmatched.map(|path| {
        format!("WARNING: {BACKUP_EXCLUDE} has no effect on {path}: it is in no volume or host folder")
    });
    wanted
        .notes
        .extend(replaced.chain(set.exclusions()).chain(unmatched));
    wanted
}
