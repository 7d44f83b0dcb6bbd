//! `stack rollback`: checks the target against the cluster, writes it and waits.

use crate::api::start_path;
use crate::applier::{Applier, Awaited, Checkpoint, Ending, Failure};
use crate::watch::Options;
use crate::writes::{delete, post};
use crate::{api, restore};
use anyhow::{Result, anyhow, bail};
use shoal_api_types::access::Role;
use shoal_api_types::swarm::{
    Node, PlannedRequest, RevisionOutcome, Service, ServiceSpec, Tone, VolumePlan, VolumePlanRequest,
};
use shoal_node_core_compose::history::{Target, is_common};
use shoal_node_core_compose::restore::{self as decide, Restoration};
use shoal_node_core_compose::{Live, confirmed, differences, earlier_data, removal, volumes, waves};
use std::collections::BTreeSet;

pub struct Rollback<'a> {
    pub target: &'a Target,
    pub leave_data: &'a [String],
    pub role: Role,
}

impl Applier<'_> {
    pub(crate) async fn plan_rollback<'a>(
        &self,
        rollback: &Rollback<'a>,
        live: &'a [Live],
    ) -> Result<Restoration<'a>> {
        let (records, is_deployer) = (self.read_records().await?, rollback.role >= Role::Deployer);
        Ok(decide::rollback(live, rollback.target, &records, is_deployer))
    }

    /// As indented lines, each with its remedy.
    pub(crate) async fn refusals(
        &self,
        rollback: &Rollback<'_>,
        live: &[Live],
        plan: &Restoration<'_>,
    ) -> Result<String> {
        if !plan.findings.refusals.is_empty() {
            return Ok(indented(&plan.findings.refusals));
        }
        let refused = self.plan_volumes(rollback, live, plan).await?.refusals;
        Ok(indented(
            refused.iter().map(|it| format!("{}: {}", it.service, it.message)),
        ))
    }

    /// Fails if the rollback is refused or has nothing to do. Returns its requests, for the checks of roles and plugins.
    pub async fn check_rollback(&self, rollback: &Rollback<'_>) -> Result<Vec<PlannedRequest>> {
        let (stack, live) = (self.stack, self.host.live().await?);
        let plan = self.plan_rollback(rollback, &live).await?;
        let mut refusals = self.refusals(rollback, &live, &plan).await?;
        let is_idle = plan.writes.is_empty() && plan.leaving().next().is_none();
        if is_idle {
            refusals += &indented(&plan.held);
        }
        if !refusals.is_empty() {
            bail!("stack {stack} cannot be rolled back, and nothing was changed:{refusals}");
        }
        if is_idle && !rollback.target.ends_failure {
            let notes = indented(rollback.target.notes.iter().chain(&plan.findings.notes));
            bail!("stack {stack} has nothing to roll back{notes}");
        }
        let writes = plan
            .writes
            .iter()
            .map(|write| restore::request(write, rollback.leave_data));
        let starts = to_start(&live, &plan).into_iter();
        let starts = starts.map(|service| post(start_path(&service), None, &service.spec.name));
        Ok(writes.chain(starts).chain(plan.leaving().map(delete)).collect())
    }

    pub async fn roll_back(&self, rollback: &Rollback<'_>, mut checkpoint: Checkpoint) -> Ending {
        let (stack, number) = (self.stack, rollback.target.number);
        let to = number.map_or_else(String::new, |number| format!(" to revision {number}"));
        let summary = format!("Stack {stack} is rolled back{to}");
        let last_good = self.host.last_good();
        let (outcome, failure) = match self.apply_rollback(rollback, &mut checkpoint).await {
            // These versions serve, so a later failure must return to them.
            Err(mut failure) if is_unrelated(&failure, &checkpoint, rollback.target, &last_good) => {
                failure.error += &format!(
                    "\n{summary}. No other revision would help {}: `shoal status` shows what to do",
                    failure.services.join(", ")
                );
                (RevisionOutcome::Succeeded, failure)
            }
            Err(mut failure) => {
                let is_own = !failure.is_overruled && !failure.services.is_empty();
                if let Some(good) = last_good.number.filter(|good| is_own && Some(*good) != number) {
                    failure.error += &format!(
                        "\nThe earlier version does not work, and may refuse newer data. `shoal stack ps {stack}` shows what runs now\n\
                         `shoal stack rollback --to {good} {stack}` returns to the last revision that worked"
                    );
                    let restore = format!("shoal data restore {stack} --at TIME");
                    failure.error += &format!(
                        "\nTo give the earlier version its data instead, choose a TIME before revision {good} from `shoal data ls {stack}`:{}",
                        earlier_data::steps(stack, &restore, number)
                    );
                }
                (RevisionOutcome::Failed, failure)
            }
            Ok(()) => match self
                .await_earlier(rollback, &checkpoint, |spec| spec.mode.is_job())
                .await
            {
                Ok(()) => return checkpoint.end(RevisionOutcome::Succeeded, Ok(summary)),
                Err(failure) if failure.is_overruled || failure.services.is_empty() => {
                    (RevisionOutcome::Failed, failure)
                }
                // The same holds if only a job has failed.
                Err(mut failure) => {
                    failure.error += &format!(
                        "\n{summary} and serves, but the job has not completed. An earlier migration may refuse newer data\n\
                         If the job is needed, remove the cause and run `shoal service run {}`",
                        failure.services[0]
                    );
                    (RevisionOutcome::Succeeded, failure)
                }
            },
        };
        let error = failure.error.clone();
        checkpoint.failure = Some(failure);
        checkpoint.end(outcome, Err(error))
    }

    /// Ends when the target's services serve.
    async fn apply_rollback(
        &self,
        rollback: &Rollback<'_>,
        checkpoint: &mut Checkpoint,
    ) -> Result<(), Failure> {
        if !checkpoint.is_written() {
            if checkpoint.planned.is_empty() {
                self.retry(async || self.announce(rollback).await).await?;
            }
            let mut awaited = Vec::new();
            let attempt = async || self.write_rollback(rollback, checkpoint, &mut awaited).await;
            self.retry(attempt).await?;
            checkpoint.awaited = Some(awaited);
            self.host.save(checkpoint).await;
        }
        let live = self.retry(async || self.host.live().await).await?;
        let mut rest = self
            .retry(async || self.plan_rollback(rollback, &live).await)
            .await?;
        if self.host.hands_over() {
            rest.postpone_ports();
        }
        let succeeds = |spec: &ServiceSpec| {
            let mut outgoing = rest.outgoing.iter();
            outgoing.any(|old| removal::shares_route(old, spec) || removal::shares_port(old, spec))
        };
        self.await_earlier(rollback, checkpoint, succeeds).await?;
        let outgoing: BTreeSet<_> = rest.outgoing.iter().map(|old| old.spec.name.clone()).collect();
        self.remove_rest(&outgoing).await?;
        if rest.ends_handover() {
            let attempt = async || self.write_rollback(rollback, checkpoint, &mut Vec::new()).await;
            self.retry(attempt).await?;
        }
        self.await_earlier(rollback, checkpoint, |spec| !spec.mode.is_job())
            .await?;
        if !rest.held.is_empty() {
            let (stack, held) = (self.stack, indented(&rest.held));
            let remedy = format!("A deployer's `shoal stack rollback {stack}` completes it");
            return Err(anyhow!("stack {stack} is rolled back, except for:{held}\n{remedy}").into());
        }
        Ok(())
    }

    /// Waits for those of the awaited services whose earlier spec is `chosen`.
    async fn await_earlier(
        &self,
        rollback: &Rollback<'_>,
        checkpoint: &Checkpoint,
        chosen: impl Fn(&ServiceSpec) -> bool,
    ) -> Result<(), Failure> {
        let specs = rollback.target.services.iter().map(|version| &version.spec);
        let names: BTreeSet<&String> = specs.filter(|spec| chosen(spec)).map(|spec| &spec.name).collect();
        let mut watched = restore::watched(checkpoint.awaited.as_deref().unwrap_or_default());
        watched.retain(|one| names.contains(&one.name));
        if self.detach || watched.is_empty() {
            return Ok(());
        }
        let options = Options {
            hides_unchanged: true,
            ..Options::default()
        };
        self.watch(watched, options).await
    }

    /// Prints the notes and the volumes, and waits for running jobs.
    async fn announce(&self, rollback: &Rollback<'_>) -> Result<()> {
        let live = self.host.live().await?;
        let plan = self.plan_rollback(rollback, &live).await?;
        for note in rollback.target.notes.iter().chain(&plan.findings.notes) {
            self.warn(format!("note: {note}"));
        }
        self.until_jobs_end(&restore::stopped_by(&plan)).await?;
        for volume in self.plan_volumes(rollback, &live, &plan).await?.volumes {
            self.host.print(Tone::Plain.line(volumes::line(&volume, false)));
        }
        Ok(())
    }

    async fn write_rollback(
        &self,
        rollback: &Rollback<'_>,
        checkpoint: &mut Checkpoint,
        awaited: &mut Vec<Awaited>,
    ) -> Result<()> {
        let live = self.host.live().await?;
        let mut plan = self.plan_rollback(rollback, &live).await?;
        if let Some(refusal) = plan.findings.refusals.first() {
            bail!("could not roll back {refusal}");
        }
        if self.host.hands_over() {
            plan.postpone_ports();
        }
        let started = to_start(&live, &plan);
        // A job that an earlier attempt has written must not run twice.
        plan.writes.retain(|write| {
            if !checkpoint.planned.contains_key(&write.spec.name) {
                let old = write.deployed.map(|old| &old.spec);
                differences::add(&mut checkpoint.differences, old, Some(&write.spec));
            }
            let version = write.deployed.map_or(0, |old| old.meta.version.index);
            let before = *checkpoint
                .planned
                .entry(write.spec.name.clone())
                .or_insert(version);
            version == before || !write.spec.mode.is_job()
        });
        plan.leaving().for_each(|old| checkpoint.plan_removal(old));
        self.host.save(checkpoint).await;
        restore::await_plan(awaited, &plan);
        let replaced = std::mem::take(&mut plan.removed);
        if !replaced.is_empty() {
            let nodes: Vec<Node> = self.client.get("/nodes").await?;
            self.make_room(&replaced, &nodes).await?;
        }
        if let Err(error) = self.restore(&plan, rollback.leave_data, &|_| false).await {
            self.undo_removal(&replaced, &error).await;
            return Err(error);
        }
        for service in &started {
            self.client.post(&start_path(service)).await?;
            self.host
                .print(Tone::Plain.line(format!("Starting {}", service.spec.name)));
        }
        let mut names: BTreeSet<&String> = checkpoint.planned.keys().collect();
        names.extend(started.iter().map(|service| &service.spec.name));
        // A revision is good only if its untouched services serve too.
        let stored = rollback
            .target
            .number
            .iter()
            .flat_map(|_| &rollback.target.services);
        let stored: BTreeSet<&String> = stored.map(|version| &version.spec.name).collect();
        for now in &live {
            let (Service { spec, stopped, .. }, name) = (&now.service, &now.service.spec.name);
            // The rollback from which this one has taken over may have started it.
            let is_unfinished = now.is_failing && !stopped;
            if (spec.mode.is_job() && !is_unfinished) || !stored.contains(name) || names.contains(name) {
                continue;
            }
            if *stopped {
                self.warn(format!(
                    "note: {name}: stays stopped, until `shoal service start {name}`"
                ));
            } else {
                names.insert(name);
            }
        }
        for name in names {
            if awaited.iter().all(|one| one.name != *name) {
                awaited.push(Awaited {
                    name: name.clone(),
                    label: None,
                    written: false,
                });
            }
        }
        Ok(())
    }

    /// The data of the earlier versions. An operator may not ask; the daemon then judges each write.
    async fn plan_volumes(
        &self,
        rollback: &Rollback<'_>,
        live: &[Live],
        plan: &Restoration<'_>,
    ) -> Result<VolumePlan> {
        if rollback.role < Role::Deployer || plan.writes.is_empty() {
            return Ok(VolumePlan::default());
        }
        let is_written = |name: &str| plan.writes.iter().any(|write| write.spec.name == name);
        let pruned: Vec<String> = plan.leaving().map(|old| old.spec.name.clone()).collect();
        let kept = live
            .iter()
            .filter(|now| !is_written(now.name()) && !pruned.contains(&now.service.spec.name))
            .map(|now| &now.service.spec);
        let specs = plan.writes.iter().map(|write| &write.spec).chain(kept);
        let request = VolumePlanRequest {
            services: specs.map(|spec| confirmed(spec, rollback.leave_data)).collect(),
            pruned,
            ..VolumePlanRequest::default()
        };
        let mut planned = match api::plan_volumes(self.client, self.stack, &request).await {
            Err(error) if api::is_unavailable(&error) => VolumePlan::default(),
            planned => planned?,
        };
        planned.refusals.retain(|refusal| is_written(&refusal.service));
        planned
            .volumes
            .retain(|volume| volume.services.iter().any(|name| is_written(name)));
        Ok(planned)
    }
}

