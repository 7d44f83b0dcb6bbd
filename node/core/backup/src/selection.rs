//! Which sources a name means, and which of them hold the newest data.

use crate::approval::SEPARATED;
use crate::records::{contents, is_live, share_data};
use shoal_api_types::backup::Source;
use std::cmp::Reverse;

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
