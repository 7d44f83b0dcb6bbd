//! Root file systems of containers and of build steps.

use std::fs::File;

use shoal_node_core_image::{Digest, Error, Result};
use shoal_node_drivers_store::snapshots::{Rootfs, checked};

use crate::image::Image;
use crate::images::Images;

impl Images {
    /// Makes a container's writable directory over an image, or finds it there. `key` is the container's id.
    pub async fn prepare(&self, key: &str, image: &Image) -> Result<Rootfs> {
        let (key, top) = (checked(key)?.to_owned(), image.layers.last().cloned());
        let id = image.id.clone();
        self.blocking(move |store| {
            {
                let mut view = store.view();
                // While its layers are not on the disk the image must be there: they may have to be unpacked again.
                let stays = view.content.is_synced(top.as_ref())
                    || view.content.snapshots.contains_key(&key)
                    || Digest::parse(&id).is_ok_and(|id| view.images.contains_key(&id));
                if !stays || !view.content.add_snapshot(&key, top.as_ref()) {
                    return Err(Error::no_such_image(id));
                }
            }
            store.make_snapshot(&key, top.as_ref())
        })
        .await
    }

    /// The same over the layers of any chain, up to the one with this chain id; over nothing without one. What is written there
    /// does not outlast a power cut that takes the layers.
    pub async fn snapshot(&self, key: &str, top: Option<&Digest>) -> Result<Rootfs> {
        let (key, top) = (checked(key)?.to_owned(), top.cloned());
        self.blocking(move |store| {
            let here = store.state.lock().add_snapshot(&key, top.as_ref());
            match top.as_ref().filter(|_| !here) {
                Some(top) => Err(Error::no_such_layer(top)),
                None => store.make_snapshot(&key, top.as_ref()),
            }
        })
        .await
    }

    /// Where the directories of a snapshot are.
    pub fn rootfs(&self, key: &str) -> Result<Rootfs> {
        self.store.rootfs(checked(key)?)
    }

    /// Fails with the reason if a layer below the snapshot has yet to be unpacked again.
    pub fn check_snapshot(&self, key: &str) -> Result<()> {
        self.store.check_snapshot(key)
    }

    /// Gives a snapshot up, at once; its files are deleted in the background. Fine if there is none.
    pub async fn discard(&self, key: &str) -> Result<()> {
        let key = checked(key)?.to_owned();
        self.blocking(move |store| store.discard_snapshot(&key)).await
    }

    /// The keys that exist, for a caller that looks for what nobody owns any more.
    pub fn snapshots(&self) -> Vec<String> {
        self.store.state.lock().snapshots.keys().cloned().collect()
    }

    /// Bytes that were written to a snapshot.
    pub async fn usage(&self, key: &str) -> Result<u64> {
        let upper = self.rootfs(key)?.upper;
        self.blocking(move |_| {
            let size = File::open(&upper).and_then(|upper| Ok(shoal_node_os::tree::size(upper)?));
            size.map_err(|e| Error::storage("measure", &upper, e))
        })
        .await
    }
}
