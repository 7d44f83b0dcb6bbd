//! A layer's archive in the compression that an image is to have.

use std::io::{self, Read, Write};

use shoal_node_core_image::manifest::{Descriptor, OCI_LAYER};
use shoal_node_core_image::{Error, Result};
use shoal_node_drivers_store::records::LayerRecord;
use shoal_node_drivers_store::unpack::{buffered, decompress};
use shoal_node_drivers_store::{BlobWriter, Lease};

use crate::image_store::ImageStore;
use crate::push::pack;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LayerCompression {
    pub codec: Codec,
    /// None for the codec's usual one.
    pub level: Option<u8>,
    /// Layers that came compressed with another codec are compressed again.
    pub force: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Codec {
    Uncompressed,
    #[default]
    Gzip,
    Zstd,
}

impl LayerCompression {
    /// The layer's own blob, or a new one under the lease.
    pub(super) fn apply(
        &self,
        store: &ImageStore,
        lease: &mut Lease,
        layer: &LayerRecord,
    ) -> Result<Descriptor> {
        let own = match layer.blob.media_type.ends_with("zstd") {
            _ if layer.blob.digest == layer.diff_id => Codec::Uncompressed,
            true => Codec::Zstd,
            false => Codec::Gzip,
        };
        if own == self.codec || own != Codec::Uncompressed && !self.force {
            return Ok(layer.blob.clone());
        }
        let as_a_push = self.codec == Codec::Gzip && self.level.is_none();
        if as_a_push && let Some(known) = store.known.packed(&layer.diff_id) {
            lease.pin(&known.digest);
            if store.has_blob(&known.digest) {
                return Ok(known);
            }
        }
        let source = buffered(store.open_blob(&layer.blob.digest)?);
        let mut target = BlobWriter::new(store)?;
        let written = decompress(source).and_then(|source| self.write(source, &mut target));
        let suffix = written.map_err(|e| Error::storage("compress a layer to", target.path(), e))?;
        let blob = Descriptor::new(&format!("{OCI_LAYER}{suffix}"), target.digest(), target.size());
        lease.pin(&blob.digest);
        target.store(store, None)?;
        if as_a_push {
            store.known.set_packed(&layer.diff_id, &blob);
            store.known.save();
        }
        Ok(blob)
    }

    /// Returns the end of the media type.
    fn write(&self, mut source: impl Read, mut target: impl Write) -> io::Result<&'static str> {
        match (self.codec, self.level) {
            (Codec::Uncompressed, _) => io::copy(&mut source, &mut target).map(|_| ""),
            (Codec::Gzip, None) => {
                let threads = std::thread::available_parallelism().map_or(1, usize::from);
                pack::gzip(&mut source, &mut target, threads).map(|()| "+gzip")
            }
            (Codec::Gzip, Some(level)) => {
                let level = flate2::Compression::new(level.min(9).into());
                io::copy(&mut flate2::read::GzEncoder::new(source, level), &mut target).map(|_| "+gzip")
            }
            (Codec::Zstd, level) => {
                zstd::stream::copy_encode(source, target, level.map_or(0, i32::from)).map(|()| "+zstd")
            }
        }
    }
}
