//! Layers that a power cut took before they were on the disk, unpacked again from their blobs.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use parking_lot::{Condvar, Mutex};
use serde::{Deserialize, Serialize};
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Digest, Error, Result};

use crate::Store;
use crate::layers::{LayerId, Unpacked};
use crate::unpack::{self, CacheBudget};

/// Where layers lie that are not known to be whole, by chain id.
pub(crate) type Lost = HashMap<Digest, PathBuf>;

/// A layer, and the blob that it is unpacked from.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Recipe {
    #[serde(flatten)]
    pub id: LayerId,
    pub blob: Descriptor,
}

/// Layers that are still to come. One takes after those below it, so it has to wait for them.
struct Coming {
    left: Mutex<HashSet<Digest>>,
    fewer: Condvar,
}

impl Coming {
    fn wait_for(&self, layer: Option<&Digest>) {
        let mut left = self.left.lock();
        while layer.is_some_and(|layer| left.contains(layer)) {
            self.fewer.wait(&mut left);
        }
    }

    /// There, or lost.
    fn done(&self, layer: &Digest) {
        self.left.lock().remove(layer);
        self.fewer.notify_all();
    }
}

impl Store {
    /// Unpacks what is missing of chains (bottom first) whose owners know from what. A blob that is not what it should be costs
    /// its layer, a disk that refuses only defers it.
    pub(crate) fn restore(&self, chains: impl Iterator<Item = Vec<Recipe>>, mut lost: Lost) -> Result<()> {
        let wanted = self.wanted(chains);
        if !wanted.is_empty() {
            tracing::info!(
                "unpacking {} layers again because they were not synced to disk",
                wanted.len()
            );
        }
        let cache = CacheBudget::default();
        let (next, lost_now) = (AtomicUsize::new(0), Mutex::new(&mut lost));
        let coming = Coming {
            left: Mutex::new(wanted.iter().map(|layer| layer.id.chain.clone()).collect()),
            fewer: Condvar::new(),
        };
        let work = || {
            while let Some(Recipe { id, blob }) = wanted.get(next.fetch_add(1, Ordering::Relaxed)) {
                let before = lost_now.lock().remove(&id.chain);
                let await_parent = || coming.wait_for(id.parent.as_ref());
                match self.restore_one(id, blob, before.as_deref(), &cache, await_parent) {
                    Err(error @ Error::Corrupt(_)) => {
                        tracing::warn!("could not restore layer {}: {error}", id.chain);
                        let before = before.map(|before| (id.chain.clone(), before));
                        lost_now.lock().extend(before);
                    }
                    Err(error) => self.defer(id, blob, &error),
                    Ok(()) => {}
                }
                coming.done(&id.chain);
            }
        };
        let threads = thread::available_parallelism()
            .map_or(1, usize::from)
            .min(wanted.len());
        thread::scope(|scope| {
            for _ in 1..threads {
                scope.spawn(work);
            }
            work();
        });
        lost.values().try_for_each(|directory| self.trash.put(directory))
    }

    /// Those that are missing, each after those below it: nobody waits for one that nobody has begun with.
    fn wanted(&self, chains: impl Iterator<Item = Vec<Recipe>>) -> Vec<Recipe> {
        let state = self.state.lock();
        let mut wanted = BTreeMap::new();
        for chain in chains {
            for (depth, layer) in chain.into_iter().enumerate() {
                let here = state.layers.contains_key(&layer.id.chain);
                if !here && state.blobs.contains(&layer.blob.digest) {
                    let chain = layer.id.chain.clone();
                    wanted.entry(chain).or_insert((depth, layer));
                }
            }
        }
        let mut wanted: Vec<(usize, Recipe)> = wanted.into_values().collect();
        wanted.sort_by_key(|(depth, _)| *depth);
        wanted.into_iter().map(|(_, layer)| layer).collect()
    }

    /// One that lies there whole stays: a container may be using it.
    pub(crate) fn restore_one(
        &self,
        id: &LayerId,
        blob: &Descriptor,
        before: Option<&Path>,
        cache: &CacheBudget,
        await_parent: impl FnOnce(),
    ) -> Result<()> {
        let layer = self.unpack(blob, Some(id), cache, |_| {})?;
        await_parent();
        self.inherit(&layer)?;
        match before {
            Some(before) if unpack::same(&before.join("diff"), &layer.diff()) => self.keep(before, &layer),
            // What lies there gives way.
            _ => self.take_in(layer),
        }
    }

    fn keep(&self, directory: &Path, layer: &Unpacked) -> Result<()> {
        let record = self.write_record(directory, layer.record.clone())?;
        self.state.lock().add_unsynced_layer(record);
        Ok(())
    }
}
