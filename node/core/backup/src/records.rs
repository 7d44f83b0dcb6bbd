//! The stored sources: how they follow the labels, and which of them have the same data.

use crate::wanted::Wanted;
use crate::{approval, history};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{Source, SourceKind, Subject};
use shoal_raft_objects::BackupSource;
use std::collections::BTreeSet;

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
