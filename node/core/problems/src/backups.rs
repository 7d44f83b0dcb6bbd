//! The problems of scheduled backups and their targets.

use crate::codes::*;
use crate::host;
use shoal_api_types::backup::{
    Failure, FailureKind, JobError, PauseReason, Source, SourceKind, SourceStatus,
};
use shoal_api_types::durations::human;
use shoal_api_types::labels::{BACKUP, backup_targets, check_target_name};
use shoal_api_types::problems::{Problem, ProblemKind};
use shoal_node_core_access::stack_of;
use shoal_node_core_backup::records::never_saved;
use shoal_raft_objects::{BackupSource, BackupTarget, Time};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) const PARTIAL_HINT: &str =
    "keep the data in a named volume, or accept this with the label shoal.volumes.allow-partial=true";

#[derive(Default)]
pub struct Backups {
    pub targets: Vec<Arc<BackupTarget>>,
    pub sources: Vec<Arc<BackupSource>>,
    /// The nodes that cannot run backups, by id.
    pub unfit_nodes: BTreeMap<String, JobError>,
}

/// The problems of the label `shoal.backup`, should its targets not exist. A worker does not know the targets, so it reports
/// these for each labelled container, and [`Backups::refutes`] decides.
pub(crate) fn if_unknown(targets: &str, object: Problem) -> Vec<Problem> {
    let of_target = |target: &str| {
        let found = Problem {
            hint: "shoal backup target ls".into(),
            ..BACKUP_TARGET_UNKNOWN.because(unknown_reason(target))
        };
        of_object(&object, "backup-target", found)
    };
    backup_targets(targets).into_iter().map(of_target).collect()
}

fn unknown_reason(target: &str) -> String {
    match check_target_name(target) {
        Ok(()) => format!("it is not backed up: there is no target {target}"),
        Err(_) => format!("it is not backed up: the label {BACKUP} should be the name of a target"),
    }
}

impl Backups {
    pub(crate) fn refutes(&self, found: &Problem) -> bool {
        found.code == BACKUP_TARGET_UNKNOWN.0
            && self
                .targets
                .iter()
                .any(|target| found.reason == unknown_reason(&target.name))
    }

    pub(crate) fn of_node(&self, id: &str, name: &str) -> Option<Problem> {
        let error = self.unfit_nodes.get(id)?;
        let found = Problem {
            detail: error.to_string(),
            hint: "shoal backup target ls names the remedy, and checks again".into(),
            ..BACKUP_UNAVAILABLE.because(cause(error.kind))
        };
        Some(host::on_node(host::about("backups", found), id, name))
    }

    /// Advice: the shorter retentions and the backups of former data that await an admin.
    pub(crate) fn held_retentions(&self, state: Option<&State>) -> Vec<Problem> {
        let advise = |source: &Source| {
            [
                ("keep", crate::history::shorter_keep(source)),
                ("former", crate::history::former_data(source)),
            ]
            .map(|(topic, found)| {
                found.map(|found| Problem {
                    source: shoal_api_types::problems::CLUSTER_SOURCE.into(),
                    ..of_object(&object(source, state), topic, found)
                })
            })
        };
        self.sources
            .iter()
            .flat_map(|record| advise(&record.source))
            .flatten()
            .collect()
    }

    /// `state` is `None` on a single host.
    pub(crate) fn problems(&self, state: Option<&State>, wall: Time) -> Vec<Problem> {
        let now = timestamp(wall.0).unwrap_or_default();
        let statuses = shoal_node_core_backup::statuses(&self.targets, &self.sources, now);
        let mut all: Vec<_> = self
            .targets
            .iter()
            .filter_map(|target| paused(target, &statuses))
            .collect();
        for status in statuses.iter().filter(|status| status.source.active) {
            let (source, object) = (&status.source, object(&status.source, state));
            let topics = [
                ("run", last_run(status, now.seconds)),
                (
                    "check",
                    source
                        .check_failure
                        .as_ref()
                        .map(|failure| failed_check(source, failure)),
                ),
                (
                    "retention",
                    source
                        .retention_failure
                        .as_ref()
                        .map(|failure| failed_retention(source, failure)),
                ),
                ("size", crate::history::shrunk(source)),
                ("partial", unsaved(source).or_else(|| partial(source))),
            ];
            all.extend(
                topics
                    .into_iter()
                    .filter_map(|(topic, found)| Some(of_object(&object, topic, found?))),
            );
        }
        // After a recovery, containers are created only once their data is back.
        let is_open = |status: &&SourceStatus| {
            let source = &status.source;
            source.awaits_restore
                && !source.active
                && source.subject.kind == SourceKind::Container
                && status.paused != Some(PauseReason::Existing)
        };
        all.extend(statuses.iter().filter(is_open).filter_map(|status| {
            let (source, mut found) = (&status.source, last_run(status, now.seconds)?);
            found.hint += &format!(
                ", or to delete its backups: shoal backup rm {}/{}",
                source.target, source.name
            );
            Some(of_object(&object(source, state), "run", found))
        }));
        for service in state.iter().flat_map(|state| state.services().iter()) {
            let label = |key: &str| service.spec.labels.get(key).map(String::as_str);
            all.extend(label(BACKUP).into_iter().flat_map(|target| {
                let object = Problem {
                    id: format!("service/{}", service.id),
                    kind: ProblemKind::Service,
                    name: service.spec.name.clone(),
                    object_id: service.id.to_string(),
                    stack: stack_of(label).unwrap_or_default().into(),
                    ..Problem::default()
                };
                if_unknown(target, object)
            }));
        }
        all
    }
}

