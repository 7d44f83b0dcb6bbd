//! What images keep from being collected.

use std::collections::HashSet;

use shoal_node_core_image::{Digest, Error, Result};
use shoal_node_drivers_store::Lease;
use shoal_node_drivers_store::gc::{Collector, Kept};
use shoal_node_drivers_store::records::LayerRecord;

use super::ImageStore;
use super::view::View;

impl Collector for ImageStore {
    fn collect(&self) -> Result<Vec<LayerRecord>> {
        let mut view = self.view();
        let mut kept = Kept::default();
        for entry in view.images.values() {
            kept.blobs.extend(entry.record.blobs());
            kept.tops.extend(entry.record.layers.last().cloned());
        }
        let named: HashSet<Digest> = view.meanings().filter_map(|meaning| meaning.index).collect();
        let View { entries, content } = &mut view;
        let needed = |index: &Digest| named.contains(index) || content.pins.contains_key(index);
        entries.indexes.retain(|index, _| needed(index));
        for index in view.indexes.values() {
            kept.blobs.extend(view.kept_by(index));
        }
        let gone = self.remove_unkept(&mut view.content, kept)?;
        let pinned_only = view.indexes.keys().filter(|index| !named.contains(*index));
        let pinned_only: Vec<Digest> = pinned_only.cloned().collect();
        view.content.spared.extend(pinned_only);
        drop(view);
        self.step("collected");
        self.empty_trash();
        Ok(gone)
    }
}

impl ImageStore {
    /// Keeps all that makes up an image.
    pub fn pin_image(&self, lease: &mut Lease, id: &Digest) -> Result<()> {
        let mut view = self.view();
        let entry = view.images.get(id).cloned();
        let record = &entry.ok_or_else(|| Error::no_such_image(id))?.record;
        let blobs = record.blobs().into_iter();
        lease.pin_all(&mut view.content, blobs.chain(record.layers.iter().cloned()));
        Ok(())
    }

    /// Keeps an index, its images that are here, and what is said of them.
    pub fn pin_index(&self, lease: &mut Lease, index: &Digest) {
        let mut view = self.view();
        let Some(entry) = view.indexes.get(index) else {
            return;
        };
        let mut kept = view.kept_by(entry);
        for variant in view.variants(index) {
            kept.extend(variant.image.record.layers.iter().cloned());
        }
        lease.pin_all(&mut view.content, kept.into_iter());
    }
}
