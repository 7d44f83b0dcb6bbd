//! Collecting content that nothing refers to any more.

use std::collections::HashSet;
use std::path::Path;
use std::sync::{Arc, Weak};

use parking_lot::MutexGuard;
use shoal_node_core_image::{Digest, Result};

use crate::Store;
use crate::records::LayerRecord;
use crate::state::State;

/// What images keep.
#[derive(Debug, Default)]
pub struct Kept {
    pub blobs: HashSet<Digest>,
    /// The uppermost layers of chains.
    pub tops: Vec<Digest>,
}

/// Whoever knows what images keep: the store itself does not.
pub trait Collector: Send + Sync {
    /// Has [`Store::remove_unkept`] remove the rest.
    fn collect(&self) -> Result<Vec<LayerRecord>>;
}

impl Store {
    /// Before that nothing is collected.
    pub fn set_collector(&self, collector: Weak<dyn Collector>) {
        // There is one for as long as the store is open.
        let _ = self.collector.set(collector);
    }

    /// Removes every layer and blob that no image, owner, snapshot or running operation needs. Returns the layers that
    /// went, the top ones first.
    pub fn collect(&self) -> Result<Vec<LayerRecord>> {
        match self.collector.get().and_then(Weak::upgrade) {
            Some(collector) => collector.collect(),
            None => Ok(Vec::new()),
        }
    }

    /// Holds off all other collections, so that a removal's own collection reports every layer that the removal freed.
    pub fn exclude_collections(&self) -> MutexGuard<'_, ()> {
        self.collecting.lock()
    }

    /// Collects on a thread of its own, since the caller may be an async thread. Without a thread the next collection does it.
    pub fn collect_in_background(self: &Arc<Self>) {
        let store = self.clone();
        let _ = std::thread::Builder::new()
            .name("images-collect".into())
            .spawn(move || {
                let _alone = store.exclude_collections();
                if let Err(error) = store.collect() {
                    tracing::warn!(%error, "could not remove unused layers");
                }
            });
    }

    /// The lock is held throughout: an operation either has pinned its content or finds it gone and fetches it.
    pub fn remove_unkept(&self, state: &mut State, kept: Kept) -> Result<Vec<LayerRecord>> {
        let Kept { mut blobs, mut tops } = kept;
        tops.extend(state.holds.values().flat_map(|hold| hold.tops.clone()));
        let mut layers = HashSet::new();
        keep_stacks(state, tops.iter(), &mut layers, &mut blobs);
        let in_use = || state.pins.keys().chain(state.snapshots.values().flatten());
        // A digest may name both: the chain ID of a bottom layer is the digest of its uncompressed blob.
        let spared = in_use().filter(|digest| {
            (state.layers.contains_key(*digest) && !layers.contains(*digest))
                || (state.blobs.contains(*digest) && !blobs.contains(*digest))
        });
        let spared = spared.cloned().collect();
        blobs.extend(state.pins.keys().cloned());
        keep_stacks(state, in_use(), &mut layers, &mut blobs);
        state.spared = spared;
        let all = state.layers.values();
        let unused = all.filter(|layer| !layers.contains(&layer.chain));
        let mut gone: Vec<LayerRecord> = unused.cloned().collect();
        let depth = |layer: &LayerRecord| state.stack(Some(&layer.chain)).len();
        gone.sort_by_cached_key(|layer| (std::cmp::Reverse(depth(layer)), layer.chain.clone()));
        for layer in &gone {
            self.trash.put(&self.paths.layer(&layer.chain))?;
            state.layers.remove(&layer.chain);
            state.unsynced_layers.remove(&layer.chain);
        }
        let unused: Vec<Digest> = state.blobs.difference(&blobs).cloned().collect();
        for blob in unused {
            if state.unsynced_blobs.remove(&blob).is_none() {
                self.trash.put(&self.paths.blob(&blob))?;
            }
            state.blobs.remove(&blob);
        }
        Ok(gone)
    }

    /// Deletes in the background what was removed.
    pub fn empty_trash(&self) {
        self.trash.sweep();
    }

    /// Takes a file or directory of the store away at once; its deletion goes on in the background.
    pub fn discard(&self, path: &Path) -> Result<()> {
        self.trash.put(path)?;
        self.trash.sweep();
        Ok(())
    }
}

/// Adds the layers of these chains and their blobs.
fn keep_stacks<'a>(
    state: &State,
    tops: impl Iterator<Item = &'a Digest>,
    layers: &mut HashSet<Digest>,
    blobs: &mut HashSet<Digest>,
) {
    for layer in tops.flat_map(|top| state.stack(Some(top))) {
        layers.insert(layer.chain.clone());
        blobs.insert(layer.blob.digest.clone());
    }
}
