//! Keeps containers from starting with a volume that moves to or from another node, or that a restore replaces.
//!
//! A start registers itself and then looks for locks. A lock is set, and then looks for registered starts. So at least one of
//! the two sees the other.

use super::table::VolumeTable;
use crate::error::{Result, conflict};
use crate::state::{Record, View};
use parking_lot::Mutex;
use shoal_api_types::mount::MountType;
use shoal_node_drivers_volumes::Mark;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::watch;

#[derive(Default)]
pub(super) struct Locks {
    /// Containers from the beginning of their start until their process has ended.
    pub launched: Mutex<BTreeSet<String>>,
    /// The volume that a restore is replacing.
    pub replacing: Mutex<Option<String>>,
    /// A volume has arrived on this node, or has left it.
    pub changed: watch::Sender<()>,
}

impl VolumeTable {
    pub(super) fn mark(&self, name: &str) -> Option<Mark> {
        self.driver().get(name).ok()?.mark
    }

    pub(super) fn is_locked(&self, name: &str) -> bool {
        self.mark(name).is_some_and(|mark| mark.locks())
    }

    pub(super) fn check_unlocked(&self, record: &Record) -> Result<()> {
        for name in super::mounted::volumes(record) {
            let why = match self.mark(&name) {
                Some(Mark::Incoming(_)) => "it is being copied from another node",
                Some(Mark::Outgoing(_)) => "its data has moved to another node, or is moving",
                _ if self.locks.replacing.lock().as_ref() == Some(&name) => "it is being restored",
                _ => continue,
            };
            return Err(conflict(format!("volume {name} is locked: {why}")));
        }
        Ok(())
    }

    pub(super) fn containers_with(&self, name: &str) -> Vec<Arc<View>> {
        let views = self.registry.all().into_iter().map(|handle| handle.view());
        let mounts = |view: &Arc<View>| {
            let mut points = view.record.mounts.iter().map(|mount| &mount.point);
            !view.gone && points.any(|point| point.kind == MountType::Volume && point.name == name)
        };
        views.filter(mounts).collect()
    }

    pub(super) fn is_running(&self, view: &View) -> bool {
        view.phase().is_live() || self.locks.launched.lock().contains(&view.record.id)
    }

    pub(super) fn check_idle(&self, name: &str) -> Result<()> {
        match self
            .containers_with(name)
            .iter()
            .find(|view| self.is_running(view))
        {
            Some(view) => Err(conflict(format!(
                "volume {name} is in use by the running container {}",
                view.record.name
            ))),
            None => Ok(()),
        }
    }
}
