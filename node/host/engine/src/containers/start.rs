//! `docker start`.

use super::{Containers, interruption};
use crate::blocking::blocking;
use crate::error::{Result, conflict, io, not_modified};
use crate::state::{Handle, Input, Owner, Record};
use shoal_node_core_host::lifecycle::{Refusal, State};

impl Containers {
    /// Fails if the container's image lacks its user or its program. `supplied` are the paths of its secrets and configs.
    pub async fn preflight(&self, reference: &str, supplied: Vec<String>) -> Result<()> {
        let (record, actors) = (
            self.registry.get(reference)?.view().record.clone(),
            self.actors.clone(),
        );
        blocking(move || actors.starter.preparer.preflight(&record, &supplied)).await
    }

    /// Fails if this host cannot supply a port, a mount, a device or a sysctl of a task's container.
    pub async fn check_host(&self, reference: &str) -> Result<()> {
        let record = self.registry.get(reference)?.view().record.clone();
        self.actors.starter.preparer.clone().check_host(record).await
    }

    pub async fn start(&self, reference: &str) -> Result<()> {
        let handle = self.registry.get(reference)?;
        let view = handle.view();
        once(&view.record, &view.state)?;
        self.start_handle(&handle).await
    }

    /// Starts a task's container that has run before. Only its agent knows whether the task is still assigned.
    pub async fn start_task_again(&self, reference: &str) -> Result<()> {
        let handle = self.registry.get(reference)?;
        let dir = handle.dir().to_owned();
        blocking(move || interruption::clear(&dir).map_err(io("update", dir.display()))).await?;
        self.start_handle(&handle).await
    }

    /// Whether the last run was ended by a request to stop or kill it.
    pub fn was_stopped(&self, reference: &str) -> bool {
        self.registry
            .get(reference)
            .is_ok_and(|handle| handle.view().state.manually_stopped)
    }

    async fn start_handle(&self, handle: &Handle) -> Result<()> {
        let view = handle.view();
        if !view.phase().is_live() {
            // The launch checks this too, but would record the refusal as a failed start.
            self.actors.starter.preparer.task_leases.for_start(&view.record)?;
            self.actors.starter.preparer.task_files.for_start(&view.record)?;
            crate::launch::second_server::refuse(&self.registry, &view.record)?;
        }
        match handle.ask(Input::Start).await? {
            Ok(()) => Ok(()),
            Err(Refusal::Paused) => Err(conflict("cannot start a paused container, try unpause instead")),
            Err(Refusal::Removing) => Err(conflict("container is marked for removal and cannot be started")),
            Err(_) => Err(not_modified()),
        }
    }
}

/// No client starts a task's container again: the cluster has another task in its place by now, and would never learn of a second run.
pub(super) fn once(record: &Record, state: &State) -> Result<()> {
    record.refuse_in_pod("start")?;
    if record.owner() != Owner::Cluster || state.started_at.0 == 0 || state.phase.counts_as_running() {
        return Ok(());
    }
    Err(conflict(format!(
        "cannot start container {}: it was the container of a service's task, and the service replaces tasks that ended",
        record.name
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_of_tasks_start_once() {
        let starts = |of_task, started| {
            let mut state = State::default();
            state.started_at.0 = started;
            let record = Record {
                of_task,
                ..Record::default()
            };
            once(&record, &state).is_ok()
        };
        assert!(starts(true, 0));
        assert!(!starts(true, 1));
        assert!(starts(false, 1));
    }
}