fn object(source: &Source, state: Option<&State>) -> Problem {
    let subject = &source.subject;
    let (kind, name, service) = match subject.kind {
        SourceKind::Service => (
            ProblemKind::Service,
            &subject.owner,
            state.and_then(|state| state.service_named(&subject.owner)),
        ),
        SourceKind::Container => (ProblemKind::Container, &subject.owner, None),
        SourceKind::Cluster => (ProblemKind::Cluster, &source.name, None),
    };
    Problem {
        id: format!("backup/{}/{}", source.target, source.name),
        kind,
        name: name.clone(),
        object_id: service.map(|service| service.id.to_string()).unwrap_or_default(),
        node: subject.node.clone(),
        stack: subject.stack.clone(),
        ..Problem::default()
    }
}

/// One problem for the whole target, which becomes an error once a backup is overdue.
fn paused(target: &BackupTarget, statuses: &[SourceStatus]) -> Option<Problem> {
    let name = &target.name;
    let why = match target.paused? {
        PauseReason::User => "an admin paused it",
        PauseReason::Existing => "it had backups when it was added",
        PauseReason::Restored => "this cluster was recovered from a backup, or copied from another server",
    };
    let is_overdue = statuses
        .iter()
        .any(|status| status.overdue && status.source.target == *name);
    Some(Problem {
        id: format!("backup/{name}"),
        name: name.clone(),
        hint: format!("if no other cluster uses the target: shoal backup resume {name}"),
        ..BACKUP_PAUSED
            .error_if(is_overdue)
            .because(format!("nothing is backed up to {name}, because {why}"))
    })
}

fn last_run(status: &SourceStatus, now: i64) -> Option<Problem> {
    let source @ Source { name, target, .. } = &status.source;
    let last = source
        .last
        .as_ref()
        .map_or("there is no good backup yet".into(), |last| {
            format!(
                "the last good backup is {} old",
                human(now - last.time.seconds).to_lowercase()
            )
        });
    if source.awaits_approval() {
        return Some(Problem {
            hint: format!(
                "if the node may have the target's credentials: shoal backup approve {target}/{name}"
            ),
            ..BACKUP_UNAPPROVED.because(format!(
                "it is not backed up to {target}: it is on a restricted worker"
            ))
        });
    } else if source.awaits_restore {
        return Some(Problem {
            hint: format!("shoal data restore {name}"),
            ..BACKUP_NOT_RESTORED.because(format!(
                "the data of {name} was not restored from {target}; {last}"
            ))
        });
    } else if status.paused.is_some() {
        return None;
    }
    let run = format!("shoal backup run {name}");
    let Some(failure) = &source.failure else {
        return status.overdue.then(|| Problem {
            hint: run,
            ..BACKUP_OVERDUE.because(format!(
                "the backup of {name} to {target} is long past its time; {last}"
            ))
        });
    };
    let (code, hint) = match failure.kind {
        FailureKind::Restic => (
            RESTIC_MISSING,
            "shoal backup target ls names the nodes that need restic".into(),
        ),
        FailureKind::Damaged => (BACKUP_DAMAGED, format!("shoal backup repair {name}")),
        FailureKind::Credentials => (
            BACKUP_FAILED,
            format!("shoal backup target update --credentials-file FILE {target}"),
        ),
        // The last snapshot cannot bring back a volume that it lacks.
        FailureKind::Discontinued if never_saved(source).any(|item| source.identities.contains_key(item)) => {
            (
                BACKUP_FAILED,
                format!(
                    "to accept the new data: shoal backup run --reset {name}; to find an earlier version: shoal data ls {name}"
                ),
            )
        }
        FailureKind::Discontinued => (
            BACKUP_FAILED,
            format!("shoal data restore {name}, or to accept the new data: shoal backup run --reset {name}"),
        ),
        FailureKind::Locked => (BACKUP_FAILED, after_lock(&run)),
        _ => (BACKUP_FAILED, run),
    };
    let last = match source.lacks_dump() {
        true => format!("{last}, and has the files but no dump"),
        false => last,
    };
    let reason = format!("{name} to {target}: {}; {last}", cause(failure.kind));
    Some(failed(code.because(reason), failure, hint))
}

