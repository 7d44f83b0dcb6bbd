//! The documents of a built image: a manifest for each platform, attestations, and an index over them.
//!
//! They are blobs under a lease at first. Then they become a listed image, or an archive, without ever being listed.

mod compress;

use std::fs::File;
use std::io;

use bytes::Bytes;
use futures_util::Stream;
use shoal_node_core_image::documents::{
    Annotations, IN_TOTO, MediaTypes, PREDICATE_TYPE, Predicate, describe,
};
use shoal_node_core_image::manifest::{
    ATTESTATION, Descriptor, OCI_CONFIG, REFERENCE_DIGEST, REFERENCE_TYPE,
};
use shoal_node_core_image::{ConfigFile, Digest, Error, Platform, Reference, Result};
use shoal_node_drivers_store::Lease;

use crate::compose::{keep_config, pin_layers, record};
use crate::image_store::records::ImageRecord;
use crate::image_store::{ImageStore, Names};
use crate::images::Images;
use crate::save::{ArchiveEntry, ImageContent, archive};

pub use compress::{Codec, LayerCompression};

/// What makes up an image for one platform or several.
#[derive(Debug, Clone, Default)]
pub struct Assembly {
    pub images: Vec<PlatformImage>,
    /// With their tags.
    pub names: Vec<Reference>,
    /// The annotations of the index. None: there is an index only if the images need one.
    pub index: Option<Annotations>,
    /// None: layers stay as they are, and a push compresses them. Below an index they are compressed at once, because the index
    /// and attestations name the manifests by digest.
    pub compression: Option<LayerCompression>,
    pub media_types: MediaTypes,
}

#[derive(Debug, Clone, Default)]
pub struct PlatformImage {
    /// Its `rootfs` is filled in from the layers.
    pub config: ConfigFile,
    /// Chain id of the uppermost layer.
    pub top: Option<Digest>,
    /// In its manifest.
    pub annotations: Annotations,
    /// On its entry in the index.
    pub descriptor_annotations: Annotations,
    pub attestation: Option<Predicate>,
}

/// An image whose blobs stay for as long as this lives.
pub struct Assembled {
    /// The image for this machine, or else the first.
    pub id: Digest,
    /// Of the index, or of the only manifest.
    pub descriptor: Descriptor,
    /// All that the descriptor leads to, each once, and itself last.
    pub blobs: Vec<Descriptor>,
    names: Vec<Reference>,
    /// That of `id` comes first.
    records: Vec<(ImageRecord, Vec<u8>)>,
    content: ImageContent,
    images: Images,
    lease: Lease,
}

impl Images {
    /// Writes the documents of an image whose layers are here.
    pub async fn assemble(&self, assembly: Assembly) -> Result<Assembled> {
        let images = self.clone();
        self.blocking(move |store| assemble(images, store, assembly))
            .await
    }
}

impl Assembled {
    /// Lists the image, and takes its names from the images that had them. Durable when it returns.
    pub async fn store(self) -> Result<Assembled> {
        let images = self.images.clone();
        let commit = move |store: &ImageStore| {
            let names = Names {
                names: self.names.clone(),
                index: self.descriptor.is_index().then(|| self.descriptor.plain()),
                ..Names::default()
            };
            for (record, config) in &self.records {
                store.commit(record.clone(), config.clone(), &names)?;
            }
            Ok(self)
        };
        images.blocking(move |store| commit(store)).await
    }

    /// The image as `docker save` would write it.
    pub fn archive(self) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
        let entry = ArchiveEntry {
            id: self.id,
            content: self.content,
            index: Some((self.descriptor, self.blobs)),
            names: self.names,
        };
        archive(self.images.store, self.lease, |_| Ok(vec![entry]))
    }

    /// One of its blobs.
    pub fn open(&self, blob: &Descriptor) -> Result<File> {
        self.images.store.open_blob(&blob.digest)
    }
}

