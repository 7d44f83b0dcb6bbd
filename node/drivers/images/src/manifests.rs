//! What is listed under a name: images for several platforms, and attestations about them.

use serde_json::value::RawValue;
use shoal_node_core_image::documents::PREDICATE_TYPE;
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Digest, Error, Platform, Result};

use crate::image::Image;
use crate::image_store::indexes::{Kind, Member};
use crate::image_store::view::View;
use crate::images::Images;
use crate::lookup::{find, for_platform};

const ATTESTATION_MAX: u64 = 64 << 20;

/// One manifest of an image.
#[derive(Debug, Clone, PartialEq)]
pub struct Listed {
    /// As the index lists it.
    pub descriptor: Descriptor,
    /// Whether what it leads to is here.
    pub available: bool,
    /// Bytes of the manifest and its blobs, of those that are here.
    pub content_size: u64,
    pub what: ListedKind,
}

#[derive(Debug, Clone, PartialEq)]
pub enum ListedKind {
    Image {
        platform: Platform,
        /// Its id, if it is here.
        id: Option<String>,
        /// Bytes of its layers, unpacked.
        unpacked_size: u64,
    },
    /// Statements about the image with this manifest.
    Attestation {
        about: Option<Digest>,
    },
    Unknown,
}

/// One in-toto statement.
#[derive(Debug)]
pub struct Attestation {
    pub descriptor: Descriptor,
    pub predicate_type: String,
    /// Word for word, if it was asked for.
    pub text: Option<Box<RawValue>>,
}

impl Images {
    /// All manifests of what an image's names stand for.
    pub fn manifests(&self, image: &Image) -> Vec<Listed> {
        let state = self.store.view();
        let mut listed: Vec<Listed> = Vec::new();
        for index in &image.indexes {
            let Some(index) = state.indexes.get(&index.digest) else {
                continue;
            };
            for member in &index.members {
                if !listed
                    .iter()
                    .any(|known| known.descriptor.digest == member.descriptor.digest)
                {
                    listed.push(list(&state, member));
                }
            }
        }
        if listed.is_empty() {
            listed.push(alone(&state, image));
        }
        listed
    }

    /// What is stated about an image for a platform (this machine's, or what is meant, by default): of the given kinds
    /// of statement, or of all.
    pub async fn attestations(
        &self,
        name: &str,
        platform: Option<Platform>,
        kinds: Vec<String>,
        whole: bool,
    ) -> Result<Vec<Attestation>> {
        let name = name.to_owned();
        self.blocking(move |store| {
            let layers: Vec<Descriptor> = {
                let state = store.view();
                let found = find(&state, &name)?;
                let id = match &platform {
                    Some(platform) => for_platform(&state, &name, &found, platform)?,
                    None => found.id.clone(),
                };
                let Some(index) = found.index.and_then(|index| state.indexes.get(&index)) else {
                    return Ok(Vec::new());
                };
                let of_image = |member: &&Member| {
                    let image = state.image_of(member);
                    image.is_some_and(|image| image.record.id == id)
                };
                let manifests: Vec<&Digest> = index
                    .members
                    .iter()
                    .filter(of_image)
                    .map(|member| &member.descriptor.digest)
                    .collect();
                let about = |member: &&Member| match &member.kind {
                    Kind::Attestation(Some(about)) => manifests.contains(&about),
                    _ => false,
                };
                let contents = index
                    .members
                    .iter()
                    .filter(about)
                    .filter_map(|m| m.contents.as_ref());
                contents.flat_map(|contents| contents.layers.clone()).collect()
            };
            let mut statements = Vec::new();
            for layer in layers {
                let Some(kind) = layer.annotations.get(PREDICATE_TYPE).cloned() else {
                    continue;
                };
                if !kinds.is_empty() && !kinds.contains(&kind) {
                    continue;
                }
                let text = whole.then(|| {
                    let text = store.read_blob(&layer.digest, ATTESTATION_MAX)?;
                    serde_json::from_slice(&text).map_err(|e| {
                        Error::Corrupt(format!(
                            "attestation statement {} cannot be read: {e}",
                            layer.digest
                        ))
                    })
                });
                statements.push(Attestation {
                    descriptor: layer,
                    predicate_type: kind,
                    text: text.transpose()?,
                });
            }
            Ok(statements)
        })
        .await
    }
}

fn list(state: &View, member: &Member) -> Listed {
    let here = |blob: &Descriptor| state.content.blobs.contains(&blob.digest);
    let manifest = here(&member.descriptor);
    let contents = member.contents.as_ref().filter(|_| manifest);
    let blobs = || contents.into_iter().flat_map(|contents| contents.blobs());
    let image = state.image_of(member);
    let size: u64 = blobs().filter(|blob| here(blob)).map(|blob| blob.size).sum();
    Listed {
        descriptor: member.descriptor.clone(),
        available: image.is_some() || (contents.is_some() && blobs().all(here)),
        content_size: size + if manifest { member.descriptor.size } else { 0 },
        what: match &member.kind {
            Kind::Image => {
                ListedKind::Image {
                    platform: member.descriptor.platform.clone().unwrap_or_else(|| {
                        image.map_or_else(Platform::default, |image| image.config.platform())
                    }),
                    id: image.map(|image| image.record.id.to_string()),
                    unpacked_size: image.map_or(0, |image| unpacked(state, image.record.layers.last())),
                }
            }
            Kind::Attestation(about) => ListedKind::Attestation { about: about.clone() },
            Kind::Unknown => ListedKind::Unknown,
        },
    }
}

/// An image that came without an index.
fn alone(state: &View, image: &Image) -> Listed {
    let layers = state.content.stack(image.layers.last());
    let packed: u64 = layers.iter().map(|layer| layer.blob.size).sum();
    Listed {
        descriptor: image.manifest.clone(),
        available: true,
        content_size: image.manifest.size + image.raw_config.len() as u64 + packed,
        what: ListedKind::Image {
            platform: image.config.platform(),
            id: Some(image.id.clone()),
            unpacked_size: image.size,
        },
    }
}

fn unpacked(state: &View, top: Option<&Digest>) -> u64 {
    state.content.stack(top).iter().map(|layer| layer.size).sum()
}
