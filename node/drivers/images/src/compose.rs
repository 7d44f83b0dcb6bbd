//! An image of layers that are here: only metadata is written.

use shoal_node_core_image::documents::{Annotations, MediaTypes};
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{ConfigFile, Digest, Error, Reference, Result};
use shoal_node_drivers_store::Lease;
use shoal_node_drivers_store::records::{FORMAT, LayerRecord};

use crate::image_store::records::ImageRecord;
use crate::image_store::{ImageStore, Names};
use crate::images::Images;
use crate::images::now;

/// What makes up a new image.
#[derive(Debug, Clone, Default)]
pub struct Composition {
    /// Its `rootfs` is filled in from the layers. Steps of the history that are not empty should be as many as they are.
    pub config: ConfigFile,
    /// Chain id of the uppermost layer.
    pub top: Option<Digest>,
    /// Taken from the images that had them. Without one the image is listed by its id alone.
    pub names: Vec<Reference>,
    /// The image that it was committed on, if it was.
    pub parent: Option<Digest>,
}

impl Images {
    /// Makes an image for the builder, and returns its id. Durable when it returns.
    pub async fn compose(&self, composition: Composition) -> Result<String> {
        let mut lease = Lease::building(&self.store);
        self.blocking(move |store| {
            let id = compose(store, &mut lease, composition, true)?;
            lease.done();
            Ok(id.to_string())
        })
        .await
    }
}

pub(crate) fn compose(
    store: &ImageStore,
    lease: &mut Lease,
    made: Composition,
    built: bool,
) -> Result<Digest> {
    let layers = pin_layers(store, lease, made.top.as_ref())?;
    let raw = keep_config(store, lease, made.config, &layers)?;
    let blobs: Vec<Descriptor> = layers.iter().map(|layer| layer.blob.clone()).collect();
    let (manifest, text) = MediaTypes::Oci.manifest(&raw, &blobs, &Annotations::new())?;
    store.keep_blob(lease, &text)?;
    let record = ImageRecord {
        parent: made.parent,
        built,
        ..record(&raw, manifest, &layers)
    };
    let names = Names {
        names: made.names.into_iter().map(Reference::or_latest).collect(),
        ..Names::default()
    };
    let id = record.id.clone();
    store.commit(record, raw, &names)?;
    Ok(id)
}

/// The layers up to `top`, bottom first.
pub(crate) fn pin_layers(
    store: &ImageStore,
    lease: &mut Lease,
    top: Option<&Digest>,
) -> Result<Vec<LayerRecord>> {
    let Some(top) = top else {
        return Ok(Vec::new());
    };
    lease.pin(top);
    let state = store.view();
    if !state.content.layers.contains_key(top) {
        return Err(Error::no_such_layer(top));
    }
    Ok(state
        .content
        .stack(Some(top))
        .into_iter()
        .rev()
        .cloned()
        .collect())
}

/// Stores the configuration of an image with these layers, and returns its text.
pub(crate) fn keep_config(
    store: &ImageStore,
    lease: &mut Lease,
    mut config: ConfigFile,
    layers: &[LayerRecord],
) -> Result<Vec<u8>> {
    config.rootfs.diff_ids = layers.iter().map(|layer| layer.diff_id.clone()).collect();
    let raw = serde_json::to_vec(&config).map_err(|e| Error::InvalidParameter(e.to_string()))?;
    store.keep_blob(lease, &raw)?;
    Ok(raw)
}

pub(crate) fn record(config: &[u8], manifest: Descriptor, layers: &[LayerRecord]) -> ImageRecord {
    ImageRecord {
        format: FORMAT,
        id: Digest::of(config),
        manifest,
        layers: layers.iter().map(|layer| layer.chain.clone()).collect(),
        packed: Vec::new(),
        parent: None,
        added: now(),
        built: false,
    }
}
