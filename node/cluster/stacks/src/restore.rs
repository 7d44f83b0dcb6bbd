//! Writes a [`Restoration`], for a rollback or after a failed deploy.

use crate::api::stop_path;
use crate::applier::{Applier, Awaited};
use crate::writes::post;
use crate::{api, changes};
use anyhow::{Context, Result};
use serde_json::json;
use shoal_api_types::swarm::{PlannedRequest, Service, Task, Tone, VolumeRecord};
use shoal_node_core_compose::confirmed;
use shoal_node_core_compose::progress::Watched;
use shoal_node_core_compose::restore::{Failure, Restoration, Write};
use std::collections::BTreeSet;

impl Applier<'_> {
    /// Removals come first, because a new service may have the port or the route of an earlier one.
    /// `was_deployed` tells whether a service had the plan's version when this change began.
    pub(crate) async fn restore(
        &self,
        plan: &Restoration<'_>,
        leave_data: &[String],
        was_deployed: &dyn Fn(&str) -> bool,
    ) -> Result<()> {
        for job in plan.stopped.iter().filter(|job| !job.stopped) {
            let (name, stopped) = (&job.spec.name, self.client.post(&stop_path(job)).await);
            match stopped {
                Err(error) if api::is_unavailable(&error) => {
                    self.warn(format!("warning: could not stop {name}: {error}"))
                }
                stopped => stopped.with_context(|| format!("could not stop the job {name}"))?,
            }
        }
        self.remove(&plan.removed).await?;
        let mut denial = None;
        for write in &plan.writes {
            let (name, mut sent) = (&write.spec.name, self.write_earlier(write, leave_data).await);
            if sent.as_ref().is_err_and(api::is_denied)
                && was_deployed(name)
                && let Some(client) = self.host.client_to_restore(&write.spec)
            {
                sent = Applier { client, ..*self }.write_earlier(write, leave_data).await;
            }
            let warnings = match sent.with_context(|| format!("could not roll back {name}")) {
                // The other services can still return.
                Err(error) if api::is_denied(&error) => {
                    denial.get_or_insert(error);
                    continue;
                }
                sent => sent?,
            };
            self.warn_of(name, warnings, &plan.outgoing);
            self.host.print(match write.deployed {
                Some(_) => Tone::Plain.line(format!("Rolling back {name}")),
                None => changes::created("service", name),
            });
        }
        denial.map_or(Ok(()), Err)
    }

    /// What shows which image has run on which data.
    pub(crate) async fn read_traces(&self) -> Result<(Vec<Task>, Vec<VolumeRecord>)> {
        let records = self.read_records().await?;
        Ok((api::objects(self.client, "/tasks", self.stack).await?, records))
    }

    pub(crate) async fn read_records(&self) -> Result<Vec<VolumeRecord>> {
        match self.client.get("/shoal/volume-records").await {
            Err(error) if api::is_unavailable(&error) => Ok(Vec::new()),
            records => Ok(records?),
        }
    }

    /// Whether the service's previous spec may start unasked, even for a moment.
    pub(crate) async fn allows_previous(&self, service: &Service) -> Result<bool> {
        let (live, (tasks, records)) = (self.host.live().await?, self.read_traces().await?);
        let failure = Failure {
            scope: &BTreeSet::new(),
            tasks: &tasks,
            records: &records,
            had_other_image: &BTreeSet::new(),
        };
        Ok(live
            .iter()
            .any(|now| now.service.id == service.id && failure.allows_previous(now)))
    }

    async fn write_earlier(&self, write: &Write<'_>, leave_data: &[String]) -> Result<Vec<String>> {
        if let Some(service) = write.deployed.filter(|_| write.is_previous()) {
            match api::roll_back(self.client, service, leave_data).await {
                Err(error) if api::doubts_previous(&error) => {}
                result => return result,
            }
        }
        let spec = confirmed(&write.spec, leave_data);
        let send = async |deployed: Option<&Service>| {
            api::send(
                self.client,
                &path(write, deployed),
                &spec,
                api::login(write.login),
            )
            .await
        };
        let warnings = send(write.deployed).await?;
        // Only an update can pass its dependencies.
        if write.deployed.is_none() && write.is_rollback() {
            let created: Service = self.client.get(&format!("/services/{}", spec.name)).await?;
            send(Some(&created)).await?;
        }
        Ok(warnings)
    }
}

fn path(write: &Write<'_>, deployed: Option<&Service>) -> String {
    match deployed.is_some() && write.is_rollback() {
        true => api::write_path(deployed) + "&asRollback=1",
        false => api::write_path(deployed),
    }
}

/// The services whose tasks the plan may stop.
pub(crate) fn stopped_by(plan: &Restoration<'_>) -> BTreeSet<String> {
    let written = plan.writes.iter().filter_map(|write| write.deployed);
    let all = written.chain(plan.leaving()).chain(plan.stopped.iter().copied());
    all.map(|service| service.spec.name.clone()).collect()
}

/// Adds the services that the plan writes, and those that are still on their way to its versions.
pub(crate) fn await_plan(awaited: &mut Vec<Awaited>, plan: &Restoration<'_>) {
    awaited.retain(|one| plan.writes.iter().all(|write| write.spec.name != one.name));
    // A rollback by the daemon is the goal here, and no failure.
    let written = plan
        .writes
        .iter()
        .map(|write| (&write.spec.name, !write.is_rollback()));
    let under_way = plan.under_way.iter().map(|service| (&service.spec.name, false));
    for (name, written) in written.chain(under_way) {
        if awaited.iter().all(|one| one.name != *name) {
            awaited.push(Awaited {
                name: name.clone(),
                label: None,
                written,
            });
        }
    }
}

pub(crate) fn watched(awaited: &[Awaited]) -> Vec<Watched> {
    let watched = |one: &Awaited| Watched::of_deploy(&one.name, one.label.clone(), one.written);
    awaited.iter().map(watched).collect()
}

pub(crate) fn request(write: &Write<'_>, leave_data: &[String]) -> PlannedRequest {
    let (path, spec) = match write.deployed.filter(|_| write.is_previous()) {
        Some(service) => (api::rollback_path(service), &service.spec),
        None => (path(write, write.deployed), &write.spec),
    };
    post(path, Some(json!(confirmed(spec, leave_data))), &write.spec.name)
}
