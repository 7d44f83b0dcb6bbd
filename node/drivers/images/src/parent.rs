//! The link from an image to the one that it was committed or built on.

use shoal_node_core_image::{Digest, Result};
use shoal_node_drivers_store::Lease;

use crate::image_store::Names;
use crate::image_store::records::ImageRecord;
use crate::images::Images;

impl Images {
    /// Records the parent of an image, durably. Does nothing if either is missing, or if the image does not continue the
    /// parent's layers and history. So links never form a cycle.
    pub async fn set_parent(&self, id: &str, parent: &str) -> Result<()> {
        let (id, parent) = (Digest::parse(id)?, Digest::parse(parent)?);
        let child = {
            let state = self.store.view();
            let (Some(child), Some(below)) = (state.images.get(&id), state.images.get(&parent)) else {
                return Ok(());
            };
            let continues = child.record.layers.starts_with(&below.record.layers)
                && child.config.history.len() > below.config.history.len();
            if !continues || child.record.parent.as_ref() == Some(&parent) {
                return Ok(());
            }
            child.clone()
        };
        let mut lease = Lease::reading(&self.store);
        self.blocking(move |store| {
            store.pin_image(&mut lease, &id)?;
            let record = ImageRecord {
                parent: Some(parent),
                ..child.record.clone()
            };
            store
                .commit(record, child.raw.to_vec(), &Names::default())
                .map(drop)
        })
        .await
    }
}
