//! Writes a [`Restoration`], for a rollback or after a failed deploy.

use crate::api::stop_path;
use crate::applier::{Applier, Awaited};
use crate::writes::post;
use crate::{api, changes};
use anyhow::{Context, Result};
use serde_json::json;
use shoal_api_types::swarm::{PlannedRequest, Tone};
use shoal_node_core_compose::confirmed;
use shoal_node_core_compose::progress::Watched;
use shoal_node_core_compose::restore::{Restoration, Write};
use std::collections::BTreeSet;

impl Applier<'_> {
    /// Removals come first, because a new service may have the port or the route of an earlier one.
    pub(crate) async fn restore(&self, plan: &Restoration<'_>, leave_data: &[String]) -> Result<()> {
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
        for write in &plan.writes {
            let (name, client) = (&write.spec.name, self.client);
            let sent = match write.deployed.filter(|_| write.is_previous()) {
                Some(service) => api::roll_back(client, service, leave_data)
                    .await
                    .map(|()| Vec::new()),
                None => {
                    let spec = confirmed(&write.spec, leave_data);
                    api::write(client, write.deployed, &spec, api::login(write.login)).await
                }
            };
            self.warn_of(name, sent.with_context(|| format!("could not roll back {name}"))?);
            self.host.print(match write.deployed {
                Some(_) => Tone::Plain.line(format!("Rolling back {name}")),
                None => changes::created("service", name),
            });
        }
        Ok(())
    }
}

/// The services whose tasks the plan may stop.
pub(crate) fn stopped_by(plan: &Restoration<'_>) -> BTreeSet<String> {
    let written = plan.writes.iter().filter_map(|write| write.deployed);
    let all = written.chain(plan.removed.iter().copied());
    all.map(|service| service.spec.name.clone()).collect()
}

pub(crate) fn awaited(write: &Write<'_>) -> Awaited {
    Awaited {
        name: write.spec.name.clone(),
        label: None,
        // A rollback by the daemon is the goal here, and no failure.
        written: !write.is_previous(),
    }
}

pub(crate) fn watched(awaited: &[Awaited]) -> Vec<Watched> {
    let watched = |one: &Awaited| Watched::of_deploy(&one.name, one.label.clone(), one.written);
    awaited.iter().map(watched).collect()
}

pub(crate) fn request(write: &Write<'_>, leave_data: &[String]) -> PlannedRequest {
    let (path, spec) = match write.deployed.filter(|_| write.is_previous()) {
        Some(service) => (api::rollback_path(service), &service.spec),
        None => (api::write_path(write.deployed), &write.spec),
    };
    post(path, Some(json!(confirmed(spec, leave_data))), &write.spec.name)
}
