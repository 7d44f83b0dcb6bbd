//! The webhooks and backup settings in force on this node: its swarm's, or those of a single host's files.

use super::Swarm;
use super::host_files::HostStored;
use crate::error;
use crate::state_file::blocking;
use shoal_api_backend::{Error, Result};
use shoal_node_manager::Control;
use shoal_node_manager::ids::Ids;
use shoal_raft_objects::{Role, WebhookId};
use std::sync::Arc;
use std::time::Duration;

pub fn new_webhook_id() -> WebhookId {
    WebhookId::draw(&mut Ids)
}

impl Swarm {
    /// False also for a node that could not resume its membership.
    pub fn is_single_host(&self) -> bool {
        !self.users().borrow().of_swarm
    }

    /// Whether the managers have removed this node, and it has not left yet.
    pub fn is_removed(&self) -> bool {
        matches!(*self.inner.failure.lock(), Some(crate::SwarmError::Removed(_)))
    }

    /// From memory, without a leader. A worker has none. `None` while a manager has no state.
    pub fn known<T: HostStored>(&self) -> Option<Vec<Arc<T>>> {
        if self.is_single_host() {
            return Some(T::file(&self.inner.files).cached.borrow().clone());
        }
        let Some(membership) = self.membership() else {
            return self.is_removed().then(Vec::new);
        };
        let Some(manager) = membership.manager() else {
            return (membership.credentials.identity().role == Role::Worker).then(Vec::new);
        };
        let state = manager.ledger.state();
        state
            .cluster()
            .map(|_| T::table(&state).iter().cloned().collect())
    }

    /// Returns when there may be such an object: on a single host once one is added, and in a swarm after `interval`.
    pub async fn await_any<T: HostStored>(&self, interval: Duration) {
        if !self.is_single_host() {
            return tokio::time::sleep(interval).await;
        }
        let (mut cached, mut users) = (T::file(&self.inner.files).cached.subscribe(), self.users());
        tokio::select! {
            _ = async { cached.wait_for(|all| !all.is_empty()).await.is_ok() } => {}
            _ = async { users.wait_for(|users| users.of_swarm).await.is_ok() } => {}
        }
    }

    /// Includes every acknowledged change.
    pub async fn stored<T: HostStored>(&self) -> Result<Vec<T>> {
        if self.is_single_host() {
            return T::file(&self.inner.files).load();
        }
        let state = self.manager_control()?.manager.ledger.current().await?;
        Ok(T::table(&state).iter().map(|row| T::clone(row)).collect())
    }

    /// Changes the objects durably, on a manager or a single host. `change` may be called more than once.
    pub async fn change<T: HostStored>(
        &self,
        change: &(dyn Fn(&mut Vec<T>) -> Result<()> + Sync),
    ) -> Result<()> {
        // Keeps `swarm init` and other changes from reading the file meanwhile.
        let guard = self.inner.changing.lock().await;
        if !self.is_single_host() {
            drop(guard);
            return self.manager_control()?.change_stored(change).await;
        }
        let host = T::file(&self.inner.files).clone();
        let mut all = host.load()?;
        change(&mut all)?;
        if all.iter().eq(host.cached.borrow().iter().map(|row| &**row)) {
            return Ok(());
        }
        Ok(blocking(move || host.save(all)).await?)
    }

    pub fn manager_control(&self) -> Result<Control> {
        let membership = self.membership().ok_or_else(|| self.no_membership())?;
        let manager = membership
            .manager()
            .ok_or_else(|| Error::unavailable(error::WORKER))?;
        Ok(Control { manager })
    }
}
