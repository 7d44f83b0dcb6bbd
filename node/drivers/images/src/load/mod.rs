//! Images from an archive: Docker's (`manifest.json`, as `docker save` has always written) or an OCI layout, which may
//! hold an image for several platforms.

mod archive;
mod early;
mod layout;

use std::collections::HashMap;
use std::io::{self, BufRead};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use parking_lot::Mutex;
use serde::Deserialize;
use shoal_node_core_image::manifest::{
    self, CONFIG_MAX, Descriptor, Document, Index, MANIFEST_MAX, OCI_MANIFEST,
};
use shoal_node_core_image::{ConfigFile, Digest, Error, Platform, Reference, Result};
use shoal_node_drivers_registry::Sink;
use shoal_node_drivers_store::{Lease, PartialDownload, Unidentified};

use crate::bridge;
use crate::image_store::{ImageStore, Moved, Names};
use crate::images::Images;
use crate::import::layer_of;
use crate::install::{Fetch, Incoming, Report, manifest_of};
use crate::load::archive::Archive;

pub(crate) use early::{Early, Unpackers};

/// `manifest.json` or `index.json`.
const TABLE_MAX: u64 = 16 << 20;
/// Indexes within indexes.
const DEPTH_MAX: usize = 4;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Item {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<String>>,
    parent: Option<String>,
}

/// An image found in an archive, its blobs in the store.
struct Found {
    /// One for each platform; the one for this machine, or else the first, comes first.
    images: Vec<Incoming>,
    names: Names,
    /// The id of another image of the archive.
    parent: Option<String>,
}

/// Everything is there already, and some of it is unpacked.
struct Loaded {
    early: Mutex<HashMap<Digest, Early>>,
}

impl Fetch for Loaded {
    async fn fetch(&self, _: &Descriptor, _: &PartialDownload) -> Result<()> {
        Ok(())
    }

    async fn unpacked(&self, layer: &Descriptor) -> Option<Result<Unidentified>> {
        let early = self.early.lock().remove(&layer.digest)?;
        early.await.ok()
    }
}

impl Images {
    /// Loads every image of an archive (plain or packed with gzip, zstd, bzip2 or xz) and says which, in Docker's lines; of images for several
    /// platforms all that are in it, or those for `platforms`. All or nothing per image; an archive that is damaged
    /// leaves nothing behind.
    pub async fn load(
        &self,
        source: impl Stream<Item = io::Result<Bytes>> + Send + Unpin + 'static,
        quiet: bool,
        platforms: Vec<Platform>,
        sink: &Sink,
    ) -> Result<Vec<String>> {
        self.load_archive(source, quiet, platforms, sink, true).await
    }

    /// Like [`Self::load`], for an archive whose author must not choose what a name means.
    pub async fn load_unnamed(
        &self,
        source: impl Stream<Item = io::Result<Bytes>> + Send + Unpin + 'static,
    ) -> Result<Vec<String>> {
        self.load_archive(source, true, Vec::new(), &Sink::none(), false)
            .await
    }

    async fn load_archive(
        &self,
        source: impl Stream<Item = io::Result<Bytes>> + Send + Unpin + 'static,
        quiet: bool,
        platforms: Vec<Platform>,
        sink: &Sink,
        keeps_names: bool,
    ) -> Result<Vec<String>> {
        let (reader, feed) = bridge::reader(source);
        let work = self.blocking(move |store| {
            let mut unpackers = Unpackers::new(store);
            match read(store, reader, &platforms, &mut unpackers) {
                Ok((found, early, lease)) => Ok((found, early, lease, unpackers)),
                Err(error) => {
                    unpackers.finish();
                    Err(error)
                }
            }
        });
        let (found, ()) = tokio::join!(work, feed);
        let (mut found, early, lease, unpackers) = found?;
        if !keeps_names {
            found.iter_mut().for_each(|image| image.names.names.clear());
        }
        let loaded = Loaded {
            early: Mutex::new(early),
        };
        let done = self
            .install_all(found, Arc::new(loaded), lease, quiet, sink)
            .await;
        let ended = self.blocking(move |_| {
            unpackers.finish();
            Ok(())
        });
        ended.await?;
        done
    }

