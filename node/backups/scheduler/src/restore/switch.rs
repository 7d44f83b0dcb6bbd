//! Stops the services, switches each node to the new copies, and starts the services again. Any leader can repeat that.

use super::choice::Choice;
use super::disks::unless_full;
use super::meaning::Holder;
use super::{Order, Outcome};
use crate::Scheduler;
use crate::progress::Progress;
use crate::turns::Work;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{
    DISK_FAILED, FailureKind, Job, JobError, JobReport, KeptCopy, Operation, Origin, Replace, RestorePlan,
    RestoreStep, Source, SourceKind, VersionJob,
};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::{history, outcomes, records, restoring};
use shoal_node_core_cluster::data;
use shoal_node_core_cluster::keys::Key;
use shoal_node_core_cluster::volumes::restore_hold;
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);
const STOP_TIMEOUT: Duration = Duration::from_secs(600);

impl Scheduler {
    /// No live data changes until all copies are filled.
    pub(super) async fn restore_together(
        &self,
        order: &Order,
        choices: &[Choice],
        outcome: &mut Outcome,
        progress: &Progress,
    ) -> Result<()> {
        let running = self.restores.begin_plan();
        let mut plan = RestorePlan {
            id: running.id,
            name: order.request.name.clone(),
            command: restoring::command(&order.request),
            steps: Vec::new(),
        };
        match self.fill_and_hold(order, choices, &mut plan, progress).await {
            Ok((Some(report), _)) => {
                self.record_step(&plan.steps[0], &report, outcome, progress)
                    .await?
            }
            Ok((None, is_fresh)) => self.finish(&plan, is_fresh, outcome, progress).await?,
            Err(error) => {
                // A hold whose outcome is unknown may still need the copies.
                if self.leads() && !self.unfinished().contains(&plan) {
                    self.abort(&plan).await;
                }
                return Err(error);
            }
        }
        plan.steps
            .iter()
            .try_for_each(|step| self.check_step(order, &plan, step, outcome))
    }

    /// Returns the report of a node that has switched at once, and whether the plan replaces no unfinished one.
    async fn fill_and_hold(
        &self,
        order: &Order,
        choices: &[Choice],
        plan: &mut RestorePlan,
        progress: &Progress,
    ) -> Result<(Option<JobReport>, bool)> {
        let is_alone = matches!(choices, [only] if only.items.len() == 1);
        for choice in choices {
            let filled = self.fill(order, choice, is_alone, plan, progress).await;
            if let Some(report) = filled.map_err(|error| {
                if choices.len() > 1 {
                    error.context(&choice.name)
                } else {
                    error
                }
            })? {
                return Ok((Some(report), true));
            }
            order.check_wanted(progress)?;
        }
        let state = self.state()?.unwrap_or_default();
        let services = super::application::to_stop(&state, order, plan, progress);
        check_unmoved(&state, order, &services)?;
        self.check_room(&state, plan, !services.is_empty()).await?;
        order.begin_change(progress)?;
        let is_fresh = !restore_hold::held(&state).any(|(service, _)| services.contains(&service.spec.name));
        if !services.is_empty() {
            self.swarm
                .manager_control()?
                .hold_for_restore(plan, &services)
                .await?;
            progress.report(
                &plan.name,
                format!("stopping {}", Vec::from_iter(services).join(", ")),
            );
        }
        Ok((None, is_fresh))
    }

    /// After a failure, the services start again only if it is certain that no data has changed. That needs `is_fresh`.
    pub(super) async fn finish(
        &self,
        plan: &RestorePlan,
        mut is_fresh: bool,
        outcome: &mut Outcome,
        progress: &Progress,
    ) -> Result<()> {
        let state = self.state()?.unwrap_or_default();
        let held: Vec<_> = restore_hold::held(&state)
            .filter(|(_, hold)| hold.plan.id == plan.id)
            .map(|(service, _)| service.spec.name.clone())
            .collect();
        let control = (!held.is_empty())
            .then(|| self.swarm.manager_control())
            .transpose()?;
        let mut busy = None;
        let result = self
            .switch_all(plan, &mut is_fresh, &mut busy, outcome, progress)
            .await;
        if let Err(error) = &result {
            is_fresh &= self.leads();
            if let Some(node) = busy.filter(|_| is_fresh) {
                let report = self.version_job(node, VersionJob::Abort { id: plan.id }).await;
                is_fresh = report.is_ok_and(|report| !report.versions.changed);
            }
            if !is_fresh {
                if let Some(control) = &control {
                    let _ = control.fail_restore(plan.id, &error.message).await;
                }
                return Err(match plan.steps.iter().any(|step| step.fill.stops) {
                    true => Error::system(format!(
                        "{error}\nThe restore is unfinished, and what it has stopped stays stopped. To continue: {}",
                        plan.command
                    )),
                    false => error.clone(),
                });
            }
        }
        if let Some(control) = &control {
            control.release_restore(plan.id, true).await?;
        }
        if result.is_err() {
            self.abort(plan).await;
        }
        outcome.started.extend(held);
        result
    }

