//! The leases of tasks whose containers the agent is starting. Any other start of such a container is refused.

use crate::error::{Result, conflict};
use crate::state::Record;
use parking_lot::Mutex;
use shoal_node_drivers_shim::Lease;
use std::collections::HashMap;
use std::sync::Arc;

/// By task id.
#[derive(Clone, Default)]
pub struct TaskLeases(Arc<Mutex<HashMap<String, Lease>>>);

/// The task's container may start until this is dropped.
pub struct SuppliedLease {
    table: TaskLeases,
    task: String,
}

impl TaskLeases {
    pub fn supply(&self, task: &str, lease: Lease) -> SuppliedLease {
        self.0.lock().insert(task.to_owned(), lease);
        SuppliedLease {
            table: self.clone(),
            task: task.to_owned(),
        }
    }

    /// A start may take longer than a lease, for example to mount a volume.
    pub fn renew(&self, task: &str, renewal: Lease) {
        if let Some(lease) = self.0.lock().get_mut(task) {
            lease.deadline = lease.deadline.max(renewal.deadline);
        }
    }

    pub fn for_start(&self, record: &Record) -> Result<Option<Lease>> {
        let lease = record.task_id().and_then(|task| self.0.lock().get(task).copied());
        if record.needs_lease && lease.is_none() {
            return Err(conflict(format!(
                "cannot start container {}: it belongs to a service with at-most-once tasks or automatic failover, so only the cluster starts it",
                record.name
            )));
        }
        Ok(lease)
    }
}

impl Drop for SuppliedLease {
    fn drop(&mut self) {
        self.table.0.lock().remove(&self.task);
    }
}
