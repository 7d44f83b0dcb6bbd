//! Images as an archive that `docker load` of any age reads: an OCI layout with Docker's tables beside it.

mod layout;

pub(crate) use layout::{ArchiveEntry, archive};

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use futures_util::Stream;
use serde_json::json;
use shoal_node_core_image::manifest::{
    Descriptor, Document, MANIFEST_MAX, OCI_CONFIG, OCI_LAYER, OCI_MANIFEST,
};
use shoal_node_core_image::{Digest, Error, Platform, Reference, Result};
use shoal_node_drivers_store::Lease;

use crate::image_store::ImageStore;
use crate::image_store::indexes::{Kind, Member};
use crate::images::Images;
use crate::install::manifest_of;
use crate::lookup::{Found, find, for_platform, is_name};

/// What is to be written as one entry, and the names it was asked by.
struct Wanted {
    /// What old engines load of it.
    id: Digest,
    /// With all its platforms that are here, or those asked for.
    index: Option<Digest>,
    only: Option<Vec<Digest>>,
    /// Of an index's image that goes alone.
    manifest: Option<Descriptor>,
    names: Vec<Reference>,
}

impl Images {
    /// An archive of the named images. Fails at once if one is missing; a failure on the way breaks the stream
    /// off. A name without a tag means all tags of that repository, an id means the image without names. Of several
    /// platforms all that are here go, or those for `platforms`: of one alone the image without its index.
    pub fn save(
        &self,
        names: &[String],
        platforms: &[Platform],
    ) -> Result<impl Stream<Item = io::Result<Bytes>> + Send + Unpin + 'static> {
        let mut lease = Lease::reading(&self.store);
        let wanted = wanted(&self.store, names, platforms)?;
        for image in &wanted {
            self.store.pin_image(&mut lease, &image.id)?;
            if let Some(index) = &image.index {
                self.store.pin_index(&mut lease, index);
            }
        }
        Ok(archive(self.store.clone(), lease, move |store| {
            wanted.into_iter().map(|image| image.gather(store)).collect()
        }))
    }
}

impl Wanted {
    fn gather(self, store: &ImageStore) -> Result<ArchiveEntry> {
        let index = self
            .index
            .map(|index| indexed(store, &index, self.only.as_deref()));
        Ok(ArchiveEntry {
            index: index.transpose()?.flatten(),
            content: ImageContent::gather(store, &self.id, self.manifest.as_ref())?,
            id: self.id,
            names: self.names,
        })
    }
}

fn wanted(store: &ImageStore, names: &[String], platforms: &[Platform]) -> Result<Vec<Wanted>> {
    let state = store.view();
    let mut wanted: Vec<Wanted> = Vec::new();
    let mut add = |said: &str, found: Found, name: Option<Reference>| {
        let only = platforms
            .iter()
            .map(|platform| for_platform(&state, said, &found, platform));
        let only = only.collect::<Result<Vec<_>>>()?;
        let manifest = match (&only[..], &found.index) {
            ([one], Some(index)) => state.manifest_of(index, one),
            _ => None,
        };
        let (id, index, only) = match &only[..] {
            [] => (found.id, found.index, None),
            [one] => (one.clone(), None, None),
            [first, ..] => (first.clone(), found.index, Some(only)),
        };
        let same = |other: &Wanted| other.id == id && other.index == index;
        let at = wanted.iter().position(same).unwrap_or_else(|| {
            wanted.push(Wanted {
                id,
                index,
                only,
                manifest,
                names: Vec::new(),
            });
            wanted.len() - 1
        });
        let names = &mut wanted[at].names;
        let new = name.filter(|name| !names.contains(name));
        names.extend(new);
        Ok::<_, Error>(())
    };
    for name in names {
        let reference = Reference::parse(name).ok();
        let bare = reference
            .as_ref()
            .filter(|name| name.tag().is_none() && name.digest().is_none());
        let tags = state
            .references
            .tags
            .keys()
            .filter_map(|tag| Reference::parse(tag).ok());
        let all: Vec<_> = tags
            .filter(|tag| bare.is_some_and(|bare| bare.repository() == tag.repository()))
            .collect();
        if !all.is_empty() {
            for tag in all {
                let said = tag.familiar();
                add(&said, find(&state, &said)?, Some(tag))?;
            }
            continue;
        }
        // A repository stands for all its tags here, so the error does not name `latest`.
        let found = find(&state, name).map_err(|error| bare.map_or(error, |_| Error::no_such_image(name)))?;
        let named = reference.filter(|reference| reference.tag().is_some() && is_name(&state, name));
        add(
            name,
            found,
            named.filter(|reference| reference.digest().is_none()),
        )?;
    }
    Ok(wanted)
}

