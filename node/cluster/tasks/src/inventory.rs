//! This host's plugins and volumes, for the scheduler.

use shoal_node_drivers_plugins::{Plugins, kind};
use shoal_node_engine::Volumes;
use shoal_raft_objects::{HELD_VOLUMES_MAX, VolumeStorage, held_volume};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;

/// Plugins that are running respond within this.
const ACTIVATION_TIMEOUT: Duration = Duration::from_millis(500);
/// Each kind with its type in a node's description.
const TYPES: [(&str, &str); 3] = [
    (kind::LOG, "Log"),
    (kind::NETWORK, "Network"),
    (kind::VOLUME, "Volume"),
];

#[derive(Clone)]
pub struct Inventory {
    pub(crate) volumes: Volumes,
    pub(crate) plugins: Plugins,
    found: watch::Sender<Vec<(String, String)>>,
    searching: Arc<AtomicBool>,
}

impl Inventory {
    pub fn new(volumes: Volumes, plugins: Plugins) -> Self {
        Self {
            volumes,
            plugins,
            found: watch::Sender::default(),
            searching: Arc::default(),
        }
    }

    /// The named volumes. Of too many, the external ones come first: one that is left out would hold its replica here.
    pub(crate) fn held_volumes(&self) -> Vec<u64> {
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
        // The managers remind users of these for as long as they are listed.
        let local = named.partition_point(|(storage, _)| *storage == VolumeStorage::External);
        let retired = self.volumes.retired().into_iter();
        named.splice(local..local, retired.map(|name| (VolumeStorage::Local, name)));
        named
            .iter()
            .take(HELD_VOLUMES_MAX)
            .map(|(storage, name)| held_volume(name, *storage))
            .collect()
    }

    /// Type and name of the plugins that are plain sockets. They are activated in the background; while one hangs, the result of
    /// the last search is returned.
    pub(crate) async fn plain_plugins(&self) -> Vec<(String, String)> {
        let mut found = self.found.subscribe();
        if !self.searching.swap(true, Ordering::AcqRel) {
            let this = self.clone();
            shoal_node_spawn::spawn(async move {
                let mut plain = Vec::new();
                // One kind after the other, so that each plugin is activated once.
                for (kind, shown) in TYPES {
                    let plugins = this.plugins.all(kind).await;
                    let plugins = plugins.iter().filter(|plugin| !plugin.is_managed());
                    plain.extend(plugins.map(|plugin| (shown.to_owned(), plugin.name().to_owned())));
                }
                this.searching.store(false, Ordering::Release);
                this.found.send_replace(plain);
            });
        }
        let _ = tokio::time::timeout(ACTIVATION_TIMEOUT, found.changed()).await;
        self.found.borrow().clone()
    }
}