    /// `busy` is the node of the last job, and `is_fresh` is cleared once an earlier one has changed data.
    async fn switch_all<'a>(
        &self,
        plan: &'a RestorePlan,
        is_fresh: &mut bool,
        busy: &mut Option<&'a str>,
        outcome: &mut Outcome,
        progress: &Progress,
    ) -> Result<()> {
        let id = plan.id;
        if !plan.steps.is_empty() {
            self.await_stopped(id).await?;
        }
        for step in &plan.steps {
            if step.deferred {
                *busy = (step.fill.replace == Replace::Discard).then_some(step.node_id.as_str());
                self.fill_stopped(plan, step, progress).await?;
                *is_fresh &= busy.is_none();
            }
        }
        for node in nodes_of(plan) {
            *busy = Some(node);
            let mut report = self
                .version_job(node, VersionJob::Switch { id })
                .await
                .map_err(api_error)?;
            *is_fresh = false;
            for step in &plan.steps {
                if step.node_id == node {
                    self.record_step(step, &report, outcome, progress).await?;
                    report
                        .versions
                        .kept
                        .extend(self.keep_former(plan, step, progress).await.versions.kept);
                }
            }
            for copy in report.versions.kept {
                let until = copy
                    .expires
                    .map(|time| format!(", until {time} or a full disk"))
                    .unwrap_or_default();
                let is_outdated = copy.reason == KeptCopy::OUTDATED;
                let what = match is_outdated {
                    true => "the outdated copy that was in the way",
                    false => "the replaced data",
                };
                progress.report(&copy.name, format!("{what} is version {}{until}", copy.version()));
                if std::path::Path::new(&copy.location).starts_with(&copy.name) {
                    progress.report(
                        &copy.name,
                        "WARNING: the kept version could not leave this mount point, as for lack of space in the data root, so \
                         containers see a directory .shoal-kept: if that disturbs one, save the version with -o and delete it",
                    );
                }
                outcome.kept.extend((!is_outdated).then_some(copy));
            }
            outcome.not_started.extend(report.versions.warnings);
        }
        Ok(())
    }

    /// Waits until the services that the plan `id` holds have no tasks.
    pub(crate) async fn await_stopped(&self, id: i64) -> Result<()> {
        let deadline = Instant::now() + STOP_TIMEOUT;
        loop {
            let state = self.state()?.unwrap_or_default();
            if let Some((_, hold)) = restore_hold::held(&state).find(|(_, hold)| hold.plan.id == id) {
                self.restores.check_plan(&hold.plan)?;
            }
            match restore_hold::still_running(&state, id) {
                _ if !self.leads() => return Err(Error::unavailable("the leader has changed")),
                None => return Ok(()),
                Some(name) if Instant::now() > deadline => {
                    return Err(Error::system(format!(
                        "{name} has not stopped within {STOP_TIMEOUT:?}: see `shoal service ps {name}`"
                    )));
                }
                Some(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    async fn fill_stopped(&self, plan: &RestorePlan, step: &RestoreStep, progress: &Progress) -> Result<()> {
        let fill = VersionJob::FillStopped {
            id: plan.id,
            fill: step.fill.clone(),
        };
        if step.fill.origin == Origin::Empty {
            return self
                .version_job(&step.node_id, fill)
                .await
                .map(drop)
                .map_err(api_error);
        }
        let (source, target) = self.reload(&source_of(step)).await?;
        let _turn = progress.wait_for(&self.turns, &source, Work::Read).await;
        let mut status = "downloading the snapshot";
        if step.fill.replace == Replace::Discard {
            status = "the snapshot is intact: deleting the live data, and downloading the snapshot";
            unless_full(self.mark_discarded(plan, step).await)?;
        }
        progress.report(&step.name, status);
        // The node has had these keys for the step's first job.
        let repository = self.keys_for(
            &step.node_id,
            &target,
            Key::Restore {
                source: &source,
                assigned: true,
            },
        );
        let job = Job {
            repository: repository.map_err(api_error)?,
            operation: Operation::Versions(fill),
        };
        let result = self.jobs.run_on(&step.node_id, job).await;
        if let Err(error) = &result {
            self.note_damage(&source, error).await;
        }
        if result.is_err() && step.fill.replace == Replace::Discard {
            // A disk that was full may take the mark now.
            let _ = self.mark_discarded(plan, step).await;
        }
        result.map(drop).map_err(api_error)
    }

    /// Containers have no hold, so this is what reports an interruption. A node deletes the data of all its steps at once.
    async fn mark_discarded(&self, plan: &RestorePlan, step: &RestoreStep) -> Result<()> {
        for other in &plan.steps {
            if other.node_id == step.node_id
                && other.subject.kind == SourceKind::Container
                && other.latest.is_some()
            {
                let (source, _) = self.reload(&source_of(other)).await?;
                self.update(&source, records::is_same, |stored| stored.awaits_restore = true)
                    .await?;
            }
        }
        Ok(())
    }

    /// Makes the step's copies the data of its services and of its backups.
    async fn record_step(
        &self,
        step: &RestoreStep,
        report: &JobReport,
        outcome: &mut Outcome,
        progress: &Progress,
    ) -> Result<()> {
        let (fill, node) = (&step.fill, self.node_name(&step.node_id));
        if step.subject.kind == SourceKind::Service
            && !self.swarm.is_single_host()
            && !fill.is_beside
            && fill.path.is_empty()
        {
            let (control, names) = (
                self.swarm.manager_control()?,
                Vec::from_iter(fill.names.keys().cloned()),
            );
            let recorded = control
                .use_restored(&step.subject, &names, &step.node_id.as_str().into())
                .await;
            recorded.map_err(|error| match fill.stops {
                true => error,
                false => error.context(format!(
                    "the volumes are on {node}, but not in use (repeat this with --node {node} --force)"
                )),
            })?;
        }
        if let Some(latest) = &step.latest {
            let ((source, _), mut report) = (self.reload(&source_of(step)).await?, report.clone());
            report
                .identities
                .retain(|name, _| fill.names.values().any(|own| own == name));
            let record = |stored: &mut Source| {
                stored
                    .identities
                    .retain(|name, _| !(name.starts_with('/') && fill.names.contains_key(name)));
                outcomes::restored(
                    stored,
                    &report,
                    records::is_same(stored, &source).then_some(latest),
                );
                if let Origin::Snapshot(id) = &fill.origin {
                    history::end_recreated(stored, id);
                }
                (stored.subject.node_id, stored.subject.node) = (step.node_id.clone(), node.clone());
            };
            self.update(&source, records::share_data, record).await?;
        }
        let snapshot = match &fill.origin {
            Origin::Snapshot(id) => id.as_str(),
            _ => "",
        };
        tracing::info!(source = step.name, snapshot, node, "restored a backup");
        let part = if fill.path.is_empty() {
            String::new()
        } else {
            format!("{} in ", fill.path)
        };
        progress.report(
            &step.name,
            format!(
                "restored {part}{} on {node}",
                Vec::from_iter(fill.names.values().cloned()).join(", ")
            ),
        );
        outcome.restored.push(step.name.clone());
        let folders = fill.names.values().filter(|name| name.starts_with('/'));
        outcome
            .folders
            .extend(folders.map(|path| (step.node_id.clone(), path.clone())));
        Ok(())
    }

    /// Makes the data that a service leaves on another node a part of the kept version.
    async fn keep_former(&self, plan: &RestorePlan, step: &RestoreStep, progress: &Progress) -> JobReport {
        let (former, names) = (
            &step.subject.node_id,
            Vec::from_iter(step.fill.names.keys().cloned()),
        );
        let node = self.node_name(former);
        let is_refilled = |other: &RestoreStep| {
            other.node_id == *former && other.fill.names.values().any(|name| names.contains(name))
        };
        if !step.fill.stops
            || step.subject.kind != SourceKind::Service
            || node.is_empty()
            || plan.steps.iter().any(is_refilled)
        {
            return JobReport::default();
        }
        let kept = match self.has_hung_disk(former) {
            true => Err(JobError::new(FailureKind::Node, DISK_FAILED)),
            false => {
                self.version_job(former, VersionJob::Keep { id: plan.id, names })
                    .await
            }
        };
        kept.unwrap_or_else(|error| {
            progress.report(
                &step.name,
                format!(
                    "the earlier data stays on {node} as an outdated copy, for `shoal volume use`: {error}"
                ),
            );
            JobReport::default()
        })
    }

    /// A node that misses this deletes the copies by itself later.
    async fn abort(&self, plan: &RestorePlan) {
        for node in nodes_of(plan) {
            if self.has_versions(node)
                && let Err(error) = self.version_job(node, VersionJob::Abort { id: plan.id }).await
            {
                tracing::warn!(node, %error, "could not delete the copies of a failed restore");
            }
        }
    }

    /// Empty if it was removed.
    pub(super) fn node_name(&self, id: &str) -> String {
        self.nodes()
            .into_iter()
            .find(|node| node.id == id)
            .unwrap_or_default()
            .name
    }
}

/// After a move or failover during the download, the switch would leave the live data behind instead of keeping it as a version.
fn check_unmoved(state: &State, order: &Order, services: &BTreeSet<String>) -> Result<()> {
    let present = data::sets(state);
    for Holder { name, subject, .. } in &order.meaning.sets {
        let own = present.iter().filter(|set| set.name() == *name);
        let nodes = Vec::from_iter(own.filter_map(|set| Some(set.node.as_ref()?.as_str())));
        if !(subject.node_id.is_empty() || nodes.is_empty() || nodes.contains(&subject.node_id.as_str()))
            && subject.members.iter().any(|member| services.contains(member))
        {
            return Err(Error::conflict(format!(
                "{name} has moved to another node meanwhile, so nothing was changed: repeat the command"
            )));
        }
    }
    Ok(())
}

fn nodes_of(plan: &RestorePlan) -> BTreeSet<&str> {
    plan.steps.iter().map(|step| step.node_id.as_str()).collect()
}

/// Enough of it to find the stored one.
fn source_of(step: &RestoreStep) -> Source {
    Source {
        name: step.name.clone(),
        target: step.target.clone(),
        ..Source::default()
    }
}
