//! The steps of a recreate that can be repeated. They bypass the refusal that clients get meanwhile.

use super::definition;
use crate::containers::{Containers, stop};
use crate::error::{Result, conflict};
use crate::state::{Handle, Input, Record, Recreate};
use shoal_api_backend::{Class, StopContainer};
use shoal_node_core_host::lifecycle::Then;
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// In seconds, for a container whose own stop timeout is unlimited: nobody could kill it meanwhile.
const STOP_TIMEOUT_MAX: i64 = 600;

impl Containers {
    /// Completes or undoes the recreates that the last daemon left.
    pub(crate) fn resume_recreates(&self) {
        for handle in self.registry.all() {
            if let Some(journal) = handle
                .view()
                .record
                .recreate
                .as_deref()
                .filter(|journal| journal.old == handle.id())
            {
                self.settle_in_background(journal.clone());
            }
        }
    }

    pub(super) fn settle_in_background(&self, journal: Recreate) {
        let this = self.clone();
        shoal_node_spawn::spawn(async move {
            while let Err(error) = this.settle(&journal).await {
                tracing::warn!(id = journal.old, %error, "could not finish the recreate of a container; retrying");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        });
    }

    /// Leaves one of the two containers, and returns what could not be restored. After an error it must be repeated.
    pub(super) async fn settle(&self, journal: &Recreate) -> Result<Vec<String>> {
        let (kept, dropped) = match journal.committed {
            true => (&journal.new, &journal.old),
            false => (&journal.old, &journal.new),
        };
        let mut results = Vec::new();
        if !journal.committed
            && let Ok(new) = self.get(&journal.new)
        {
            if new.name() == journal.name {
                results.push(self.stop_with_sharers(&new, journal).await);
            }
            // The old container still uses its volumes, so only those that the new image added go.
            results.push(remove(&new, true).await);
        }
        let repointed = self.repoint(dropped, kept).await;
        if let Ok(kept) = self.get(kept) {
            if kept.name() != journal.name {
                results.push(self.rename(kept.id(), &journal.name).await);
            }
            results.push(self.start_with_sharers(&kept, journal).await);
        }
        repointed?;
        // The old container's journal goes last.
        for id in journal.sharers.iter().chain([&journal.new, &journal.old]) {
            let Ok(handle) = self.get(id) else { continue };
            if journal.committed && id == dropped {
                results.push(remove(&handle, false).await);
            }
            if !handle.view().gone {
                release(&handle, journal, id != dropped).await?;
            }
        }
        let errors = results.into_iter().filter_map(Result::err);
        let errors = errors
            .inspect(|error| tracing::warn!(id = %kept, %error, "could not complete a step of a recreate"));
        Ok(errors.map(|error| error.message).collect())
    }

    pub(super) async fn repoint(&self, from: &str, to: &str) -> Result<()> {
        for handle in self.registry.all() {
            if definition::repoint(&mut handle.view().record.host.clone(), from, to) {
                let (from, to) = (from.to_owned(), to.to_owned());
                edit(&handle, move |record| {
                    definition::repoint(&mut record.host, &from, &to);
                    Ok(())
                })
                .await?;
            }
        }
        Ok(())
    }

    fn members(&self, owner: &Handle, journal: &Recreate) -> Vec<Handle> {
        let sharers = journal.sharers.iter().filter_map(|id| self.get(id).ok());
        std::iter::once(owner.clone()).chain(sharers).collect()
    }

    pub(super) async fn stop_with_sharers(&self, owner: &Handle, journal: &Recreate) -> Result<()> {
        for handle in self.members(owner, journal).into_iter().rev() {
            let is_unlimited = stop::timeout_ms(&handle.view().record, None).is_none();
            let options = StopContainer {
                signal: None,
                timeout: is_unlimited.then_some(STOP_TIMEOUT_MAX),
            };
            unless_done(stop::stop(&handle, &options, Then::Stay).await)?;
        }
        Ok(())
    }

    pub(super) async fn start_with_sharers(&self, owner: &Handle, journal: &Recreate) -> Result<()> {
        let mut result = Ok(());
        if !journal.was_running {
            return result;
        }
        for handle in self.members(owner, journal) {
            // An earlier daemon has sent it the stop signal, so it may end at any moment.
            if handle.view().state.manually_stopped {
                result = result.and(unless_done(
                    self.stop(handle.id(), StopContainer::default()).await,
                ));
            }
            if !handle.view().phase().is_live() {
                let started = unless_done(self.start(handle.id()).await);
                result = result.and(
                    started.map_err(|error| error.context(format!("could not start {}", handle.name()))),
                );
            }
        }
        result
    }
}

pub async fn edit(
    handle: &Handle,
    edit: impl FnOnce(&mut Record) -> Result<()> + Send + Sync + 'static,
) -> Result<()> {
    handle
        .ask(|reply| Input::Edit {
            edit: Box::new(edit),
            reply,
        })
        .await
}

/// Hands the container back to its users and its restart policy.
async fn release(handle: &Handle, journal: &Recreate, is_kept: bool) -> Result<()> {
    let is_down = is_kept && journal.was_running && !handle.view().phase().counts_as_running();
    let new = journal.new.clone();
    edit(handle, move |record| {
        record.recreate.take_if(|own| own.new == new);
        // `--rm` would delete its volumes for a stop that no user asked for.
        record.host.auto_remove &= !is_down;
        Ok(())
    })
    .await?;
    if is_down {
        handle.tell(Input::Boot).await;
    }
    Ok(())
}

async fn remove(handle: &Handle, volumes: bool) -> Result<()> {
    let verdict = handle
        .ask(|reply| Input::Remove {
            force: true,
            volumes,
            reply,
        })
        .await?;
    verdict.map_err(|_| {
        conflict(format!(
            "removal of container {} is already in progress",
            handle.name()
        ))
    })
}

fn unless_done(result: Result<()>) -> Result<()> {
    match result {
        Err(error) if error.class == Class::NotModified => Ok(()),
        other => other,
    }
}
