//! `stack rollback`: checks the target against the cluster, writes it and waits.

use crate::api::start_path;
use crate::applier::{Applier, Awaited, Checkpoint, Ending, Failure};
use crate::writes::post;
use crate::{api, restore};
use anyhow::{Result, bail};
use shoal_api_types::access::Role;
use shoal_api_types::swarm::{PlannedRequest, RevisionOutcome, Service, Tone, VolumePlan, VolumePlanRequest};
use shoal_node_core_compose::history::Target;
use shoal_node_core_compose::restore::{self as decide, Restoration};
use shoal_node_core_compose::{Live, confirmed, differences, volumes, waves};

pub struct Rollback<'a> {
    pub target: &'a Target,
    pub leave_data: &'a [String],
    pub role: Role,
}

impl Rollback<'_> {
    fn plan<'a>(&'a self, live: &'a [Live]) -> Restoration<'a> {
        decide::rollback(live, &self.target.services, self.role >= Role::Deployer)
    }
}

impl Applier<'_> {
    /// Fails if the rollback is refused or has nothing to do. Returns its requests, for the checks of roles and plugins.
    pub async fn check_rollback(&self, rollback: &Rollback<'_>) -> Result<Vec<PlannedRequest>> {
        let (stack, live) = (self.stack, self.host.live().await?);
        let plan = rollback.plan(&live);
        let indented = |line: String| format!("\n  {line}");
        let refused = self
            .plan_volumes(rollback, &live, &plan)
            .await?
            .refusals
            .into_iter();
        let refused = refused.map(|refusal| format!("{}: {}", refusal.service, refusal.message));
        let refusals = plan
            .findings
            .refusals
            .iter()
            .map(ToString::to_string)
            .chain(refused);
        let refusals: String = refusals.map(indented).collect();
        if !refusals.is_empty() {
            bail!("stack {stack} cannot be rolled back, and nothing was changed:{refusals}");
        }
        if plan.writes.is_empty() && !rollback.target.ends_failure {
            let notes = rollback.target.notes.iter().chain(&plan.findings.notes);
            let notes: String = notes.map(ToString::to_string).map(indented).collect();
            bail!("stack {stack} has nothing to roll back{notes}");
        }
        let writes = plan
            .writes
            .iter()
            .map(|write| restore::request(write, rollback.leave_data));
        let starts = to_start(&live, &plan).into_iter();
        let starts = starts.map(|service| post(start_path(&service), None, &service.spec.name));
        Ok(writes.chain(starts).collect())
    }

    pub async fn roll_back(&self, rollback: &Rollback<'_>, mut checkpoint: Checkpoint) -> Ending {
        match self.apply_rollback(rollback, &mut checkpoint).await {
            Ok(()) => {
                let to = rollback
                    .target
                    .number
                    .map(|number| format!(" to revision {number}"));
                let summary = format!("Stack {} is rolled back{}", self.stack, to.unwrap_or_default());
                checkpoint.end(RevisionOutcome::Succeeded, Ok(summary))
            }
            Err(failure) => {
                let error = failure.error.clone();
                checkpoint.failure = Some(failure);
                checkpoint.end(RevisionOutcome::Failed, Err(error))
            }
        }
    }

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
        if self.detach {
            return Ok(());
        }
        let awaited = checkpoint.awaited.as_deref().unwrap_or_default();
        self.watch(restore::watched(awaited), Default::default()).await
    }

    /// Prints the notes and the volumes, and waits for running jobs.
    async fn announce(&self, rollback: &Rollback<'_>) -> Result<()> {
        let live = self.host.live().await?;
        let plan = rollback.plan(&live);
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
        let mut plan = rollback.plan(&live);
        if let Some(refusal) = plan.findings.refusals.first() {
            bail!("could not roll back {refusal}");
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
        self.host.save(checkpoint).await;
        restore::await_plan(awaited, &plan);
        self.restore(&plan, rollback.leave_data).await?;
        for service in &started {
            self.client.post(&start_path(service)).await?;
            self.host
                .print(Tone::Plain.line(format!("Starting {}", service.spec.name)));
        }
        for name in checkpoint
            .planned
            .keys()
            .chain(started.iter().map(|service| &service.spec.name))
        {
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
        let kept = live
            .iter()
            .filter(|now| !is_written(now.name()))
            .map(|now| &now.service.spec);
        let specs = plan.writes.iter().map(|write| &write.spec).chain(kept);
        let request = VolumePlanRequest {
            services: specs.map(|spec| confirmed(spec, rollback.leave_data)).collect(),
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