    async fn install_all(
        &self,
        found: Vec<Found>,
        loaded: Arc<Loaded>,
        mut lease: Lease,
        quiet: bool,
        sink: &Sink,
    ) -> Result<Vec<String>> {
        let mut ids = Vec::with_capacity(found.len());
        let mut links = Vec::new();
        for Found {
            images,
            names,
            parent,
        } in found
        {
            let mut first = None;
            for image in images {
                let id = image.id.clone();
                let report = if quiet {
                    Report::Silent
                } else {
                    Report::Load(sink.clone())
                };
                let moved = self
                    .install(&mut lease, image, names.clone(), loaded.clone(), report)
                    .await?;
                first = first.or(Some((id, moved)));
            }
            if let Some((id, moved)) = first {
                ids.push(id.to_string());
                links.extend(parent.map(|parent| (id.to_string(), parent)));
                announce(&id, names.names, moved, sink).await;
            }
        }
        for (id, parent) in links.iter().filter(|(_, parent)| ids.contains(parent)) {
            self.set_parent(id, parent).await?;
        }
        lease.done();
        Ok(ids)
    }
}

/// Reads an archive to its end and finds the images in it; with what of their layers was unpacked meanwhile.
fn read(
    store: &Arc<ImageStore>,
    source: impl BufRead + Send,
    platforms: &[Platform],
    unpackers: &mut Unpackers,
) -> Result<(Vec<Found>, HashMap<Digest, Early>, Lease)> {
    let mut lease = Lease::building(store);
    // Of several platforms' layers only some may be wanted.
    let unpack = platforms.is_empty().then_some(unpackers);
    let mut archive = Archive::read(store, &mut lease, source, unpack)?;
    let found = find(store, &mut archive, &mut lease, platforms)?;
    Ok((found, archive.take_early(), lease))
}

async fn announce(id: &Digest, names: Vec<Reference>, moved: Moved, sink: &Sink) {
    if names.is_empty() {
        sink.stream(format!("Loaded image ID: {id}\n")).await;
    }
    for (name, old) in moved {
        let text = format!(
            "The image {} already exists, renaming the old one with ID {old} to empty string\n",
            name.familiar()
        );
        sink.stream(text).await;
    }
    for name in names {
        sink.stream(format!("Loaded image: {}\n", name.familiar())).await;
    }
}

fn find(
    store: &Arc<ImageStore>,
    archive: &mut Archive,
    lease: &mut Lease,
    platforms: &[Platform],
) -> Result<Vec<Found>> {
    let index = archive.small("index.json", TABLE_MAX)?;
    let several = index.as_deref().is_some_and(layout::has_indexes);
    // Docker's table knows one platform.
    let table = match several {
        true => None,
        false => archive.small("manifest.json", TABLE_MAX)?,
    };
    if let Some(table) = table {
        let items: Vec<Item> = shoal_api_types::decode(&table)
            .map_err(|e| Error::InvalidParameter(format!("invalid manifest.json: {e}")))?;
        // The manifests of an archive that is an OCI layout too keep the images' digests.
        let known = index.map(|index| manifests(archive, &index)).unwrap_or_default();
        return items
            .into_iter()
            .map(|item| {
                let found = docker(store, archive, lease, item, &known)?;
                layout::wanted(&found, platforms)?;
                Ok(found)
            })
            .collect();
    }
    let Some(index) = index else {
        return Err(Error::InvalidParameter(
            "unrecognized image format: neither manifest.json nor index.json in the archive".to_owned(),
        ));
    };
    let index: Index =
        manifest::read(&index).map_err(|e| Error::InvalidParameter(format!("invalid index.json: {e}")))?;
    let mut entries = index.manifests;
    entries.retain(|entry| entry.attests().is_none() && !entry.is_unknown());
    // A layout may hold anything beside images. What is alone in it is told what it is not.
    let images: Vec<&Descriptor> = entries
        .iter()
        .filter(|entry| layout::is_image(archive, entry))
        .collect();
    let images = if images.is_empty() {
        entries.iter().collect()
    } else {
        images
    };
    images
        .into_iter()
        .map(|entry| layout::entry(store, archive, lease, entry, platforms))
        .collect()
}

