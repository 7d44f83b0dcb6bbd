//! Where an image came from, as far as the store knows. The trust policy depends on it.

use shoal_node_core_image::manifest::MANIFEST_MAX;
use shoal_node_core_image::{Digest, Reference};

use crate::images::Images;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Provenance {
    /// This node's builder made the image.
    pub built: bool,
    /// Names with a digest that this node pulled or pushed.
    pub confirmed: Vec<Reference>,
    /// Names with a digest that came with an archive or from another node.
    pub claimed: Vec<Reference>,
}

impl Images {
    pub fn provenance(&self, id: &Digest) -> Provenance {
        let state = self.store.view();
        let (_, names) = state.all_names(id);
        let is_claimed = |name: &Reference| state.references.unconfirmed.contains(&name.to_string());
        let (claimed, confirmed) = names.into_iter().partition(is_claimed);
        Provenance {
            built: state.images.get(id).is_some_and(|image| image.record.built),
            confirmed,
            claimed,
        }
    }

    /// A manifest or index that is in the store.
    pub async fn stored_manifest(&self, digest: &Digest) -> Option<Vec<u8>> {
        let digest = digest.clone();
        let read = self.blocking(move |store| store.read_blob(&digest, MANIFEST_MAX));
        read.await.ok()
    }
}
