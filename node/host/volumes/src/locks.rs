//! Keeps containers from starting with a volume that moves to or from another node, or that a restore replaces.
//!
//! A start registers itself and then looks for locks. A lock is set, and then looks for registered starts. So at least one of
//! the two sees the other.

use super::table::{ANONYMOUS, Volume, VolumeTable};
use crate::containers::{Container, Mounts};
use crate::error::{Error, Result};
use crate::standby::RestoreReports;
use parking_lot::Mutex;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::names::short_id;
use shoal_node_drivers_volumes::Mark;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Each signal costs the cluster a write, so the creations and removals of this time share one.
const SIGNAL_DELAY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Locks {
    /// Containers from the beginning of their start until their process has ended.
    pub launched: Mutex<BTreeSet<String>>,
    /// The volumes and host paths that a restore is replacing.
    pub replacing: Mutex<Vec<String>>,
    /// Held while `replacing` is read from the journals.
    pub journals: Mutex<()>,
    /// The restores that have a handle.
    pub restoring: Mutex<BTreeSet<i64>>,
    /// Held from a volume's retirement until its successor has the name, so that no survey misses it.
    pub switching: Mutex<()>,
    /// A volume has arrived on this node, or has left it.
    pub changed: watch::Sender<()>,
    pub restore_reports: Mutex<Option<Arc<dyn RestoreReports>>>,
    /// A delayed signal of `changed` is under way.
    is_signal_due: AtomicBool,
}

/// Counts as a user of a volume, which keeps it from being removed.
pub struct Hold(VolumeTable, String);

impl Hold {
    pub(super) fn new(table: &VolumeTable, name: &str, purpose: &str) -> Self {
        let user = format!("{purpose}-{}", short_id(&crate::new_id()));
        table.pending.lock().push((name.to_owned(), user.clone()));
        Self(table.clone(), user)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.forget_pending(&self.1);
    }
}

impl VolumeTable {
    /// Signals that a named volume was created or removed.
    pub(super) fn signal_soon(&self, volume: &Volume) {
        if volume.labels.contains_key(ANONYMOUS) || self.locks.is_signal_due.swap(true, Ordering::AcqRel) {
            return;
        }
        let locks = self.locks.clone();
        shoal_node_spawn::spawn(async move {
            tokio::time::sleep(SIGNAL_DELAY).await;
            locks.is_signal_due.store(false, Ordering::Release);
            locks.changed.send_replace(());
        });
    }

    pub(super) fn mark(&self, name: &str) -> Option<Mark> {
        self.driver().get(name).ok()?.mark
    }

    pub fn is_locked(&self, name: &str) -> bool {
        self.mark(name).is_some_and(|mark| mark.locks())
    }

    /// Whether a restore is switching this volume or host path.
    pub fn is_being_restored(&self, name: &str) -> bool {
        self.locks.replacing.lock().iter().any(|own| own == name)
    }

    pub(super) fn check_unlocked(&self, mounts: &Mounts) -> Result<()> {
        let replacing = self.locks.replacing.lock().clone();
        if let Some(name) = replacing.iter().find(|name| {
            let reach = self.reach(std::slice::from_ref(name));
            mounts.points.iter().any(|point| reach.includes(point))
        }) {
            return Err(Error::conflict(format!(
                "volume {name} is locked: it is being restored; if that was interrupted, repeat it, or give it up with \
                 `shoal data restore {name} --cancel`"
            )));
        }
        for name in mounts.volumes() {
            let why = match self.mark(&name) {
                Some(Mark::Incoming(_)) => "it is being copied from another node",
                Some(mark) if mark.is_retired() => {
                    "a promoted standby copy or other data has replaced it; `shoal volume backup` can read it"
                }
                Some(Mark::Outgoing(_)) => {
                    "its data has moved to another node, or is moving; `shoal volume where` lists the copies, and \
                     `shoal volume use` chooses one"
                }
                _ => continue,
            };
            return Err(Error::conflict(format!("volume {name} is locked: {why}")));
        }
        Ok(())
    }

    pub(super) fn containers_with(&self, name: &str) -> Vec<Container> {
        self.containers
            .with_mount(&|point| point.kind == MountType::Volume && point.name == name)
    }

    pub(super) fn is_running(&self, container: &Container) -> bool {
        container.state.phase.is_live() || self.locks.launched.lock().contains(&container.mounts.container)
    }

    pub(super) fn check_idle(&self, name: &str) -> Result<()> {
        match self
            .containers_with(name)
            .iter()
            .find(|user| self.is_running(user))
        {
            Some(user) => Err(Error::conflict(format!(
                "volume {name} is in use by the running container {}",
                user.name
            ))),
            None => Ok(()),
        }
    }
}
