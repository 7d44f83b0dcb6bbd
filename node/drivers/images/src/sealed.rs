//! Layers without an image: made of what was written to a snapshot, and kept for who needs them again.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Digest, Result};
use shoal_node_drivers_store::Lease;
use shoal_node_drivers_store::records::LayerRecord;
use shoal_node_drivers_store::snapshots::checked;

use crate::images::Images;

/// A layer that is here. It stays until the last clone is dropped, and longer if an image, a snapshot or an owner
/// ([`Images::hold`]) has it by then.
#[derive(Debug, Clone)]
pub struct Sealed {
    /// Of this layer on those below it: for [`Images::snapshot`], [`Images::hold`] and [`crate::Composition::top`].
    pub chain: Digest,
    /// Of its uncompressed archive.
    pub diff_id: Digest,
    /// Its archive as it lies here; one that came from a registry may be compressed.
    pub blob: Descriptor,
    /// Bytes of its files.
    pub size: u64,
    _lease: Arc<Lease>,
}

/// What one owner keeps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Held {
    pub owner: String,
    /// Chain ids of the uppermost layers; those below them are kept too.
    pub layers: Vec<Digest>,
    /// Bytes of these layers, without those below them.
    pub size: u64,
    /// An image has all of these layers too: nothing is freed when the owner lets them go.
    pub shared: bool,
}

impl Sealed {
    pub(crate) fn new(layer: LayerRecord, lease: Lease) -> Sealed {
        Sealed {
            chain: layer.chain,
            diff_id: layer.diff_id,
            blob: layer.blob,
            size: layer.size,
            _lease: Arc::new(lease),
        }
    }
}

impl Images {
    /// Makes a layer of what was written to a snapshot over its layers, without a copy of it. Nothing may have the snapshot
    /// mounted any more; it is gone then. `write` is given the upper directory and writes its difference as the archive of a
    /// layer, to the end mark. `mount_points` are paths within the root on which something was mounted: those that were made
    /// only for that are removed first. If it fails the snapshot is still there, to be discarded.
    pub async fn seal(
        &self,
        key: &str,
        mount_points: Vec<PathBuf>,
        write: impl FnOnce(&Path, &mut dyn Write) -> Result<()> + Send + 'static,
    ) -> Result<Sealed> {
        let key = checked(key)?.to_owned();
        self.blocking(move |store| {
            let (layer, lease) = store.seal(&key, &mount_points, write)?;
            Ok(Sealed::new(layer, lease))
        })
        .await
    }

    /// A layer by its chain id, if it is here with all below it.
    pub fn sealed(&self, chain: &Digest) -> Option<Sealed> {
        let mut lease = Lease::reading(&self.store);
        lease.pin(chain);
        let layer = self.store.view().content.layers.get(chain).cloned();
        Some(Sealed::new(layer?, lease))
    }

    /// A layer and all below it, bottom first.
    pub fn stack(&self, top: &Digest) -> Vec<Sealed> {
        let chains: Vec<Digest> = {
            let state = self.store.view();
            let layers = state.content.stack(Some(top));
            layers.iter().rev().map(|layer| layer.chain.clone()).collect()
        };
        chains.iter().filter_map(|chain| self.sealed(chain)).collect()
    }

    /// Keeps layers, and all below them, for an owner and without an image: instead of those that it held before, and until
    /// [`Images::let_go`]. An owner's name has letters, digits, `_`, `-` and `.`. Durable when it returns.
    pub async fn hold(&self, owner: &str, chains: &[Digest]) -> Result<()> {
        let (owner, chains) = (checked(owner)?.to_owned(), chains.to_vec());
        self.blocking(move |store| store.hold(&owner, &chains)).await
    }

    /// Deletes the layers that nothing but these owners keeps. Returns the bytes of files that went.
    pub async fn let_go(&self, owners: &[String]) -> Result<u64> {
        let owners = owners
            .iter()
            .map(|owner| checked(owner).map(str::to_owned))
            .collect::<Result<Vec<_>>>()?;
        self.blocking(move |store| store.let_go(&owners)).await
    }

    /// All owners that hold layers, by name.
    pub fn held(&self) -> Vec<Held> {
        let state = self.store.view();
        let images = state.image_layers();
        let held = state.content.holds.iter().map(|(owner, hold)| Held {
            owner: owner.clone(),
            layers: hold.tops.clone(),
            size: hold
                .tops
                .iter()
                .filter_map(|top| state.content.layers.get(top))
                .map(|layer| layer.size)
                .sum(),
            shared: hold.tops.iter().all(|top| images.contains(top)),
        });
        held.collect()
    }

    /// Bytes of all unpacked layers that owners hold and no image has, each once.
    pub fn held_size(&self) -> u64 {
        self.held_only(|layer| layer.size)
    }

    /// The same with their blobs.
    pub fn held_disk_size(&self) -> u64 {
        self.held_only(|layer| layer.size + layer.blob.size)
    }

    fn held_only(&self, bytes: fn(&LayerRecord) -> u64) -> u64 {
        let state = self.store.view();
        let images = state.image_layers();
        let tops = state.content.holds.values().flat_map(|hold| &hold.tops);
        let held: std::collections::HashMap<&Digest, u64> = tops
            .flat_map(|top| state.content.stack(Some(top)))
            .filter(|layer| !images.contains(&layer.chain))
            .map(|layer| (&layer.chain, bytes(layer)))
            .collect();
        held.values().sum()
    }
}
