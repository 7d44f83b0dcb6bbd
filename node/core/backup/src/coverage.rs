//! Compares the data that exists with the data that backups save.

use crate::records::contents;
use crate::sets::{Set, below, describe};
use shoal_api_types::backup::{GoodBackup, Source, Subject};

#[derive(Debug, Default)]
pub struct Coverage<'a> {
    /// The active sources that save any of the set.
    pub sources: Vec<&'a Source>,
    /// Describes what none of them saves, apart from disposable and excluded data.
    pub omitted: Vec<String>,
    /// Describes the data that only a dump stands for.
    pub dumped: Vec<String>,
    /// Describes the data that was added after the last backup.
    pub added: Vec<String>,
}

pub fn of<'a>(set: &Set, all: impl Iterator<Item = &'a Source>) -> Coverage<'a> {
    let data = set.valued();
    let mut coverage = of_data(&data, all);
    for item in contents(&data) {
        let savers = || {
            coverage
                .sources
                .iter()
                .filter(|source| saves(&source.subject, item))
        };
        let is_in = |top: &String| below(item, top).is_some();
        // A job of 0.4.0 reports no sizes, and saves no host folder.
        let lacks = |last: &GoodBackup| match last.sizes.is_empty() {
            true => item.starts_with('/'),
            false => !last.sizes.keys().any(is_in),
        };
        if savers().next().is_none() {
            continue;
        }
        if savers().all(|source| source.unsaved().any(|one| is_in(&one.path))) {
            coverage.omitted.push(describe(item));
        } else if savers().all(|source| source.last.as_ref().is_some_and(lacks)) {
            coverage.added.push(describe(item));
        }
    }
    if coverage.sources.iter().any(|source| source.subject.dump) {
        let (dumped, omitted) = (set.dumped(), std::mem::take(&mut coverage.omitted));
        (coverage.dumped, coverage.omitted) = omitted.into_iter().partition(|item| dumped.contains(item));
    }
    coverage
}

/// For the result of [`Set::valued`]. What a dump stands for counts as omitted.
pub fn of_data<'a>(data: &Subject, all: impl Iterator<Item = &'a Source>) -> Coverage<'a> {
    let is_own = |subject: &Subject| {
        let is_member = subject.members.iter().any(|member| data.members.contains(member));
        let is_other_replica = !subject.volumes.is_empty()
            && !data.volumes.is_empty()
            && !subject.volumes.iter().any(|name| data.volumes.contains(name));
        (subject.kind == data.kind && is_member && !is_other_replica)
            || contents(subject).any(|item| !subject.dump && contents(data).any(|own| own == item))
    };
    let (mut sources, mut others): (Vec<_>, Vec<_>) = all
        .filter(|source| source.active && source.subject.node_id == data.node_id)
        .partition(|source| is_own(&source.subject));
    // The backup of a folder above it matters only to data that has no other.
    let is_left = |item: &str| !sources.iter().any(|source| saves(&source.subject, item));
    others.retain(|other| contents(data).any(|item| saves(&other.subject, item) && is_left(item)));
    sources.extend(others);
    let subjects: Vec<_> = sources.iter().map(|source| &source.subject).collect();
    Coverage {
        omitted: omitted(data, &subjects),
        sources,
        ..Coverage::default()
    }
}

/// Describes the part of `data` whose files none of `subjects` saves.
pub(crate) fn omitted(data: &Subject, subjects: &[&Subject]) -> Vec<String> {
    let on_node = || subjects.iter().filter(|subject| subject.node_id == data.node_id);
    let unsaved = contents(data).filter(|item| !on_node().any(|subject| saves(subject, item)));
    unsaved
        .map(|item| describe(item))
        .chain(data.skipped.iter().cloned())
        .collect()
}

/// Whether its snapshots have the files of this item of its node.
pub(crate) fn saves(subject: &Subject, item: &str) -> bool {
    let depth = |top: &String| below(item, top).map(|_| top.len());
    !subject.dump
        && contents(subject).filter_map(depth).max() > subject.excluded.iter().filter_map(depth).max()
}
