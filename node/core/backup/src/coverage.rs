//! Compares the data that exists with the data that backups save.

use crate::records::contents;
use crate::sets::{Set, below, describe};
use shoal_api_types::backup::{Source, Subject};

#[derive(Debug, Default)]
pub struct Coverage<'a> {
    /// The active sources that save any of the set.
    pub sources: Vec<&'a Source>,
    /// Describes what none of them saves, apart from disposable and excluded data.
    pub omitted: Vec<String>,
    /// Describes the data that only a dump stands for.
    pub dumped: Vec<String>,
}

pub fn of<'a>(set: &Set, all: impl Iterator<Item = &'a Source>) -> Coverage<'a> {
    let mut coverage = of_data(&set.valued(), all);
    if coverage.sources.iter().any(|source| source.subject.dump) {
        let (dumped, omitted) = (set.dumped(), std::mem::take(&mut coverage.omitted));
        (coverage.dumped, coverage.omitted) = omitted.into_iter().partition(|item| dumped.contains(item));
    }
    coverage
}

/// For the result of [`Set::valued`]. What a dump stands for counts as omitted.
pub fn of_data<'a>(data: &Subject, all: impl Iterator<Item = &'a Source>) -> Coverage<'a> {
    let is_related = |subject: &Subject| {
        let is_member = subject.members.iter().any(|member| data.members.contains(member));
        let is_other_replica = !subject.volumes.is_empty()
            && !data.volumes.is_empty()
            && !subject.volumes.iter().any(|name| data.volumes.contains(name));
        subject.node_id == data.node_id
            && ((subject.kind == data.kind && is_member && !is_other_replica)
                || contents(data).any(|item| saves(subject, item)))
    };
    let sources: Vec<_> = all
        .filter(|source| source.active && is_related(&source.subject))
        .collect();
    let subjects: Vec<_> = sources.iter().map(|source| &source.subject).collect();
    Coverage {
        omitted: omitted(data, &subjects),
        dumped: Vec::new(),
        sources,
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
