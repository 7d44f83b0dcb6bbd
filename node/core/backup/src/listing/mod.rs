//! The list of `shoal data ls`. Every snapshot, standby copy and kept version appears, also if its services are gone.
//!
//! Viewers read it, so it quotes no error.

mod protection;
#[cfg(test)]
mod tests;
mod unused;

use crate::coverage;
use crate::records::{contents, is_same};
use crate::sets::{Set, below};
use crate::{restoring, retention, services};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{
    DUMP_ITEM, DataProtection, DataStatus, KeptCopy, ListedKind, ListedVersion, STANDBY_VERSION, Source,
    SourceKind, SourceStatus, StoredSnapshot,
};
use shoal_api_types::swarm::StandbyStatus;
use shoal_api_types::volume::Volume;
use shoal_node_core_cluster::data;
use shoal_raft_store::State;
use std::cmp::Reverse;
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Facts {
    /// Empty on a single host.
    pub state: State,
    pub containers: Vec<Set>,
    pub sources: Vec<SourceStatus>,
    pub standbys: Vec<StandbyStatus>,
    pub kept: Vec<KeptCopy>,
    /// The volumes that no container has, each after the name of its node.
    pub unused: Vec<(String, Volume)>,
    /// The ids of the nodes that are down.
    pub down: BTreeSet<String>,
    /// The sets of containers at whose folders a mount has changed, each after the id of its node.
    pub displaced: BTreeSet<(String, String)>,
}

/// A set whose snapshots are still to be added.
#[derive(Default)]
pub struct Entry {
    status: DataStatus,
    /// The names of its members as replicas.
    replicas: Vec<String>,
    pub sources: Vec<Source>,
}

/// The sets that `name` means, or all if it is empty.
pub fn entries(facts: &Facts, name: &str) -> Vec<Entry> {
    let mut all = Vec::new();
    for data in data::sets(&facts.state) {
        let mut entry = Entry::new(facts, &services::set(&facts.state, &data), data.removed);
        let status = &mut entry.status;
        status.notes.extend(
            data.missing
                .iter()
                .map(|item| format!("{item} is missing on {}", status.node)),
        );
        status.notes.extend(unused::outdated(facts, &status.contents));
        if data.node.is_some() && status.node.is_empty() {
            status.notes.push("its node was removed".into());
        }
        entry.replicas.extend(
            data.members
                .iter()
                .map(|(service, slot)| format!("{service}.{slot}")),
        );
        all.push(entry);
    }
    all.extend(facts.containers.iter().map(|set| Entry::new(facts, set, false)));
    for status in &facts.sources {
        add_source(&mut all, status);
    }
    for standby in &facts.standbys {
        add_standby(&mut all, standby);
    }
    for (node, volume) in facts.unused.iter().chain(&unused::left_behind(&facts.state)) {
        unused::add(&mut all, facts, node, volume);
    }
    for copy in &facts.kept {
        add_kept(&mut all, copy);
    }
    let sources = Vec::from_iter(facts.sources.iter().map(|status| status.source.clone()));
    let foreign = services::foreign_sources(&facts.state, &sources, name);
    all.retain(|entry| {
        name.is_empty()
            || entry.has_name(name.trim_end_matches('/'))
            || entry.sources.iter().any(|source| foreign.contains(&source))
    });
    all.sort_by_cached_key(|entry| (entry.status.stack.clone(), entry.status.name.clone()));
    all
}

/// The active sources that save a container's data. It has none of its own if another container has the same volumes.
pub fn savers(facts: &Facts, container: &str) -> Vec<Source> {
    let sets = facts.containers.iter();
    let own = sets.filter(|set| set.members.iter().any(|member| member == container));
    own.flat_map(|set| Entry::new(facts, set, false).sources)
        .collect()
}

impl From<DataStatus> for Entry {
    fn from(status: DataStatus) -> Self {
        Self {
            status,
            ..Self::default()
        }
    }
}