fn failed_check(source: &Source, failure: &Failure) -> Problem {
    let Source { name, target, .. } = source;
    let (code, command) = match failure.kind {
        FailureKind::Damaged => (BACKUP_DAMAGED, "repair"),
        _ => (BACKUP_CHECK_FAILED, "check --read-all"),
    };
    let reason = format!("the check of {name} at {target} failed: {}", cause(failure.kind));
    let command = format!("shoal backup {command} {name}");
    let hint = match failure.kind {
        FailureKind::Locked => after_lock(&command),
        _ => command,
    };
    failed(code.because(reason), failure, hint)
}

fn failed_retention(source: &Source, failure: &Failure) -> Problem {
    let reason = format!("old backups could not be removed: {}", cause(failure.kind));
    let hint = match failure.kind {
        FailureKind::Locked => after_lock(&format!("shoal backup run {}", source.name)),
        _ => "if the target refuses deletion: shoal backup target update --append-only TARGET".into(),
    };
    failed(BACKUP_RETENTION_FAILED.because(reason), failure, hint)
}

/// Each job removes the locks that have expired.
fn after_lock(command: &str) -> String {
    format!(
        "wait until the job that holds the lock ends, or 30 minutes if its node went down, then: {command}"
    )
}

fn unsaved(source: &Source) -> Option<Problem> {
    let path = &source.unsaved().next()?.path;
    Some(Problem {
        detail: Vec::from_iter(source.unsaved().map(|one| one.message.as_str())).join("; "),
        hint: format!(
            "remove the cause and run `shoal backup run {}`, or list the path in the container in the label shoal.backup.exclude",
            source.name
        ),
        ..BACKUP_PARTIAL.because(format!("its backup could not copy the host path {path}"))
    })
}

fn partial(Source { subject, .. }: &Source) -> Option<Problem> {
    let (reason, hint) = match subject.kind {
        SourceKind::Cluster => (
            "its backup lacks images that no registry has",
            "build or load them again, then: shoal backup run cluster",
        ),
        _ if subject.dump => (
            "its backup is only a dump, but it has several writable mounts",
            "save the files too with the label shoal.backup.scope=all, or accept this with shoal.volumes.allow-partial=true",
        ),
        _ if subject.skipped.iter().any(|mount| mount.starts_with("host path")) => (
            "its backup leaves out a host path",
            "save it with the label shoal.backup.scope=all, or accept this with shoal.volumes.allow-partial=true",
        ),
        _ => ("its backup leaves out a writable mount", PARTIAL_HINT),
    };
    (!subject.allows_partial && !subject.skipped.is_empty()).then(|| Problem {
        detail: subject.skipped.join("; "),
        hint: hint.into(),
        ..BACKUP_PARTIAL.because(reason)
    })
}

fn failed(found: Problem, failure: &Failure, hint: String) -> Problem {
    Problem {
        detail: failure.message.clone(),
        since: Some(failure.since),
        hint,
        ..found
    }
}

fn cause(kind: FailureKind) -> &'static str {
    match kind {
        FailureKind::Config => "a label is invalid, or there is nothing to back up",
        FailureKind::Node => "the node is down or did not accept the job",
        FailureKind::Restic => "the node has no restic, or one that is too old",
        FailureKind::Credentials => "the target refused the credentials or the key",
        FailureKind::Target => "the target is unreachable, too slow or not mounted",
        FailureKind::TargetFull => "the target is full",
        FailureKind::Locked => "the repository is locked",
        FailureKind::Damaged => "the repository is damaged or gone",
        FailureKind::Dump => "the dump command failed",
        FailureKind::Point => "no consistent point of the volumes could be taken",
        FailureKind::Discontinued => {
            "a volume or folder is missing or outdated, was recreated or has lost its disk"
        }
        FailureKind::NotEmpty | FailureKind::Other => "an error occurred",
    }
}
