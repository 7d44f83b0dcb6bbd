//! The store with the images in it: which layers and blobs make one up, and what names mean it. All that the [`Store`] can do is
//! at hand here too; it knows no images itself.

mod collect;
pub(crate) mod indexes;
mod names;
mod open;
pub(crate) mod records;
#[cfg(test)]
mod tests;
pub(crate) mod view;

use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use shoal_node_core_image::Digest;
use shoal_node_drivers_store::Store;
use view::{Entries, View};

use crate::known_blobs::KnownBlobs;

pub(crate) use names::{Moved, Names};

#[derive(Debug)]
pub(crate) struct ImageStore {
    store: Arc<Store>,
    entries: Mutex<Entries>,
    /// Held while records or names are written, so that two writers never write each other's view away.
    writing: Mutex<()>,
    /// `images/records`: one file per image.
    records_directory: PathBuf,
    /// `images/references.json`: all names.
    references_path: PathBuf,
    pub known: KnownBlobs,
}

impl ImageStore {
    /// The images and the content as they are now. Nobody else changes them meanwhile.
    pub fn view(&self) -> View<'_> {
        let entries = self.entries.lock();
        View {
            entries,
            content: self.store.state.lock(),
        }
    }

    fn record_path(&self, id: &Digest) -> PathBuf {
        self.records_directory.join(format!("{}.json", id.hex()))
    }
}

impl Deref for ImageStore {
    type Target = Arc<Store>;

    fn deref(&self) -> &Arc<Store> {
        &self.store
    }
}