impl Entry {
    fn new(facts: &Facts, set: &Set, removed: bool) -> Self {
        let replicas: Vec<_> = set.owners.iter().map(|owner| owner.source.clone()).collect();
        let coverage = coverage::of(set, facts.sources.iter().map(|status| &status.source));
        let covers = |status: &&SourceStatus| coverage.sources.iter().any(|own| is_same(own, &status.source));
        let backups: Vec<_> = facts.sources.iter().filter(covers).collect();
        let is_service = set.kind == SourceKind::Service;
        let standby = facts
            .standbys
            .iter()
            .find(|own| is_service && replicas.contains(&own.replica));
        let (mut protection, mut notes) = match removed {
            true => (DataProtection::Unused, Vec::new()),
            false => protection::judge(set.is_disposable(), &coverage.omitted, &backups, standby),
        };
        notes.extend(
            coverage
                .dumped
                .iter()
                .map(|item| format!("{item} is backed up only as a dump")),
        );
        if protection == DataProtection::Protected && !coverage.added.is_empty() {
            protection = DataProtection::Pending;
        }
        notes.extend(
            coverage
                .added
                .iter()
                .map(|item| format!("{item} is new since the last backup")),
        );
        notes.extend(set.exclusions().filter(|_| !backups.is_empty()));
        if protection == DataProtection::Unprotected {
            notes.extend(
                set.uncovered
                    .iter()
                    .map(|mount| format!("cannot be backed up: {mount}")),
            );
        }
        if !is_service && facts.displaced.contains(&(set.node_id.clone(), set.name.clone())) {
            protection = DataProtection::Stale;
            notes.push(
                "a mount has changed at its host folder, so its backups fail: see `shoal status`".into(),
            );
        }
        if facts.down.contains(&set.node_id) {
            notes.push(format!("its node {} is down", set.node));
        }
        let live = ListedVersion {
            id: ListedKind::Live.name().into(),
            location: set.node.clone(),
            contents: set.items().cloned().collect(),
            ..ListedVersion::default()
        };
        // Only the source's name tells containers of one name on several nodes apart.
        let mut names = coverage.sources.iter().map(|source| &source.name);
        let name = names.find(|name| !is_service && name.split('@').next() == Some(set.name.as_str()));
        let status = DataStatus {
            name: name.unwrap_or(&set.name).clone(),
            stack: set.stack.clone(),
            is_service,
            members: set.members.clone(),
            node: set.node.clone(),
            contents: set.items().chain(&set.absent).cloned().collect(),
            protection,
            targets: Vec::new(),
            notes,
            versions: Vec::from_iter((!set.lacks_data && !live.contents.is_empty()).then_some(live)),
        };
        // Another stack's snapshots of a shared volume are not for this one's users to see.
        let own = coverage
            .sources
            .iter()
            .filter(|source| source.subject.stack == set.stack);
        Self {
            status,
            replicas,
            sources: own.map(|source| (*source).clone()).collect(),
        }
    }

    fn has_name(&self, name: &str) -> bool {
        let status = &self.status;
        let own = [&status.name, &status.stack]
            .into_iter()
            .chain(&status.members)
            .chain(&status.contents);
        let former = self
            .sources
            .iter()
            .flat_map(|source| [&source.name, &source.subject.owner]);
        let is_source =
            |source: &Source| name.split_once('/') == Some((source.target.as_str(), source.name.as_str()));
        self.sources.iter().any(is_source)
            || (!name.is_empty() && own.chain(&self.replicas).chain(former).any(|own| own == name))
    }

    /// `read` returns the snapshots of a source's repository. Without them, only the last good one is listed.
    pub fn finish<'a>(self, read: impl Fn(&Source) -> Option<&'a [StoredSnapshot]>) -> DataStatus {
        let mut status = self.status;
        tell_kept_apart(&mut status.versions);
        for source in &self.sources {
            let version = |id: &str, time: Timestamp, bytes: u64| ListedVersion {
                id: id.into(),
                kind: ListedKind::Snapshot,
                time: Some(time),
                location: source.target.clone(),
                bytes: Some(bytes),
                ..ListedVersion::default()
            };
            match read(source) {
                Some(all) => status
                    .versions
                    .extend(retention::good(source, all).map(|snapshot| {
                        let files = snapshot.volumes.iter().cloned().chain(snapshot.folders());
                        ListedVersion {
                            contents: files.chain(snapshot.dump.then(|| DUMP_ITEM.to_owned())).collect(),
                            run: snapshot.run().unwrap_or_default().into(),
                            ..version(&snapshot.id, snapshot.time, snapshot.bytes)
                        }
                    })),
                None => status.versions.extend(
                    source
                        .last
                        .iter()
                        .map(|last| version(&last.snapshot, last.time, last.bytes)),
                ),
            }
            if source.active && !status.targets.contains(&source.target) {
                status.targets.push(source.target.clone());
            }
        }
        status
            .versions
            .sort_by_key(|version| version.time.map(|time| Reverse(time.unix_nanos())));
        status
    }
}

/// Adds the node to the ids that several of a set's kept versions have.
fn tell_kept_apart(versions: &mut [ListedVersion]) {
    let ids = Vec::from_iter(versions.iter().map(|version| version.id.clone()));
    for version in versions {
        if version.kind == ListedKind::Kept && ids.iter().filter(|id| **id == version.id).count() > 1 {
            version.id = restoring::kept_id_on(&version.id, &version.location);
        }
    }
}

