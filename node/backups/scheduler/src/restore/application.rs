//! Brings the rest of an application in line with its restored data, or says what remains to do.

use super::choice::{Backup, Choice};
use super::meaning::{has, items};
use super::switch::POLL_INTERVAL;
use super::{Order, Outcome};
use crate::Scheduler;
use crate::progress::Progress;
use shoal_api_backend::{Error, Result, Standbys, VolumeRecords};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{RestorePlan, RestoreStep, SourceKind};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{BACKUP_EXCLUDE, ServiceOptions, allows_partial, is_disposable};
use shoal_api_types::swarm::PromoteRequest;
use shoal_node_core_backup::{dumps, restoring};
use shoal_node_core_cluster::volumes::restore::{Restore, lost};
use shoal_node_core_cluster::volumes::{records, restore_hold};
use shoal_node_core_compose::earlier_data::{self, Mismatch};
use shoal_raft_objects::standby::Phase;
use shoal_raft_objects::{BackupTarget, Revision, Service, ServiceVersion, TaskState, Time};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const START_TIMEOUT: Duration = Duration::from_secs(300);
/// A database that rejects its files runs for a moment first.
const STABLE_TIME: Duration = Duration::from_secs(2);
/// The wait ends early once each service that is still starting has failed so often.
const FAILURES_MAX: usize = 3;

pub(super) fn services_of(state: &State, stack: &str) -> Vec<Arc<Service>> {
    let is_own = |service: &&Arc<Service>| service.spec.labels.get(STACK).is_some_and(|own| own == stack);
    state.services().iter().filter(is_own).cloned().collect()
}

/// The users of the data, and for a whole stack its other services too, which may have the replaced data in memory.
pub(super) fn to_stop(
    state: &State,
    order: &Order,
    plan: &RestorePlan,
    progress: &Progress,
) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for step in plan.steps.iter().filter(|_| order.stops()) {
        all.extend(restore_hold::users(state, step));
        let anonymous = step
            .subject
            .skipped
            .iter()
            .filter(|what| what.starts_with("anonymous"));
        for what in anonymous.filter(|_| step.subject.kind == SourceKind::Service) {
            progress.report(
                &step.name,
                format!("WARNING: the {what} stays with the stopped task, as with any restart"),
            );
        }
        if order.meaning.stack.is_some() && order.is_whole() && step.fill.path.is_empty() {
            // Without this option, a restart would leave anonymous volumes behind.
            let others = services_of(state, &step.subject.stack).into_iter();
            let others = others.filter(|service| ServiceOptions::of(&service.spec.labels).compose);
            all.extend(others.map(|service| service.spec.name.clone()));
        }
    }
    all
}

/// Names, before anything changes, the present mounts that a version lacks, and its volumes that are no longer mounted.
/// Returns the former, each with the name of its set.
pub(super) fn warn_of_mismatch(order: &Order, chosen: &[Choice], progress: &Progress) -> Vec<String> {
    let (mut seen, mut omitted) = (BTreeSet::new(), Vec::new());
    for choice in chosen
        .iter()
        .filter(|choice| order.is_whole() && choice.path.is_empty())
    {
        let (name, subject) = (&choice.name, &choice.subject);
        if !seen.insert((name, &subject.node_id)) {
            continue;
        }
        // A standby's copy and a snapshot may each have a part.
        let parts = chosen.iter().filter(|other| other.name == *name);
        let (restored, unmounted): (Vec<_>, Vec<_>) = parts
            .flat_map(|part| &part.items)
            .partition(|item| order.mounts(choice, item));
        let version = choice.backup.as_ref().map_or("version", |_| "snapshot");
        let absent =
            items(subject).filter(|item| !restored.iter().any(|own| Path::new(item).starts_with(own)));
        // Data that was missing counts as skipped until the next backup.
        let skipped = subject.skipped.iter().filter(|what| {
            !restored
                .iter()
                .any(|name| [format!("host path {name}"), format!("volume {name}")].contains(what))
        });
        for missing in absent.chain(skipped) {
            omitted.push(format!("{missing} ({name})"));
            progress.report(
                name,
                format!("WARNING: {missing} is not in this {version}, and is not restored"),
            );
        }
        let has_mounts = items(subject).next().is_some();
        for volume in unmounted
            .iter()
            .filter(|item| has_mounts && !item.starts_with('/'))
        {
            progress.report(
                name,
                format!("WARNING: {volume} is in this {version}, but {name} no longer mounts it, and will not see its files"),
            );
        }
    }
    omitted
}