/// An index and the blobs of it that are here, or of its images those asked for; `None` if of none all is here: another
/// image may have brought a layer packed differently.
fn indexed(
    store: &ImageStore,
    index: &Digest,
    only: Option<&[Digest]>,
) -> Result<Option<(Descriptor, Vec<Descriptor>)>> {
    let state = store.view();
    let Some(index) = state.indexes.get(index) else {
        return Ok(None);
    };
    let here = |blob: &Descriptor| state.content.blobs.contains(&blob.digest);
    let wanted = |member: &&Member| match (&member.kind, state.image_of(member)) {
        (Kind::Image, Some(image)) => only.is_none_or(|only| only.contains(&image.record.id)),
        (Kind::Image, None) => false,
        _ => true,
    };
    let whole = |member: &&Member| {
        let contents = member.contents.as_ref();
        here(&member.descriptor) && contents.is_some_and(|contents| contents.blobs().all(here))
    };
    let members: Vec<&Member> = index.members.iter().filter(wanted).filter(whole).collect();
    let manifests: Vec<&Digest> = members.iter().map(|member| &member.descriptor.digest).collect();
    if !members.iter().any(|member| member.kind == Kind::Image) {
        return Ok(None);
    }
    let mut blobs = vec![index.descriptor.clone()];
    for member in &members {
        // What is said of an image goes with it.
        let alone = matches!(&member.kind, Kind::Attestation(Some(about)) if !manifests.contains(&about));
        if let (Some(contents), false) = (&member.contents, alone) {
            blobs.extend(contents.layers.iter().cloned());
            blobs.extend([contents.config.clone(), member.descriptor.plain()]);
        }
    }
    Ok(Some((index.descriptor.clone(), blobs)))
}

/// Everything that makes up an image.
#[derive(Clone)]
pub(crate) struct ImageContent {
    pub config: Vec<u8>,
    pub manifest: Descriptor,
    pub text: Vec<u8>,
    pub layers: Vec<Descriptor>,
    pub diff_ids: Vec<Digest>,
    pub platform: Platform,
}

impl ImageContent {
    /// By DiffID, what Docker's table says of each layer: those that lie as plain archives, as all of its own do. An engine
    /// that loads the table keeps it, and would say it of the unpacked bytes of a packed one.
    fn sources(&self) -> BTreeMap<&str, serde_json::Value> {
        let layers = self.layers.iter().zip(&self.diff_ids);
        let plain = layers.filter(|(layer, diff_id)| layer.digest == **diff_id);
        let described = plain.map(|(layer, diff_id)| {
            let source = json!({"mediaType": OCI_LAYER, "size": layer.size, "digest": layer.digest});
            (diff_id.as_str(), source)
        });
        described.collect()
    }

    /// As its manifest names it.
    pub fn config_descriptor(&self, id: &Digest) -> Descriptor {
        Descriptor::new(OCI_CONFIG, id.clone(), self.config.len() as u64)
    }

    /// With the manifest that is wanted, or its own, if all the layers that it names are here; with one made for those
    /// that are, if another image brought a layer packed differently.
    pub fn gather(store: &ImageStore, id: &Digest, wanted: Option<&Descriptor>) -> Result<ImageContent> {
        let entry = store
            .view()
            .images
            .get(id)
            .cloned()
            .ok_or_else(|| Error::no_such_image(id))?;
        let config = entry.raw.to_vec();
        let platform = entry.config.platform();
        let diff_ids = entry.config.rootfs.diff_ids.clone();
        for manifest in wanted.into_iter().chain([&entry.record.manifest]) {
            if let Ok(text) = store.read_blob(&manifest.digest, MANIFEST_MAX)
                && let Document::Manifest(own) = Document::parse(&text, &manifest.media_type)?
                && own.layers.iter().all(|layer| store.has_blob(&layer.digest))
            {
                return Ok(ImageContent {
                    config,
                    manifest: manifest.plain(),
                    text,
                    layers: own.layers,
                    diff_ids,
                    platform,
                });
            }
        }
        let layers = entry.record.layers.iter().map(|chain| store.layer_blob(chain));
        let layers: Vec<_> = layers
            .collect::<Option<_>>()
            .ok_or_else(|| Error::no_such_image(id))?;
        let (_, text) = manifest_of(id, &config, &layers)?;
        let manifest = Descriptor::new(OCI_MANIFEST, Digest::of(&text), text.len() as u64);
        Ok(ImageContent {
            config,
            manifest,
            text,
            layers,
            diff_ids,
            platform,
        })
    }
}
