//! Advice on data that has no backup: one entry for each stack. What a label's backup omits is the problem `backup-partial`.

use crate::backups::Backups;
use crate::codes::{BACKUP_ENDED, DATA_MISSING, DATA_UNPROTECTED};
use shoal_api_types::backup::{SourceKind, Subject};
use shoal_api_types::problems::{CLUSTER_SOURCE, Problem, ProblemKind};
use shoal_node_core_backup::scope::OMITS_FOLDERS;
use shoal_node_core_backup::{coverage, services};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

const NAMES_MAX: usize = 5;
const ADD_TARGET: &str = "shoal backup target add --default --key-file FILE NAME URL";
const DISPOSABLE: &str = "if the data is not needed, set the label shoal.data=disposable";

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Gap {
    /// No target can save it.
    Mounts,
    Backup,
    /// An earlier release began its backups.
    Scope,
}

/// `all` is the data of plain containers.
pub(crate) fn advice(backups: &Backups, state: Option<&State>, mut all: Vec<Subject>) -> Vec<Problem> {
    if let Some(state) = state {
        all.extend(
            services::sets(state)
                .iter()
                .filter(|set| !set.lacks_data)
                .map(|set| set.valued()),
        );
    }
    // By stack.
    let mut found: BTreeMap<(&str, Gap), BTreeSet<&str>> = BTreeMap::new();
    for data in &all {
        let coverage = coverage::of_data(data, backups.sources.iter().map(|record| &record.source));
        let mut subjects = coverage.sources.iter().map(|source| &source.subject);
        let is_handled = subjects.any(|own| {
            (own.dump || !own.allows_partial)
                && own.members.iter().any(|member| data.members.contains(member))
        });
        if !coverage.omitted.is_empty() && !is_handled {
            let gap = match () {
                _ if coverage.omitted.len() <= data.skipped.len() => Gap::Mounts,
                _ if coverage.sources.iter().any(|source| source.subject.omits_folders) => Gap::Scope,
                _ => Gap::Backup,
            };
            found.entry((&data.stack, gap)).or_default().insert(&data.owner);
        }
    }
    let advise = |((stack, gap), names): ((&str, Gap), BTreeSet<&str>)| {
        let mut list = Vec::from_iter(names.iter().copied().take(NAMES_MAX)).join(", ");
        if names.len() > NAMES_MAX {
            list += &format!(" and {} others", names.len() - NAMES_MAX);
        }
        let (topic, reason, remedy) = match gap {
            Gap::Backup => ("backup", format!("data of {list} has no backup"), remedy(backups)),
            Gap::Scope => (
                "scope",
                format!("the host folders of {list} have no backup"),
                OMITS_FOLDERS.into(),
            ),
            Gap::Mounts => (
                "mounts",
                format!("data of {list} cannot be backed up: it is in an anonymous or external volume"),
                "keep it in a named local volume or host folder".into(),
            ),
        };
        let name = names.first().copied().unwrap_or_default();
        let is_service = all
            .iter()
            .any(|data| data.owner == name && data.kind == SourceKind::Service);
        Problem {
            // Every user sees the kind `cluster`, whatever the stack.
            kind: if is_service {
                ProblemKind::Service
            } else {
                ProblemKind::Container
            },
            id: format!("data/{stack}/{topic}"),
            name: name.into(),
            stack: stack.into(),
            source: CLUSTER_SOURCE.into(),
            hint: format!("{remedy}; {DISPOSABLE}"),
            ..DATA_UNPROTECTED.because(reason)
        }
    };
    found.into_iter().map(advise).collect()
}

/// Unlike data that never had a backup, this is a problem: nobody has asked for it.
pub fn ended_backup(node_id: &str, data: &Subject) -> Problem {
    Problem {
        id: format!("data/{node_id}/{}/ended", data.owner),
        kind: ProblemKind::Container,
        name: data.owner.clone(),
        stack: data.stack.clone(),
        hint: format!("unless there is a default target: {ADD_TARGET}; {DISPOSABLE}"),
        ..BACKUP_ENDED.because("its backups ended when its host joined or left a swarm")
    }
}

/// For a plain container, which a user can start without its disk.
pub fn changed_mount(node_id: &str, data: &Subject, point: &str) -> Problem {
    let name = &data.owner;
    Problem {
        id: format!("data/{node_id}/{name}/mount"),
        kind: ProblemKind::Container,
        name: name.clone(),
        stack: data.stack.clone(),
        detail: format!("the mount at {point} has changed"),
        hint: format!(
            "mount the disk and run `shoal restart {name}`, or accept the present files with `shoal backup run --reset {name}`"
        ),
        ..DATA_MISSING
            .because("a host folder shows other files than before: check first that the disk is mounted")
    }
}

fn remedy(backups: &Backups) -> String {
    match backups.targets.first() {
        None => ADD_TARGET.into(),
        Some(_) if backups.targets.iter().any(|target| target.default) => "shoal data ls".into(),
        Some(target) => format!("shoal backup target update --default {}", target.name),
    }
}