/// The stack, and what was deployed in it after the oldest of the chosen versions.
fn later_deploy<'a>(state: &State, order: &Order, chosen: &'a [Choice]) -> Option<(&'a str, Mismatch)> {
    let whole = chosen
        .iter()
        .filter(|choice| order.stops() && choice.path.is_empty());
    let oldest = whole.min_by_key(|choice| choice.time)?;
    let stack = oldest.subject.stack.as_str();
    let stored = state.revisions().named(stack).filter(|it| it.stack == stack);
    let mut revisions: Vec<Revision> = stored.map(|it| Revision::clone(it)).collect();
    revisions.sort_by_key(|revision| revision.number);
    let now = Vec::from_iter(services_of(state, stack).iter().map(|service| ServiceVersion {
        spec: service.spec.clone(),
        image: service.image.clone(),
        ..ServiceVersion::default()
    }));
    let saved = Time(i64::try_from(oldest.time.unix_nanos()).ok()?);
    Some((stack, earlier_data::mismatch(&revisions, &now, saved)?))
}

/// Says, before anything changes, that services would start on data from before their image or login.
pub(super) fn warn_of_later_deploy(state: &State, order: &Order, chosen: &[Choice], progress: &Progress) {
    if let Some((stack, Mismatch { changes, number })) = later_deploy(state, order, chosen)
        && services_of(state, stack).iter().any(|service| !service.stopped)
    {
        let steps = earlier_data::steps(stack, &restoring::command(&order.request), number);
        progress.report(
            &order.request.name,
            format!(
                "WARNING: a deploy has changed {changes} since this version. A newer image may migrate the restored data at once, \
                 and a restored database has its old login. To undo the deploy too, use this order:{steps}"
            ),
        );
    }
}

impl Scheduler {
    /// Describes the anonymous volumes without which a whole restore is incomplete. `backup restore NAME` only warns of them,
    /// because scripts start their services after it.
    pub(super) fn lacked_volumes(&self, order: &Order, chosen: &[Choice]) -> Result<BTreeSet<String>> {
        let mut all = BTreeSet::new();
        if !(order.is_whole() && (order.is_managed || order.is_all())) {
            return Ok(all);
        }
        let state = self.state()?.unwrap_or_default();
        let targets = self.swarm.known::<BackupTarget>().unwrap_or_default();
        for Backup { source, .. } in chosen.iter().flat_map(|choice| &choice.backup) {
            let (name, subject) = (&source.name, &source.subject);
            // A default target allows partial backups without the user's label.
            let is_default = targets
                .iter()
                .any(|target| target.name == source.target && target.default);
            let service = state.service_named(&subject.owner);
            if (subject.allows_partial && !is_default)
                || service.is_some_and(|own| allows_partial(&own.spec.labels))
            {
                continue;
            }
            let is_anonymous = |what: &&String| what.trim_start_matches("the ").starts_with("anonymous");
            for what in subject.skipped.iter().filter(is_anonymous) {
                let label = match what.split_once(" at ") {
                    Some((_, path)) => format!("{BACKUP_EXCLUDE}={path}"),
                    None => "shoal.volumes.allow-partial=true".to_owned(),
                };
                all.insert(format!(
                    "{name} is restored without {what}, which no backup has: keep such data in a named volume, or accept \
                     this with the label {label}"
                ));
            }
        }
        Ok(all)
    }

    /// The commands that load each dump.
    pub(super) async fn how_to_load(&self, order: &Order, dumps: &[Choice]) -> Result<Vec<String>> {
        let mut all = Vec::new();
        for dump in dumps {
            let Some(Backup { source, snapshot, .. }) = &dump.backup else {
                continue;
            };
            // The restore may have created the service since the order was read.
            let sets = self.meaning(&dump.name).await?.sets;
            let mounts: Vec<_> = sets.into_iter().flat_map(|set| set.mounts).collect();
            let state = self.state()?.unwrap_or_default();
            all.push(dumps::how_to_load(
                &state,
                &order.request,
                source,
                &snapshot.id,
                &mounts,
            ));
        }
        Ok(all)
    }

    /// Fails if a task will wait for data that the step's version lacks.
    pub(super) fn check_step(
        &self,
        order: &Order,
        plan: &RestorePlan,
        step: &RestoreStep,
        outcome: &mut Outcome,
    ) -> Result<()> {
        let subject = &step.subject;
        let parts = plan.steps.iter().filter(|other| other.name == step.name);
        let names = Vec::from_iter(parts.flat_map(|part| part.fill.names.keys().cloned()));
        if !order.is_whole() || !step.fill.path.is_empty() {
            return Ok(());
        }
        let Some(state) = self.state()?.filter(|_| subject.kind == SourceKind::Service) else {
            return Ok(());
        };
        outcome.started.extend(subject.members.iter().cloned());
        Restore::new(&state, subject, &names)
            .check_whole(&step.node_id.as_str().into())
            .map_err(Error::conflict)
    }