/// One entry of `manifest.json`.
fn docker(
    store: &Arc<ImageStore>,
    archive: &mut Archive,
    lease: &mut Lease,
    item: Item,
    known: &[(Descriptor, Vec<u8>)],
) -> Result<Found> {
    let raw = archive
        .small(&item.config, CONFIG_MAX)?
        .ok_or_else(|| missing(&item.config))?;
    let config = ConfigFile::parse(&raw)?;
    let id = Digest::of(&raw);
    let mut layers = Vec::new();
    for path in item.layers.unwrap_or_default() {
        let (digest, size) = archive.blob(store, lease, &path)?.ok_or_else(|| missing(&path))?;
        layers.push(layer_of(store, lease, digest, size)?);
    }
    let digests = |layers: &[Descriptor]| layers.iter().map(|l| l.digest.clone()).collect::<Vec<_>>();
    let own = known.iter().find(|(_, text)| match Document::parse(text, "") {
        Ok(Document::Manifest(own)) => own.config.digest == id && digests(&own.layers) == digests(&layers),
        _ => false,
    });
    let (manifest, text) = match own {
        Some((descriptor, text)) => (
            Descriptor {
                annotations: Default::default(),
                ..descriptor.clone()
            },
            text.clone(),
        ),
        None => {
            let (_, text) = manifest_of(&id, &raw, &layers)?;
            (
                Descriptor::new(OCI_MANIFEST, Digest::of(&text), text.len() as u64),
                text,
            )
        }
    };
    store.keep_blob(lease, &raw)?;
    store.keep_blob(lease, &text)?;
    let names = item.repo_tags.unwrap_or_default();
    let names = names
        .iter()
        .map(|name| Reference::parse(name).map(Reference::or_latest))
        .collect::<Result<_>>()?;
    Ok(Found {
        images: vec![Incoming {
            id,
            raw_config: raw,
            config,
            layers,
            manifest,
        }],
        names: Names {
            names,
            ..Names::default()
        },
        parent: item.parent,
    })
}

/// All image manifests that an index leads to and the archive has.
fn manifests(archive: &mut Archive, index: &[u8]) -> Vec<(Descriptor, Vec<u8>)> {
    let mut found = Vec::new();
    let mut level: Vec<Descriptor> = manifest::read(index).map_or(Vec::new(), |index: Index| index.manifests);
    for _ in 0..DEPTH_MAX {
        let mut below = Vec::new();
        for descriptor in level.into_iter().take(1000) {
            let Ok(text) = text_of(archive, &descriptor, MANIFEST_MAX) else {
                continue;
            };
            match Document::parse(&text, &descriptor.media_type) {
                Ok(Document::Manifest(_)) => found.push((descriptor, text)),
                Ok(Document::Index(index)) => below.extend(index.manifests),
                Err(_) => {}
            }
        }
        level = below;
    }
    found
}

fn text_of(archive: &mut Archive, descriptor: &Descriptor, limit: u64) -> Result<Vec<u8>> {
    let path = blob_path(&descriptor.digest);
    let text = archive.small(&path, limit)?.ok_or_else(|| missing(&path))?;
    match Digest::of(&text) == descriptor.digest {
        true => Ok(text),
        false => Err(Error::Corrupt(format!("{path} does not match its digest"))),
    }
}

fn blob_path(digest: &Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

fn missing(path: &str) -> Error {
    Error::InvalidParameter(format!("invalid archive: {path} is missing"))
}