fn assemble(images: Images, store: &ImageStore, mut assembly: Assembly) -> Result<Assembled> {
    let listed_apart =
        |image: &PlatformImage| image.attestation.is_some() || !image.descriptor_annotations.is_empty();
    if assembly.images.len() > 1 || assembly.images.iter().any(listed_apart) {
        assembly.index.get_or_insert_default();
    }
    if assembly.index.is_some() || assembly.media_types == MediaTypes::Docker {
        assembly.compression.get_or_insert_default();
    }
    let mut writer = Writer {
        store,
        assembly: &assembly,
        // Compressed copies that no index keeps are worth a collection; two small documents are not.
        lease: match assembly.compression {
            Some(_) => Lease::building(store),
            None => Lease::reading(store),
        },
        blobs: Vec::new(),
    };
    let (mut written, mut entries, mut attestations) = (Vec::new(), Vec::new(), Vec::new());
    for image in &assembly.images {
        let (record, content) = writer.image(image)?;
        if let Some(predicate) = &image.attestation {
            attestations.push(writer.attestation(predicate, &content)?);
        }
        entries.push(Descriptor {
            platform: Some(content.platform.clone()),
            annotations: image.descriptor_annotations.clone(),
            ..content.manifest.clone()
        });
        written.push((record, content));
    }
    let machine = Platform::machine();
    written.sort_by_key(|(_, content)| machine.rank(&content.platform).unwrap_or(u32::MAX));
    let Some((ImageRecord { id, .. }, content)) = written.first().cloned() else {
        return Err(Error::InvalidParameter("an image needs a platform".into()));
    };
    entries.append(&mut attestations);
    let descriptor = match &assembly.index {
        Some(annotations) => {
            let (index, text) = assembly.media_types.index(&entries, annotations)?;
            writer.keep(index, &text)?
        }
        None => entries.swap_remove(0),
    };
    let Writer { lease, blobs, .. } = writer;
    let records = written
        .into_iter()
        .map(|(record, content)| (record, content.config));
    Ok(Assembled {
        id,
        descriptor,
        blobs,
        names: assembly.names,
        records: records.collect(),
        content,
        images,
        lease,
    })
}

struct Writer<'a> {
    store: &'a ImageStore,
    assembly: &'a Assembly,
    lease: Lease,
    blobs: Vec<Descriptor>,
}

impl Writer<'_> {
    fn image(&mut self, image: &PlatformImage) -> Result<(ImageRecord, ImageContent)> {
        let layers = pin_layers(self.store, &mut self.lease, image.top.as_ref())?;
        let mut blobs = Vec::new();
        for layer in &layers {
            let blob = match &self.assembly.compression {
                Some(compression) => compression.apply(self.store, &mut self.lease, layer)?,
                None => layer.blob.clone(),
            };
            blobs.push(self.note(blob));
        }
        let config = keep_config(self.store, &mut self.lease, image.config.clone(), &layers)?;
        self.note(describe(OCI_CONFIG, &config));
        let (manifest, text) = self
            .assembly
            .media_types
            .manifest(&config, &blobs, &image.annotations)?;
        let manifest = self.keep(manifest, &text)?;
        let record = ImageRecord {
            built: true,
            ..record(&config, manifest.clone(), &layers)
        };
        let content = ImageContent {
            config,
            manifest,
            text,
            layers: blobs,
            diff_ids: layers.into_iter().map(|layer| layer.diff_id).collect(),
            platform: image.config.platform(),
        };
        Ok((record, content))
    }

    /// An attestation is stored like an image for no platform, whose one layer is the statement. Returns its entry in the index.
    fn attestation(&mut self, predicate: &Predicate, about: &ImageContent) -> Result<Descriptor> {
        let subject = &about.manifest.digest;
        let names = self
            .assembly
            .names
            .iter()
            .map(|name| name.package_url(&about.platform));
        let unnamed = self.assembly.names.is_empty().then(|| "_".to_owned());
        let text = predicate.statement(names.chain(unnamed).map(|name| (name, subject.clone())));
        let mut statement = self.keep(describe(IN_TOTO, &text), &text)?;
        statement
            .annotations
            .insert(PREDICATE_TYPE.into(), predicate.kind.clone());
        let config = serde_json::json!({
            "architecture": "unknown",
            "os": "unknown",
            "config": {},
            "rootfs": {"type": "layers", "diff_ids": [statement.digest]},
        });
        let config = config.to_string().into_bytes();
        self.keep(describe(OCI_CONFIG, &config), &config)?;
        let (manifest, text) = MediaTypes::Oci.manifest(&config, &[statement], &Annotations::new())?;
        Ok(Descriptor {
            platform: Some(Platform::new("unknown", "unknown", "")),
            annotations: Annotations::from([
                (REFERENCE_TYPE.into(), ATTESTATION.into()),
                (REFERENCE_DIGEST.into(), subject.to_string()),
            ]),
            ..self.keep(manifest, &text)?
        })
    }

    fn keep(&mut self, blob: Descriptor, text: &[u8]) -> Result<Descriptor> {
        self.store.keep_blob(&mut self.lease, text)?;
        Ok(self.note(blob))
    }

    fn note(&mut self, blob: Descriptor) -> Descriptor {
        if !self.blobs.iter().any(|known| known.digest == blob.digest) {
            self.blobs.push(blob.clone());
        }
        blob
    }
}
