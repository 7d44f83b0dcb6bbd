//! Layers that could not be unpacked again at the start, as on a full disk.
//!
//! Their images stay listed, and can be removed, saved and sent to other nodes. Only what reads their files has to wait.

use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Error, Result};

use crate::layers::{LayerId, UNSYNCED};
use crate::records::{FORMAT, LayerRecord};
use crate::state::LayerSync;
use crate::unpack::CacheBudget;
use crate::{Lease, Store};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// An attempt that fails may have filled the disk for a moment.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);

impl Store {
    /// The layer's old directory stays, since running containers may use it.
    pub(crate) fn defer(&self, id: &LayerId, blob: &Descriptor, error: &Error) {
        tracing::error!(layer = %id.chain, %error, "could not unpack a layer again; its containers wait");
        let old = std::fs::read(self.paths.layer(&id.chain).join(UNSYNCED)).unwrap_or_default();
        let record = LayerRecord {
            format: FORMAT,
            chain: id.chain.clone(),
            diff_id: id.diff_id.clone(),
            parent: id.parent.clone(),
            blob: blob.clone(),
            size: serde_json::from_slice(&old).map_or(blob.size, |old: LayerRecord| old.size),
            covers: false,
            made_in: None,
        };
        let mut state = self.state.lock();
        state.layers.insert(id.chain.clone(), record);
        let deferred = LayerSync::Deferred(error.to_string());
        state.unsynced_layers.insert(id.chain.clone(), deferred);
    }

    /// Unpacks the deferred layers in the background, each once the disk has space for it.
    pub(crate) fn retry_deferred(self: &Arc<Self>) {
        if self.deferred().is_empty() {
            return;
        }
        let store = Arc::downgrade(self);
        let thread = thread::Builder::new().name("images-restore".into());
        if let Err(error) = thread.spawn(move || retry(&store)) {
            tracing::error!(%error, "could not start unpacking layers again; restart the daemon");
        }
    }

    /// Each after those below it.
    fn deferred(&self) -> Vec<LayerRecord> {
        let state = self.state.lock();
        let all = state.layers.values();
        let mut layers: Vec<_> = all
            .filter(|layer| state.is_deferred(&layer.chain))
            .cloned()
            .collect();
        layers.sort_by_cached_key(|layer| state.stack(Some(&layer.chain)).len());
        layers
    }

    fn unpack_deferred(self: &Arc<Self>, layer: LayerRecord) -> Result<()> {
        let mut lease = Lease::reading(self);
        lease.pin(&layer.chain);
        let is_due = {
            let state = self.state.lock();
            state.is_deferred(&layer.chain)
                && state.check_unpacked(&self.paths, layer.parent.as_ref()).is_ok()
        };
        let space = rustix::fs::fstatvfs(&self.filesystem);
        if !is_due || space.is_ok_and(|space| space.f_bavail.saturating_mul(space.f_frsize) <= layer.size) {
            return Ok(());
        }
        let directory = self.paths.layer(&layer.chain);
        let id = LayerId {
            diff_id: layer.diff_id,
            chain: layer.chain,
            parent: layer.parent,
        };
        self.restore_one(&id, &layer.blob, Some(&directory), &CacheBudget::default(), || {})?;
        tracing::info!(layer = %id.chain, "unpacked a layer again");
        self.empty_trash();
        self.sync_layers_soon();
        Ok(())
    }
}

fn retry(store: &Weak<Store>) {
    let mut pause = POLL_INTERVAL;
    loop {
        thread::sleep(std::mem::replace(&mut pause, POLL_INTERVAL));
        let Some(store) = store.upgrade() else { return };
        let layers = store.deferred();
        if layers.is_empty() {
            return;
        }
        for layer in layers {
            if let Err(error) = store.unpack_deferred(layer) {
                tracing::warn!(%error, "could not unpack a layer again; retrying");
                pause = FAILURE_PAUSE;
            }
        }
    }
}