    pub(super) async fn promote_all(
        &self,
        order: &Order,
        promotions: Vec<(String, PromoteRequest)>,
        outcome: &mut Outcome,
        progress: &Progress,
    ) -> Result<()> {
        for (service, request) in promotions {
            order.begin_change(progress)?;
            let response = self.swarm.manager_control()?.promote(&service, request).await?;
            let (status, deadline) = (response.standby, Instant::now() + START_TIMEOUT);
            progress.report(
                &status.replica,
                format!("promoting the standby copy on {}", status.standby),
            );
            for warning in response.warnings {
                progress.report(&status.replica, format!("WARNING: {warning}"));
            }
            loop {
                let state = self.state()?.unwrap_or_default();
                let record = state.standbys().get(&status.id.as_str().into());
                match record.map(|record| {
                    (
                        record.phase,
                        record.epoch > status.epoch
                            && state
                                .node(&record.owner)
                                .is_some_and(|node| node.display_name() == status.standby),
                    )
                }) {
                    Some((Phase::Copying, true)) => break,
                    Some((Phase::Fencing(_) | Phase::Activating { .. }, _)) if Instant::now() < deadline => {
                        sleep(POLL_INTERVAL).await
                    }
                    _ => {
                        return Err(Error::system(format!(
                            "the standby copy was not promoted: see `shoal service standby {service}`"
                        )));
                    }
                }
            }
            outcome.restored.push(status.replica);
            outcome.started.insert(service);
        }
        Ok(())
    }

    /// By replica, the data on removed nodes that the order's services still wait for. Gives up what was declared disposable.
    pub(super) async fn still_lost(
        &self,
        order: &Order,
        progress: &Progress,
    ) -> Result<Vec<(String, String)>> {
        let (state, mut all) = (self.state()?.unwrap_or_default(), Vec::new());
        for (copy, user) in lost(&state).collect::<Vec<_>>() {
            if !(order.is_all()
                || (order.is_managed
                    && order.is_whole()
                    && order.meaning.stack.as_ref() == Some(&user.stack)))
            {
                continue;
            }
            let (volume, replica) = (&copy.name, format!("{}.{}", user.service, user.slot));
            let is_expendable = |name: &String| {
                state
                    .service_named(name)
                    .is_some_and(|service| is_disposable(&service.spec.labels))
            };
            if is_expendable(&user.service)
                && copy
                    .members
                    .iter()
                    .all(|member| !member.writes || is_expendable(&member.service))
            {
                order.begin_change(progress)?;
                self.swarm
                    .manager_control()?
                    .release_volume(volume, Some(copy.node.as_str()))
                    .await?;
                progress.report(&replica, format!("starts without {volume}, which is disposable"));
                continue;
            }
            if let Some(why) = super::moved::objection(&state, copy) {
                all.push((replica, why));
                continue;
            }
            let why = format!(
                "no snapshot has {volume}: to start without that data, run `{}`",
                records::release_command(&state, copy)
            );
            all.push((
                replica,
                self.former_backup_or(std::slice::from_ref(volume), why).await?,
            ));
        }
        Ok(all)
    }

