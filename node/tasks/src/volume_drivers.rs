//! The volume plugins of this host, for who decides where tasks go. They are asked aside: one that is slow holds up nobody.

use shoal_node_engine::Volumes;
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
