//! The local layers that may serve as bases for those of a new image.

use std::collections::HashMap;
use std::iter::repeat;

use shoal_node_core_delta::{Candidate, Layer, choose_bases};
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{ConfigFile, Digest, config};

use crate::images::Images;
use crate::install::Incoming;

pub(in crate::peers) struct Base {
    pub blob: Digest,
    /// An image that has it.
    pub image: Digest,
}

/// By the digest of the new blob, best first. Every uncompressed blob has an entry.
pub(in crate::peers) type Bases = HashMap<Digest, Vec<Base>>;

impl Images {
    pub(in crate::peers) fn bases(&self, new: &Incoming, earlier: &[Digest]) -> Bases {
        let images: Vec<_> = self.store.view().images.values().cloned().collect();
        let mut candidates = Vec::new();
        for image in &images {
            let record = &image.record;
            let replaced = uncompressed(&image.config, &record.packed)
                .filter(|(blob, _)| !new.config.rootfs.diff_ids.contains(blob));
            candidates.extend(replaced.map(|(blob, layer)| Candidate {
                layer,
                version: earlier.iter().rposition(|id| *id == record.id),
                added: config::unix_nanos(&record.added),
                base: (blob, &record.id),
            }));
        }
        let base = |(blob, image): (&Digest, &Digest)| Base {
            blob: blob.clone(),
            image: image.clone(),
        };
        uncompressed(&new.config, &new.layers)
            .map(|(blob, layer)| {
                (
                    blob.clone(),
                    choose_bases(&layer, &candidates).into_iter().map(base).collect(),
                )
            })
            .collect()
    }
}

/// A compressed blob cannot be made from a delta: its digest depends on the compressor.
fn uncompressed<'a>(
    config: &'a ConfigFile,
    blobs: &'a [Descriptor],
) -> impl Iterator<Item = (&'a Digest, Layer<'a>)> {
    let steps = config.history.iter().filter(|step| !step.empty_layer);
    let instructions = steps.map(|step| step.created_by.as_str()).chain(repeat(""));
    let layers = blobs
        .iter()
        .zip(&config.rootfs.diff_ids)
        .zip(instructions)
        .enumerate();
    layers.filter_map(|(position, ((blob, diff_id), instruction))| {
        let layer = Layer {
            size: blob.size,
            position,
            instruction,
        };
        (blob.digest == *diff_id).then_some((diff_id, layer))
    })
}
