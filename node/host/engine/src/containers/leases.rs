//! The leases of tasks. Containers are found by their task's id, which a rename does not change.

use super::Containers;
use crate::blocking::blocking;
use crate::error::Result;
use crate::launch::SuppliedLease;
use shoal_api_backend::StopContainer;
use shoal_node_core_host::lifecycle::Then;
use shoal_node_drivers_shim::Lease;
use std::collections::HashMap;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

impl Containers {
    pub fn supply_lease(&self, task: &str, lease: Lease) -> SuppliedLease {
        self.actors.starter.preparer.task_leases.supply(task, lease)
    }

    /// The run directories of the live containers of tasks, by task id.
    pub fn task_run_dirs(&self) -> HashMap<String, PathBuf> {
        let all = self.registry.all().into_iter().filter_map(|handle| {
            let view = handle.view();
            let task = view.record.task_id().filter(|_| view.phase().is_live())?;
            Some((task.to_owned(), handle.run_dir().to_owned()))
        });
        all.collect()
    }

    /// Takes deadlines by task id. Bypasses the containers' actors, which may be waiting for the disk.
    pub fn renew_leases(&self, deadlines: &HashMap<&str, Duration>) {
        for handle in self.registry.all() {
            let view = handle.view();
            let Some((task, &deadline)) = view
                .record
                .task_id()
                .and_then(|task| deadlines.get_key_value(task))
            else {
                continue;
            };
            let lease = Lease {
                deadline,
                freezes: false,
            };
            self.actors.starter.preparer.task_leases.renew(task, lease);
            // Nothing listens before the start and after the exit.
            if let Err(error) = lease.send_renewal(handle.run_dir())
                && !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused)
            {
                tracing::warn!(id = handle.id(), %error, "could not renew a container's lease");
            }
        }
    }

    /// Stops the task's containers. Succeeds only if the kernel has no process of them, whatever their recorded state is.
    pub async fn fence_task(&self, task: &str, options: &StopContainer) -> Result<()> {
        for handle in self.registry.all() {
            let record = handle.view().record.clone();
            if record.task_id() == Some(task) {
                // Usually it has stopped already. Any other failure is covered by the kill.
                let _ = super::stop::stop(&handle, options, Then::Stay).await;
                let groups = self.actors.groups.clone();
                blocking(move || groups.kill(&record)).await?;
            }
        }
        Ok(())
    }

    /// Whether the kernel has no process of the task's containers, with `kill` after killing them. It touches no disk.
    pub async fn is_task_dead(&self, task: &str, kill: bool) -> bool {
        let records = self
            .registry
            .all()
            .into_iter()
            .map(|handle| handle.view().record.clone());
        let records: Vec<_> = records.filter(|record| record.task_id() == Some(task)).collect();
        let groups = self.actors.groups.clone();
        let check = move || {
            Ok(records.iter().all(|record| match kill {
                true => groups.kill(record).is_ok(),
                false => !groups.has_processes(record),
            }))
        };
        blocking(check).await.unwrap_or(false)
    }
}
