//! Layers with the times of their files cut off, so that a build can be repeated bit for bit.

use std::io::{self, Read, Write};

use shoal_node_core_image::{Digest, Error, Result};
use shoal_node_drivers_store::Lease;
use shoal_node_drivers_store::unpack::{buffered, decompress};

use crate::commit::{add, spool};
use crate::compose::pin_layers;
use crate::images::Images;
use crate::sealed::Sealed;

impl Images {
    /// The layers up to `top` with no file newer than `unix_seconds`. The lowest `kept` stay as they are.
    pub async fn clamp_times(&self, top: Digest, kept: usize, unix_seconds: u64) -> Result<Sealed> {
        let mut lease = Lease::building(&self.store);
        self.blocking(move |store| {
            let layers = pin_layers(store, &mut lease, Some(&top))?;
            let mut below = layers
                .iter()
                .take(kept)
                .next_back()
                .map(|layer| layer.chain.clone());
            for layer in layers.iter().skip(kept) {
                let source = buffered(store.open_blob(&layer.blob.digest)?);
                let blob = spool(store, &mut lease, |target| {
                    let written = decompress(source).and_then(|source| clamp(source, target, unix_seconds));
                    let path = store.paths.blob(&layer.blob.digest);
                    written
                        .map(|()| true)
                        .map_err(|e| Error::storage("rewrite the times of", &path, e))
                })?;
                if let Some(blob) = blob {
                    below = Some(add(store, &mut lease, &blob, below)?);
                }
            }
            let top = below.unwrap_or(top);
            let layer = store.view().content.layers.get(&top).cloned();
            Ok(Sealed::new(
                layer.ok_or_else(|| Error::no_such_layer(&top))?,
                lease,
            ))
        })
        .await
    }
}

/// Only headers change: a build writes whole seconds, so its times are not in PAX records.
fn clamp(source: impl Read, target: impl Write, unix_seconds: u64) -> io::Result<()> {
    let mut clamped = tar::Builder::new(io::BufWriter::new(target));
    for entry in tar::Archive::new(source).entries()?.raw(true) {
        let entry = entry?;
        let mut header = entry.header().clone();
        header.set_mtime(header.mtime().unwrap_or(0).min(unix_seconds));
        header.set_cksum();
        clamped.append(&header, entry)?;
    }
    clamped.into_inner()?.flush()
}