/// Whether all that the rollback has written works, and what has failed would fail without it too.
fn is_unrelated(failure: &Failure, checkpoint: &Checkpoint, target: &Target, last_good: &Target) -> bool {
    let is_bystander =
        |name: &String| is_common(name, target, last_good) && !checkpoint.planned.contains_key(name);
    failure.spares_written
        && !failure.is_overruled
        && !failure.services.is_empty()
        && failure.services.iter().all(is_bystander)
}

fn indented(lines: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    lines.into_iter().map(|line| format!("\n  {line}")).collect()
}

/// A rollback starts a stopped service, which needs the rest of its stack. Dependencies come first.
fn to_start(live: &[Live], plan: &Restoration<'_>) -> Vec<Service> {
    let mut written = plan.writes.iter().filter_map(|write| write.deployed);
    // A job alone may have been stopped by a failed deploy.
    let was_stopped = live.iter().all(|now| now.service.stopped)
        || written.any(|service| service.stopped && !service.spec.mode.is_job());
    let rest = live.iter().filter(|now| {
        was_stopped
            && !plan.writes.is_empty()
            && now.service.stopped
            && plan.writes.iter().all(|write| write.spec.name != now.name())
    });
    let waves = waves(rest.map(|now| now.service.clone()).collect());
    waves.into_iter().rev().flatten().collect()
}
