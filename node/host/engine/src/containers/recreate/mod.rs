//! `shoal container recreate`: replaces a container by one of a newer image.
//!
//! The old container stays intact until the new one has proved itself. The journal in their records suspends `--rm` and restart
//! policies, refuses other changes, and lets the next daemon complete or undo the work.

mod copied;
mod definition;
mod steps;

use super::Containers;
use crate::error::{Result, conflict, internal};
use crate::state::{Handle, Owner, Record, Recreate, View};
use crate::{ids, images};
use shoal_api_backend::CreateContainer;
use shoal_api_types::container::CreateResponse;
use shoal_node_core_host::health::Status;
use shoal_node_core_host::lifecycle::Phase;
use std::time::{Duration, Instant};
use steps::edit;

/// The new container must run for this long.
const MONITOR: Duration = Duration::from_secs(3);
/// A health check without a result by then is no failure: a long migration must not be interrupted.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(150);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

impl Containers {
    pub async fn recreate(&self, reference: &str) -> Result<CreateResponse> {
        let (this, old) = (self.clone(), self.get(reference)?);
        let done = shoal_node_spawn::spawn(async move { this.replace(&old).await })
            .await
            .map_err(internal)?;
        done.map_err(|error| error.context(format!("could not recreate container {reference}")))
    }

    /// An unknown reference is left to the verb.
    pub(super) fn refuse_during_recreate(&self, reference: &str, verb: &str) -> Result<()> {
        self.get(reference)
            .map_or(Ok(()), |handle| handle.view().record.refuse_during_recreate(verb))
    }

    async fn replace(&self, old: &Handle) -> Result<CreateResponse> {
        let view = old.view();
        check(&view)?;
        let mut journal = Recreate {
            old: old.id().into(),
            new: ids::new(),
            name: old.name(),
            was_running: is_up(&view),
            sharers: self.running_sharers(old)?,
            committed: false,
        };
        claim(old, &journal).await?;
        let attempt = self.switch(old, &journal).await;
        journal.committed = attempt.is_ok();
        let remarks = self.settle(&journal).await.unwrap_or_else(|error| {
            self.settle_in_background(journal.clone());
            vec![format!("the daemon repeats the cleanup, which failed: {error}")]
        });
        match attempt {
            Ok(mut created) => {
                created.warnings.extend(remarks);
                Ok(created)
            }
            Err(mut error) => {
                error.message = [vec![error.message, "the old container is kept".into()], remarks]
                    .concat()
                    .join("; ");
                Err(error)
            }
        }
    }

    /// Also those that share through another one.
    fn running_sharers(&self, old: &Handle) -> Result<Vec<String>> {
        let mut others: Vec<_> = self.registry.all().iter().map(Handle::view).collect();
        others.retain(|other| is_up(other) && other.record.id != old.id());
        let (mut found, mut done) = (vec![old.view()], 0);
        while let Some(owner) = found.get(done).filter(|owner| is_up(owner)).cloned() {
            found.extend(others.extract_if(.., |other| {
                definition::shares_namespace(&other.record.host, &owner.record)
            }));
            done += 1;
        }
        found
            .iter()
            .skip(1)
            .map(|view| check(view).map(|()| view.record.id.clone()))
            .collect()
    }

    /// Ends with the commit.
    async fn switch(&self, old: &Handle, journal: &Recreate) -> Result<CreateResponse> {
        for id in &journal.sharers {
            claim(&self.get(id)?, journal).await?;
        }
        let before = old.view();
        let aside = |id: &str| format!("{}_{}", ids::short(id), journal.name);
        let mut created = self
            .create_successor(&before.record, &journal.new, &aside(&journal.new))
            .await?;
        let new = self.get(&journal.new)?;
        for added in new.view().record.mounts.iter().skip(before.record.mounts.len()) {
            created.warnings.push(format!(
                "the new image adds a volume at {}, which has none of the old container's data",
                added.point.destination
            ));
        }
        let copied = self.pass_on_copied_files(old, &new).await;
        copied.map_err(|error| error.context("could not keep the files that were copied into it"))?;
        self.stop_with_sharers(old, journal).await?;
        self.rename(old.id(), &aside(old.id())).await?;
        self.rename(new.id(), &journal.name).await?;
        self.repoint(old.id(), new.id()).await?;
        let started = self.start_with_sharers(&new, journal).await;
        if started.is_err() && new.view().state.started_at.0 > 0 {
            // A sharer cannot join a container that has exited, and that exit is the error to report.
            verify(&new, false).await?;
        }
        started?;
        if journal.was_running {
            created
                .warnings
                .extend(verify(&new, health(&before) != Some(Status::Unhealthy)).await?);
        }
        edit(old, |record| {
            if let Some(journal) = &mut record.recreate {
                journal.committed = true;
            }
            Ok(())
        })
        .await?;
        Ok(created)
    }

    async fn create_successor(&self, old: &Record, id: &str, name: &str) -> Result<CreateResponse> {
        let image = images::find(&self.images, &old.image_id);
        let defaults = image.as_ref().map(images::config_of).cloned().unwrap_or_default();
        let platform = old
            .image_manifest
            .as_ref()
            .and_then(|manifest| manifest.platform.clone());
        let request = CreateContainer {
            platform: platform
                .filter(|platform| images::find_for(&self.images, &old.config.image, Some(platform)).is_ok()),
            request: definition::request(old, &defaults),
            ..Default::default()
        };
        self.registry.reserve(name, id)?;
        let created = self.creator.create(id, name, None, Some(old), request).await;
        let mut created = created.inspect_err(|_| self.registry.release(name, id))?;
        created
            .warnings
            .extend(definition::unrecorded_files(old, &defaults));
        Ok(created)
    }
}

fn check(view: &View) -> Result<()> {
    let why = match (view.record.owner(), view.phase()) {
        (Owner::Cluster, _) => "is a task of a service: use `shoal service update --force`",
        (Owner::Kubelet, _) => "belongs to a Kubernetes pod: use kubectl",
        (_, Phase::Paused) => "is paused: unpause it first",
        (_, Phase::Removing | Phase::Dead) => "is marked for removal",
        _ if view.state.is_stopping() => "is stopping: try again when that has ended",
        _ => return Ok(()),
    };
    Err(conflict(format!("{} {why}", view.record.name)))
}

fn is_up(view: &View) -> bool {
    view.phase().counts_as_running()
}

fn health(view: &View) -> Option<Status> {
    view.health.as_ref().map(|run| run.health.status)
}

async fn claim(handle: &Handle, journal: &Recreate) -> Result<()> {
    let journal = Box::new(journal.clone());
    edit(handle, |record| {
        record.refuse_during_recreate("change")?;
        record.recreate = Some(journal);
        Ok(())
    })
    .await
}

/// Watches the new container, and may return a warning.
async fn verify(new: &Handle, needs_health: bool) -> Result<Option<String>> {
    let began = Instant::now();
    loop {
        let view = new.view();
        match health(&view).filter(|_| needs_health) {
            _ if !is_up(&view) => {
                return Err(conflict(format!(
                    "the new container exited with code {}",
                    view.state.exit_code
                )));
            }
            Some(Status::Unhealthy) => return Err(conflict("the new container is unhealthy")),
            Some(Status::Starting) if began.elapsed() >= HEALTH_TIMEOUT => {
                return Ok(Some("the new container is not healthy yet".into()));
            }
            Some(Status::Healthy) | None if began.elapsed() >= MONITOR => return Ok(None),
            _ => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}
