//! The volume plugins and volumes of this host, for the scheduler. Plugins are asked aside: one that is slow holds up nobody.

use shoal_node_engine::Volumes;
use shoal_raft_objects::{HELD_VOLUMES_MAX, VolumeStorage, held_volume};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Plugins that are there answer within this.
const PATIENCE: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub struct VolumeDrivers {
    volumes: Volumes,
    found: Arc<watch::Sender<Vec<String>>>,
    looking: Arc<AtomicBool>,
}

impl VolumeDrivers {
    pub fn new(volumes: Volumes) -> Self {
        Self {
            volumes,
            found: Arc::new(watch::Sender::new(Vec::new())),
            looking: Arc::default(),
        }
    }

    /// The named volumes. Of too many, the external ones come first: one that is left out would hold its replica here.
    pub fn held(&self) -> Vec<u64> {
        let named = self.volumes.named().into_iter();
        let mut named: Vec<_> = named
            .map(|volume| {
                (
                    VolumeStorage::of(&volume.driver, volume.options.keys()),
                    volume.name,
                )
            })
            .collect();
        named.sort();
        named
            .iter()
            .take(HELD_VOLUMES_MAX)
            .map(|(storage, name)| held_volume(name, *storage))
            .collect()
    }

    /// As of now, or as of the last look if some plugin takes its time.
    pub async fn names(&self) -> Vec<String> {
        let mut found = self.found.subscribe();
        if !self.looking.swap(true, Ordering::AcqRel) {
            let this = self.clone();
            tokio::spawn(async move {
                let names = this.volumes.plugins().await;
                this.looking.store(false, Ordering::Release);
                this.found.send_replace(names);
            });
        }
        let _ = tokio::time::timeout(PATIENCE, found.changed()).await;
        self.found.borrow().clone()
    }
}
