//! Removes services: for `stack deploy --prune`, those that a failed deploy has added, and those in a rollback's way.

use crate::applier::Applier;
use crate::{api, changes};
use anyhow::{Context, Result};
use http::HeaderMap;
use shoal_api_client::Error;
use shoal_api_types::swarm::{Node, Service, Task};
use std::collections::BTreeSet;

impl Applier<'_> {
    /// Makes room for a successor. The services still exist while their tasks stop, so an interrupted deploy has removed nothing.
    pub(crate) async fn make_room(&self, services: &[&Service], nodes: &[Node]) -> Result<()> {
        let writers = services
            .iter()
            .filter(|old| old.spec.task_template.mounts().next().is_some());
        let (mut stopped, mut running) = (Vec::new(), Vec::new());
        for old in writers {
            // Earlier releases cannot stop a service.
            match self.client.post(&api::stop_path(old)).await {
                Ok(()) => stopped.push(&old.id),
                Err(_) => running.push(&old.id),
            }
        }
        let wait = async |ids: &[&String]| {
            if ids.is_empty() {
                return;
            }
            let can_stop = |task: &Task| {
                ids.contains(&&task.service_id)
                    && nodes
                        .iter()
                        .any(|node| node.id == task.node_id && node.status.state != "down")
            };
            // The leader keeps the successor waiting for local data in any case.
            if let Err(error) =
                api::await_stopped(self.client, self.stack, |text| self.warn(text), can_stop).await
            {
                self.warn(format!("warning: {}", api::message(&error)));
            }
        };
        wait(&stopped).await;
        self.remove(services).await?;
        wait(&running).await;
        Ok(())
    }

    pub(crate) async fn remove(&self, services: &[&Service]) -> Result<()> {
        for service in services {
            let removed = self.client.delete(&format!("/services/{}", service.id)).await;
            removed.with_context(|| format!("could not remove the service {}", service.spec.name))?;
            self.host.print(changes::removed("service", &service.spec.name));
        }
        Ok(())
    }

    /// Removes those of the services that have served until their successors were ready.
    pub(crate) async fn remove_rest(&self, names: &BTreeSet<String>) -> Result<()> {
        if names.is_empty() {
            return Ok(());
        }
        self.retry(async || {
            let all: Vec<Service> = api::objects(self.client, "/services", self.stack).await?;
            let rest: Vec<&Service> = all.iter().filter(|it| names.contains(&it.spec.name)).collect();
            self.remove(&rest).await
        })
        .await
    }

    /// Creates the services again if the daemon has refused their successor. After any other failure, that may exist.
    pub(crate) async fn undo_removal(&self, services: &[&Service], failure: &anyhow::Error) {
        let status = failure.downcast_ref::<Error>().and_then(Error::status);
        if !matches!(status, Some(400 | 403 | 404 | 501)) {
            return;
        }
        for old in services
            .iter()
            .filter(|old| !old.stopped && !old.spec.mode.is_job())
        {
            let name = &old.spec.name;
            self.warn(
                match api::write(self.client, None, &old.spec, HeaderMap::new()).await {
                    Ok(_) => format!("note: {name} was created again, because its successor was refused"),
                    Err(error) => format!("warning: could not create {name} again: {}", api::message(&error)),
                },
            );
        }
    }
}
