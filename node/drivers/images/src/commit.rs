//! An image from another one and a layer on top.

use std::io::Write;
use std::sync::Arc;

use shoal_api_types::image::ImageConfig;
use shoal_node_core_image::digest::{Digest, chain_id};
use shoal_node_core_image::manifest::{Descriptor, OCI_LAYER};
use shoal_node_core_image::{ConfigFile, Error, History, Reference, Result};
use shoal_node_drivers_store::unpack::CacheBudget;
use shoal_node_drivers_store::{BlobWriter, LayerId, Lease};

use crate::compose::{Composition, compose};
use crate::image::Image;
use crate::image_store::ImageStore;
use crate::images::Images;
use crate::images::now;

/// What the new image adds to its parent.
#[derive(Debug, Clone, Default)]
pub struct Child {
    pub name: Option<Reference>,
    pub author: String,
    pub comment: String,
    /// What made the layer, for the history.
    pub created_by: String,
    /// The version of the engine that does it.
    pub made_by: String,
    pub config: ImageConfig,
}

impl Images {
    /// Makes an image whose layers are the parent's and what `layer` writes, a tar as of an image layer; it says
    /// whether there was anything to write. Returns the new id.
    pub async fn commit(
        &self,
        parent: &Image,
        child: Child,
        layer: impl FnOnce(&mut dyn Write) -> Result<bool> + Send + 'static,
    ) -> Result<String> {
        let mut lease = Lease::building(&self.store);
        let parent = parent.clone();
        self.blocking(move |store| {
            let mut top = parent.layers.last().cloned();
            if let Some(top) = &top {
                lease.pin(top);
                if !store.has_layer(top) {
                    return Err(Error::no_such_image(&parent.id));
                }
            }
            let mut config = configuration(&parent, &child);
            match spool(store, &mut lease, layer)? {
                Some(blob) => top = Some(add(store, &mut lease, &blob, top)?),
                None => {
                    if let Some(step) = config.history.last_mut() {
                        step.empty_layer = true;
                    }
                }
            }
            let composition = Composition {
                config,
                top,
                names: child.name.into_iter().collect(),
                parent: Digest::parse(&parent.id).ok(),
            };
            let id = compose(store, &mut lease, composition, false)?;
            lease.done();
            Ok(id.to_string())
        })
        .await
    }
}

/// The configuration, still without the new layer.
fn configuration(parent: &Image, child: &Child) -> ConfigFile {
    let created = now();
    let mut file = (*parent.config).clone();
    file.history.push(History {
        created: Some(created.clone()),
        created_by: child.created_by.clone(),
        author: child.author.clone(),
        comment: child.comment.clone(),
        empty_layer: false,
    });
    ConfigFile {
        created: Some(created),
        author: child.author.clone(),
        comment: child.comment.clone(),
        docker_version: child.made_by.clone(),
        config: child.config.clone(),
        ..file
    }
}

/// Stores a layer as it is written, if there is anything to write. Not compressed, its digest is the layer's DiffID.
pub(crate) fn spool(
    store: &ImageStore,
    lease: &mut Lease,
    layer: impl FnOnce(&mut dyn Write) -> Result<bool>,
) -> Result<Option<Descriptor>> {
    let mut blob = BlobWriter::new(store)?;
    if !layer(&mut blob)? {
        return Ok(None);
    }
    let descriptor = Descriptor::new(OCI_LAYER, blob.digest(), blob.size());
    lease.pin(&descriptor.digest);
    blob.store(store, None)?;
    Ok(Some(descriptor))
}

/// Unpacks a layer on top of others: the container goes on with its own directory. Returns its chain id.
pub(crate) fn add(
    store: &Arc<ImageStore>,
    lease: &mut Lease,
    blob: &Descriptor,
    below: Option<Digest>,
) -> Result<Digest> {
    let chain = chain_id(below.as_ref(), &blob.digest);
    lease.pin(&chain);
    if !store.has_layer(&chain) {
        let id = LayerId {
            diff_id: blob.digest.clone(),
            chain: chain.clone(),
            parent: below,
        };
        let layer = store.unpack(blob, Some(&id), &CacheBudget::default(), |_| {})?;
        store.register(layer)?;
    }
    Ok(chain)
}
