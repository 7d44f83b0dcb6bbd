//! Single layers, without an image, from and to streams of bytes: how a build cache travels.

use std::io::{self, Read, Write};

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Digest, Error, Result};
use shoal_node_drivers_registry::Sink;
use shoal_node_drivers_store::{BlobWriter, PartialDownload};
use tokio::sync::Mutex;

use crate::bridge;
use crate::images::Images;
use crate::install::Fetch;
use crate::push::blob::Source;
use crate::push::plan::Content;
use crate::sealed::Sealed;

type ByteStream = BoxStream<'static, io::Result<Bytes>>;

/// A layer that is elsewhere. Digest, size and DiffID are checked when it arrives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IncomingLayer {
    /// Chain id of the layer that it is put on.
    pub parent: Option<Digest>,
    pub diff_id: Digest,
    pub blob: Descriptor,
}

impl Images {
    /// Makes a layer of its blob. The stream is not polled if the layer or the blob is here.
    pub async fn receive_layer(&self, layer: &IncomingLayer, blob: ByteStream) -> Result<Sealed> {
        let fetch = Streamed {
            images: self.clone(),
            blob: Mutex::new(blob),
        };
        self.install_layer(layer, fetch).await
    }

    /// The blob that [`Images::packed_layer`] would give, if that is known without packing the layer.
    pub fn known_packed(&self, layer: &Sealed) -> Option<Descriptor> {
        match content(layer).pack {
            Some(diff_id) => self.store.known.packed(&diff_id),
            None => Some(layer.blob.plain()),
        }
    }

    /// A layer's blob, compressed as a push compresses it.
    pub async fn packed_layer(&self, layer: &Sealed) -> Result<(Descriptor, ByteStream)> {
        let source = Source::of(self, &content(layer), &Sink::none()).await?;
        let blob = source.descriptor().clone();
        let mut file = self.blocking(move |store| source.open(store)).await?;
        let ((mut out, stream), size) = (bridge::writer(), blob.size);
        shoal_node_spawn::spawn_blocking(move || {
            if let Err(error) = out.copy(&mut file, size).and_then(|()| out.flush()) {
                out.fail(error);
            }
        });
        Ok((blob, stream.boxed()))
    }
}

/// A layer as a push sends it.
pub(crate) fn content(layer: &Sealed) -> Content {
    Content {
        label: layer.diff_id.short().to_owned(),
        blob: layer.blob.plain(),
        pack: (layer.blob.digest == layer.diff_id).then(|| layer.diff_id.clone()),
        silent: true,
    }
}

struct Streamed {
    images: Images,
    blob: Mutex<ByteStream>,
}

impl Fetch for Streamed {
    async fn fetch(&self, layer: &Descriptor, partial: &PartialDownload) -> Result<()> {
        let _turn = self.images.blob_locks.lock(&layer.digest).await;
        if self.images.store.has_blob(&layer.digest) {
            return Ok(());
        }
        let blob = std::mem::replace(
            &mut *self.blob.lock().await,
            futures_util::stream::empty().boxed(),
        );
        let (source, feed) = bridge::reader(blob);
        let feed = feed.boxed();
        let (promised, partial) = (layer.clone(), partial.clone());
        let stored = self.images.blocking(move |store| {
            let mut writer = BlobWriter::new(store)?.downloading(&partial)?;
            let copied = io::copy(&mut source.take(promised.size), &mut writer);
            copied.map_err(|e| Error::Unreachable(format!("receive blob {}: {e}", promised.digest)))?;
            writer.store(store, Some(&promised)).map(drop)
        });
        tokio::join!(stored, feed).0
    }
}