    /// Says which parts of the application may not fit the restored data.
    pub(super) fn advise(
        &self,
        order: &Order,
        chosen: &[Choice],
        outcome: &Outcome,
        progress: &Progress,
    ) -> Result<()> {
        let Some(oldest) = chosen
            .iter()
            .min_by_key(|choice| choice.time)
            .filter(|choice| order.is_managed && choice.path.is_empty())
        else {
            return Ok(());
        };
        let (state, stack, name) = (
            self.state()?.unwrap_or_default(),
            &oldest.subject.stack,
            &order.request.name,
        );
        let warn = |what: Vec<String>, advice: &str| {
            if !what.is_empty() {
                progress.report(
                    name,
                    format!("WARNING: {}", advice.replace("{}", &what.join(", "))),
                );
            }
        };
        if order.is_beside() {
            let folders = chosen
                .iter()
                .flat_map(|choice| &choice.items)
                .filter(|item| item.starts_with('/'));
            warn(
                folders.cloned().collect(),
                "a second stack must mount the copy in the place of {}, which has the live data",
            );
            return Ok(());
        }
        let runs = BTreeSet::from_iter(
            chosen
                .iter()
                .flat_map(|choice| &choice.backup)
                .map(|backup| backup.snapshot.run()),
        );
        let names = chosen
            .iter()
            .filter(|_| runs.len() > 1)
            .map(|choice| choice.name.clone());
        warn(
            names.collect(),
            "the snapshots of {} are from different runs; --version RUN restores one",
        );
        let sets = order
            .meaning
            .sets
            .iter()
            .chain(&order.meaning.others)
            .filter(|set| !stack.is_empty() && set.subject.stack == *stack);
        let untouched = sets.filter(|set| {
            items(&set.subject).next().is_some()
                && !outcome.restored.contains(&set.name)
                && !chosen
                    .iter()
                    .flat_map(|choice| &choice.items)
                    .any(|item| has(&set.subject, item))
        });
        warn(
            untouched.map(|set| set.name.clone()).collect(),
            "the data of {} was not restored, and may be from another time",
        );
        let (jobs, servers): (Vec<_>, Vec<_>) = services_of(&state, stack)
            .into_iter()
            .partition(|service| service.spec.mode.is_job());
        let running = servers
            .iter()
            .filter(|service| !service.stopped && !outcome.started.contains(&service.spec.name));
        warn(
            running.map(|service| service.spec.name.clone()).collect(),
            "{} kept running: use `shoal service restart` on what caches the data",
        );
        let stopped = state
            .services()
            .iter()
            .filter(|service| service.stopped && outcome.started.contains(&service.spec.name));
        let mut advice = "{} was stopped before, and stays stopped until `shoal service start`".to_owned();
        if let Some((_, Mismatch { changes, number })) = later_deploy(&state, order, chosen) {
            advice += &format!(
                ". A deploy has changed {changes} since this version. To start without that change, run instead:\n  {}",
                earlier_data::last_step(stack, number)
            );
        }
        warn(
            stopped.map(|service| service.spec.name.clone()).collect(),
            &advice,
        );
        // As a migration that the restored schema lacks.
        let later = jobs.iter().filter(|job| {
            let mut tasks = state.tasks_of_service(&job.id);
            job.schedule.is_none()
                && tasks.any(|task| {
                    shoal_node_core_cluster::is_over(task)
                        && Timestamp::from_unix_nanos(task.meta.created_at.0.into()) > oldest.time
                })
        });
        warn(
            later.map(|job| job.spec.name.clone()).collect(),
            "{} ran after this version: if the data needs that, repeat it with `shoal service run`",
        );
        if oldest.subject.kind == SourceKind::Container && !stack.is_empty() && servers.is_empty() {
            let advice = match order.meaning.sets.is_empty() {
                true => "it has no containers here: start it with `docker compose up -d`".to_owned(),
                false => format!(
                    "if a container caches the data without mounting it, run `docker compose -p {stack} restart`"
                ),
            };
            progress.report(name, advice);
        }
        Ok(())
    }

    pub(super) async fn await_started(
        &self,
        name: &str,
        outcome: &mut Outcome,
        progress: &Progress,
    ) -> Result<()> {
        let (deadline, mut is_reported) = (Instant::now() + START_TIMEOUT, false);
        let mut have_run = BTreeSet::new();
        let (mut began, mut stable_at) = (
            self.state()?.unwrap_or_default().applied(),
            Instant::now() + STABLE_TIME,
        );
        while outcome.not_started.is_empty() && !outcome.started.is_empty() {
            let state = self.state()?.unwrap_or_default();
            let is_starting = |name: &&String| {
                state
                    .service_named(name)
                    .is_some_and(|service| restore_hold::is_starting(&state, service))
            };
            let starting: Vec<String> = outcome.started.iter().filter(is_starting).cloned().collect();
            // Earlier failures may have been for lack of the service that has just started.
            for name in outcome.started.iter().filter(|name| !starting.contains(name)) {
                if have_run.insert(name.clone()) {
                    began = state.applied();
                }
            }
            let keeps_failing = |name: &String| {
                let service = state.service_named(name).into_iter();
                let tasks = service.flat_map(|service| state.tasks_of_service(&service.id));
                let failed =
                    tasks.filter(|task| task.status.state == TaskState::Failed && task.meta.version > began);
                // The replicas of one service may each fail once while their database starts.
                let slots = Vec::from_iter(failed.map(|task| (task.slot, &task.node_id)));
                slots
                    .iter()
                    .any(|slot| slots.iter().filter(|other| *other == slot).count() >= FAILURES_MAX)
            };
            if starting.is_empty() {
                if Instant::now() >= stable_at {
                    break;
                }
            } else if Instant::now() > deadline || starting.iter().all(keeps_failing) {
                let late = starting.iter().map(|name| {
                    format!(
                        "{name} has not started with the restored data: see `shoal service explain {name}`"
                    )
                });
                outcome.not_started.extend(late);
            } else if !std::mem::replace(&mut is_reported, true) {
                progress.report(name, format!("starting {}", starting.join(", ")));
            }
            if !starting.is_empty() {
                stable_at = Instant::now() + STABLE_TIME;
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