/// The first entry that `fits` exactly (`true`), or the only one that fits at all, or else a new one.
fn place(
    all: &mut Vec<Entry>,
    fits: impl Fn(&Entry) -> Option<bool>,
    new: impl FnOnce() -> DataStatus,
) -> &mut Entry {
    let exact = all.iter().position(|entry| fits(entry) == Some(true));
    let mut possible = (0..all.len()).filter(|index| fits(&all[*index]).is_some());
    let found = exact.or_else(|| possible.next().filter(|_| possible.next().is_none()));
    let index = found.unwrap_or_else(|| {
        all.push(new().into());
        all.len() - 1
    });
    &mut all[index]
}

/// For a series that has ended, or whose containers are unknown.
fn add_source(all: &mut Vec<Entry>, status: &SourceStatus) {
    let (source, subject) = (&status.source, &status.source.subject);
    let is_listed = all
        .iter()
        .flat_map(|entry| &entry.sources)
        .any(|other| is_same(other, source));
    if subject.kind == SourceKind::Cluster || is_listed {
        return;
    }
    let is_service = subject.kind == SourceKind::Service;
    let fits = |entry: &Entry| {
        let own = &entry.status;
        let is_named = own.name == source.name || entry.replicas.contains(&source.name);
        let has_data = own.node == subject.node && contents(subject).any(|item| own.contents.contains(item));
        let is_elsewhere = !is_service && source.active && own.node != subject.node;
        (own.stack == subject.stack && !is_elsewhere && (is_named || has_data)).then_some(is_named)
    };
    let entry = place(all, fits, || DataStatus {
        name: source.name.clone(),
        stack: subject.stack.clone(),
        is_service,
        members: subject.members.clone(),
        node: subject.node.clone(),
        contents: contents(subject).cloned().collect(),
        protection: DataProtection::Unused,
        ..DataStatus::default()
    });
    let own = &mut entry.status;
    let is_open = matches!(
        own.protection,
        DataProtection::Unused | DataProtection::Unprotected
    );
    if is_open && (source.active || source.awaits_restore) {
        let (protection, notes) = protection::judge(false, &source.omissions(), &[status], None);
        own.protection = protection;
        own.notes.extend(notes);
    }
    entry.sources.push(source.clone());
}

fn add_standby(all: &mut Vec<Entry>, standby: &StandbyStatus) {
    let Some(point) = &standby.point else { return };
    let fits = |entry: &Entry| {
        let own = &entry.status;
        let is_named = own.name == standby.replica || entry.replicas.contains(&standby.replica);
        (own.is_service && own.stack == standby.stack && is_named).then_some(true)
    };
    let entry = place(all, fits, || DataStatus {
        name: standby.replica.clone(),
        stack: standby.stack.clone(),
        is_service: true,
        members: vec![standby.service.clone()],
        contents: standby.volumes.clone(),
        protection: DataProtection::Unused,
        ..DataStatus::default()
    });
    entry.status.versions.push(ListedVersion {
        id: STANDBY_VERSION.into(),
        kind: ListedKind::Standby,
        time: Some(point.taken_at),
        location: standby.standby.clone(),
        bytes: Some(point.total_bytes),
        contents: standby.volumes.clone(),
        run: String::new(),
    });
}

fn add_kept(all: &mut Vec<Entry>, copy: &KeptCopy) {
    let fits = |entry: &Entry| {
        let own = &entry.status;
        let is_local = own.node == copy.node;
        // A service leaves its old data behind in a failover or a move.
        let has_moved = own.is_service && (copy.stack.is_empty() || copy.stack == own.stack);
        let has_data = own.contents.iter().any(|item| below(item, &copy.name).is_some());
        (has_data && (is_local || has_moved)).then_some(is_local)
    };
    let entry = place(all, fits, || DataStatus {
        name: copy.name.clone(),
        stack: copy.stack.clone(),
        node: copy.node.clone(),
        contents: vec![copy.name.clone()],
        protection: DataProtection::Unused,
        ..DataStatus::default()
    });
    let (status, id) = (&mut entry.status, copy.version());
    let item = format!("{}/{}", copy.name, copy.path)
        .trim_end_matches('/')
        .to_owned();
    if let Some(version) = status
        .versions
        .iter_mut()
        .find(|version| version.id == id && version.location == copy.node)
    {
        version.contents.push(item);
        return;
    }
    status.notes.extend(copy.expires.map(|time| {
        format!(
            "{id} expires at {}, or when its disk is full",
            Timestamp::from_unix(time.seconds, 0)
        )
    }));
    status.versions.push(ListedVersion {
        id,
        kind: ListedKind::Kept,
        time: Some(Timestamp::from_unix(copy.until, 0)),
        location: copy.node.clone(),
        contents: vec![item],
        ..ListedVersion::default()
    });
}
