//! Has a node fill the new copies of a chosen version while the services still run.

use super::Order;
use super::choice::Choice;
use super::meaning::{has, items};
use crate::Scheduler;
use crate::dispatch::{ATTEMPTS_MAX, is_unequipped};
use crate::progress::Progress;
use crate::turns::Work;
use shoal_api_backend::{ClusterNode, Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{
    DISK_FAILED, FailureKind, Fill, Job, JobError, JobReport, Operation, Origin, Replace, Repository,
    RestorePlan, RestoreStep, SourceKind, Subject, VersionJob,
};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_cluster::keys::Key;
use shoal_node_core_cluster::volumes::records;
use shoal_raft_objects::{BackupTarget, CopyState};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::path::Path;

impl Scheduler {
    /// Adds the choice's step to `plan`, also if it fails on its node. Returns the report of an earlier release's node, which has
    /// switched already.
    pub(super) async fn fill(
        &self,
        order: &Order,
        choice: &Choice,
        is_alone: bool,
        plan: &mut RestorePlan,
        progress: &Progress,
    ) -> Result<Option<JobReport>> {
        let (home, may_leave) = (&choice.subject.node_id, self.may_leave(order, choice));
        let mut failure = format!("{DISK_FAILED}, or does not respond");
        if !(may_leave && self.has_hung_disk(home)) {
            match Box::pin(self.fill_best(order, choice, is_alone, false, plan, progress)).await {
                Err(error)
                    if may_leave
                        && error.message.contains(DISK_FAILED)
                        && plan.steps.last().is_some_and(|step| step.node_id == *home) =>
                {
                    plan.steps.pop();
                    failure = error.message;
                }
                result => return result,
            }
        }
        let failure = format!("on {}, {failure}", self.node_name(home));
        progress.report(&choice.name, format!("WARNING: {failure}; choosing another node"));
        let filled = Box::pin(self.fill_best(order, choice, is_alone, true, plan, progress)).await;
        filled.map_err(|error| error.context(failure))
    }

    /// With `leaves`, on another node than the one that has the data.
    async fn fill_best(
        &self,
        order: &Order,
        choice: &Choice,
        is_alone: bool,
        leaves: bool,
        plan: &mut RestorePlan,
        progress: &Progress,
    ) -> Result<Option<JobReport>> {
        let (name, subject) = (&choice.name, &choice.subject);
        let (mut _turn, mut target, mut last_error) = (None, None, None);
        if let Some(backup) = &choice.backup {
            if !order.request.dry_run {
                let turn = progress.wait_for(&self.turns, &backup.source, Work::Read);
                _turn = Some(order.while_wanted(progress, turn).await?);
            }
            target = Some(self.target(&backup.source.target).await?);
        } else if !order.request.path.is_empty() && choice.origin != Origin::Empty {
            return Err(Error::invalid(
                "a single path is restored only from a snapshot: fetch it with -o, or copy the version with --as",
            ));
        }
        let destinations = match order.is_beside() {
            true => {
                self.survey_beside(order, choice, is_alone).await?;
                vec![self.beside(order, choice, is_alone, plan)?]
            }
            false => self.destinations(order, choice, plan, leaves, progress).await?,
        };
        if !order.is_beside() {
            self.check_losses(order, choice, progress).await?;
        }
        let is_placed = subject.kind == SourceKind::Service
            && !order.is_beside()
            && self
                .state()?
                .is_some_and(|state| state.service_named(&subject.owner).is_some());
        for (rank, (node, names)) in destinations.into_iter().take(ATTEMPTS_MAX).enumerate() {
            // A failure must not spread the password over all workers.
            let assigned = rank == 0 && (is_placed || order.node.is_some());
            let repository = match choice.backup.as_ref().zip(target.as_ref()) {
                Some((backup, target)) => self.keys_for(
                    &node.id,
                    target,
                    Key::Restore {
                        source: &backup.source,
                        assigned,
                    },
                ),
                None => Ok(Repository::default()),
            };
            let step = self.step(order, choice, &node, names)?;
            let job = match (repository, self.operation(order, plan.id, &step, &node)) {
                (Ok(repository), Ok(operation)) => Job {
                    repository,
                    operation,
                },
                (Err(error), _) | (_, Err(error)) => {
                    last_error.get_or_insert(Error::conflict(error.message));
                    continue;
                }
            };
            let version = match &choice.origin {
                Origin::Snapshot(id) => format!("snapshot {id:.8}"),
                Origin::Kept(_) => "the kept version".into(),
                Origin::Standby(_) => "the standby's copy".into(),
                Origin::Empty => "the empty version".into(),
            };
            let verb = match order.replace {
                _ if order.request.dry_run => "would restore",
                Replace::Discard => "verifying",
                _ => "restoring",
            };
            let time = Timestamp::from_unix(choice.time.seconds, 0);
            progress.report(name, format!("{verb} {version} of {time} on {}", node.name));
            if order.request.dry_run {
                plan.steps.push(step);
                return Ok(None);
            }
            let is_final = matches!(job.operation, Operation::Restore { .. });
            if is_final {
                order.begin_change(progress)?;
            }
            match self.jobs.run_on(&node.id, job).await {
                Ok(report) => {
                    plan.steps.push(RestoreStep {
                        deferred: report.versions.deferred,
                        ..step
                    });
                    return Ok(is_final.then_some(report));
                }
                Err(error)
                    if target
                        .as_ref()
                        .is_some_and(|target| is_unequipped(&error, target)) =>
                {
                    last_error = Some(api_error(error))
                }
                Err(error) => {
                    if let Some(backup) = &choice.backup {
                        self.note_damage(&backup.source, &error).await;
                    }
                    let error = explain(order, &step, &node, error);
                    plan.steps.push(step);
                    return Err(error);
                }
            }
        }
        Err(last_error.unwrap_or_else(|| {
            Error::unavailable(format!(
                "each suitable node gets the data of another replica: add a node for {name}"
            ))
        }))
    }

    /// Names the live files that the version will not bring back, and refuses to lose them or any backups.
    async fn check_losses(&self, order: &Order, choice: &Choice, progress: &Progress) -> Result<()> {
        let (name, request) = (&choice.name, &order.request);
        let is_replaced = |location: &str| {
            choice
                .items
                .iter()
                .any(|item| Path::new(location).starts_with(Path::new(item).join(&choice.path)))
        };
        let targets = self.swarm.stored::<BackupTarget>().await?;
        if let Some(target) = targets.iter().find(|target| is_replaced(&target.url)) {
            return Err(Error::conflict(format!(
                "the backups in {} would be replaced with their folder: restore the paths beside them one by one, or use --as",
                target.url
            )));
        }
        let neighbours =
            order.meaning.others.iter().filter(|set| {
                order.replace != Replace::Refuse && set.subject.node_id == choice.subject.node_id
            });
        for other in neighbours {
            let is_successor = order.is_managed
                && order
                    .meaning
                    .stack
                    .as_ref()
                    .is_some_and(|stack| *stack != other.subject.stack)
                && other.subject.kind == SourceKind::Service;
            if let Some(ended) = choice
                .backup
                .as_ref()
                .filter(|backup| is_successor && !backup.source.active)
                && let Some(item) = choice.items.iter().find(|item| has(&other.subject, item))
            {
                return Err(Error::conflict(format!(
                    "{item} is now the data of {}: fetch a copy with --as, or replace it with `shoal data restore {item} --version {:.8}`",
                    other.name, ended.snapshot.id
                )));
            }
            let Some(folder) = other.subject.folders.iter().find(|folder| is_replaced(folder)) else {
                continue;
            };
            let is_named = order.meaning.item.is_some() || !choice.path.is_empty();
            match choice
                .items
                .iter()
                .find(|item| *item != folder && Path::new(folder).starts_with(item))
            {
                Some(outer) if !is_named => {
                    return Err(Error::conflict(format!(
                        "{outer} contains {folder}, the data of {}: restore single paths, or replace both with `shoal data restore {outer}`",
                        other.name
                    )));
                }
                _ => progress.report(
                    name,
                    format!("WARNING: this also replaces {folder}, the data of {}", other.name),
                ),
            }
        }
        let Some(backup) = &choice.backup else {
            return Ok(());
        };
        if backup.snapshot.lacks_dump() {
            let advice = format!("`shoal data ls {name}` lists those that have one");
            progress.report(
                name,
                format!("WARNING: this snapshot has the files but no dump: {advice}"),
            );
        }
        for lacked in backup.snapshot.lacks() {
            let Some(what) = lacked.strip_prefix("excluded ") else {
                continue;
            };
            let location = what
                .trim_start_matches("volume ")
                .trim_start_matches("host path ");
            if !is_replaced(location) {
                continue;
            } else if request.discard_live {
                return Err(Error::conflict(format!(
                    "--discard-live would delete {location}, which no snapshot has: restore without it, after freeing space"
                )));
            }
            progress.report(
                name,
                format!(
                    "{what} is excluded from backups, and is not restored: on the same node it stays as it is"
                ),
            );
        }
        if let Some(before) = backup
            .source
            .shrunk
            .first()
            .filter(|before| before.snapshot != backup.snapshot.id)
            .filter(|_| request.version.is_empty() && request.at.is_none())
        {
            let command = format!("shoal data restore {name} --version {:.8}", before.snapshot);
            progress.report(name, format!("WARNING: the data had shrunk sharply or was recreated before this snapshot; `{command}` restores it as it was"));
        }
        Ok(())
    }

    /// The folders whose present files may be replaced, and what becomes of replaced files.
    fn replaceable(
        &self,
        state: &State,
        order: &Order,
        choice: &Choice,
        node: &ClusterNode,
        names: &BTreeMap<String, String>,
    ) -> (Vec<String>, Replace) {
        let (subject, meaning) = (&choice.subject, &order.meaning);
        // A single host has no id that would tell it from the one that made the backup.
        let is_home = node.id == subject.node_id
            && choice
                .backup
                .as_ref()
                .is_none_or(|backup| backup.source.active || !backup.source.awaits_restore);
        let is_forced = order.replace == Replace::Expire && !is_home && may_force(subject, node);
        let is_own = |path: &&String| {
            // The set's own snapshot takes the place of the copy in an outer folder's.
            let is_enclosed = order
                .restored_folders
                .iter()
                .any(|(id, outer)| *id == node.id && outer != *path && Path::new(path).starts_with(outer));
            // A stack continues the data of the Compose project that it was.
            let is_heir = |other: &Subject| {
                (subject.kind, other.kind) == (SourceKind::Container, SourceKind::Service)
                    && !subject.stack.is_empty()
                    && other.stack == subject.stack
            };
            let is_taken = meaning.sets.iter().all(|set| !has(&set.subject, path))
                && meaning.others.iter().any(|set| {
                    set.subject.node_id == node.id && has(&set.subject, path) && !is_heir(&set.subject)
                });
            let record = records::get(state, path, &node.id.as_str().into());
            let is_substitute = record.is_some_and(|copy| copy.missing && !copy.reverted);
            let is_former = subject.kind == SourceKind::Service
                && record.is_some_and(|copy| copy.state == CopyState::Outdated);
            is_enclosed
                || (order.replace != Replace::Refuse
                    && (is_home || is_former || is_forced)
                    && !is_taken
                    && !is_substitute)
        };
        let own: Vec<_> = names
            .values()
            .filter(|name| name.starts_with('/'))
            .filter(is_own)
            .cloned()
            .collect();
        // Files of unknown origin never expire.
        let replace = if is_forced && !own.is_empty() {
            Replace::Keep
        } else {
            order.replace
        };
        (own, replace)
    }

    fn step(
        &self,
        order: &Order,
        choice: &Choice,
        node: &ClusterNode,
        names: BTreeMap<String, String>,
    ) -> Result<RestoreStep> {
        let (subject, backup, state) = (
            &choice.subject,
            choice.backup.as_ref(),
            self.state()?.unwrap_or_default(),
        );
        let (own_folders, replace) = self.replaceable(&state, order, choice, node, &names);
        let is_outdated = |name: &&String| {
            let record = records::get(&state, name, &node.id.as_str().into());
            node.id != subject.node_id && record.is_some_and(|copy| copy.state == CopyState::Outdated)
        };
        let outdated = names.values().filter(is_outdated).cloned().collect();
        let has_all =
            !order.is_beside() && choice.path.is_empty() && (order.is_whole() || items(subject).count() == 1);
        Ok(RestoreStep {
            name: choice.name.clone(),
            target: backup
                .map(|backup| backup.source.target.clone())
                .unwrap_or_default(),
            latest: backup
                .and_then(|backup| backup.latest.clone())
                .filter(|_| has_all),
            subject: subject.clone(),
            node_id: node.id.clone(),
            fill: Fill {
                origin: choice.origin.clone(),
                bytes: backup
                    .filter(|_| has_all)
                    .map_or(0, |backup| backup.snapshot.bytes),
                names,
                path: choice.path.clone(),
                replace,
                own_folders,
                outdated,
                stack: Some(
                    if order.is_beside() {
                        &order.request.as_name
                    } else {
                        &subject.stack
                    }
                    .clone(),
                ),
                is_beside: order.is_beside(),
                stops: order.stops(),
            },
            deferred: false,
        })
    }

    fn operation(
        &self,
        order: &Order,
        id: i64,
        step: &RestoreStep,
        node: &ClusterNode,
    ) -> Result<Operation, JobError> {
        let fill = step.fill.clone();
        if self.has_versions(&node.id) {
            return Ok(Operation::Versions(VersionJob::Fill { id, fill }));
        }
        match fill.origin {
            Origin::Snapshot(snapshot)
                if !order.is_managed && fill.names.keys().all(|name| !name.starts_with('/')) =>
            {
                Ok(Operation::Restore {
                    snapshot,
                    force: fill.replace != Replace::Refuse,
                    volumes: fill.names,
                    stack: fill.stack,
                })
            }
            _ => Err(JobError::new(
                FailureKind::Node,
                format!(
                    "{} runs an earlier release, which restores only volumes, by `shoal backup restore`: upgrade it, or use --node",
                    node.name
                ),
            )),
        }
    }
}

/// In a cluster, a container's folders are only its node's claim.
fn may_force(subject: &Subject, node: &ClusterNode) -> bool {
    subject.kind == SourceKind::Service || node.id.is_empty() || node.id == subject.node_id
}

fn explain(order: &Order, step: &RestoreStep, node: &ClusterNode, error: JobError) -> Error {
    let fill = &step.fill;
    let mut foreign = fill
        .names
        .values()
        .filter(|name| name.starts_with('/') && !fill.own_folders.contains(name));
    let is_foreign = foreign.any(|path| error.message.contains(path.as_str()));
    let has_force = order.replace != Replace::Expire && may_force(&step.subject, node);
    Error::conflict(match &fill.origin {
        _ if error.kind == FailureKind::Damaged => format!(
            "{error}; `shoal data ls {0}` lists other versions for --version, and `shoal backup repair {0}` saves what is intact",
            step.name
        ),
        _ if error.kind != FailureKind::NotEmpty => return api_error(error),
        _ if order.is_beside() => format!("{error}: choose another name for --as, or remove it first"),
        _ if is_foreign && !has_force => format!(
            "{error}, and its files are not those of {}: move them away on {}, or choose another node with --node",
            step.name, node.name
        ),
        Origin::Snapshot(id) => {
            let place = if node.id.is_empty() {
                String::new()
            } else {
                format!(" --node {}", node.name)
            };
            let advice = match is_foreign {
                true if order.is_managed => format!(
                    "{error}, and its files are not those of {}: set them aside",
                    step.name
                ),
                true => format!("{error}: set its files aside"),
                false => "its volumes have files: replace them".to_owned(),
            };
            format!(
                "{advice} with `shoal backup restore {} --snapshot {id:.8}{place} --force`",
                step.name
            )
        }
        _ => error.message,
    })
}
