//! From a name to a manifest and its configuration.

use std::collections::VecDeque;

use shoal_node_core_image::manifest::{CONFIG_MAX, Descriptor, Document, Index, MANIFEST_MAX, Manifest};
use shoal_node_core_image::{ConfigFile, Digest, Error, Platform, Reference, Result};
use shoal_node_drivers_registry::Session;
use shoal_node_drivers_store::Lease;

use crate::images::Images;
use crate::install::Incoming;

/// Statements about one image that are asked for: BuildKit makes one manifest of them.
const ATTESTATIONS_MAX: usize = 4;
/// Indexes within indexes.
const DEPTH_MAX: usize = 4;
/// Manifests of one index that are looked at because it does not say for which platform they are.
const LOOKS_MAX: usize = 16;

/// What a registry has under a name.
pub(super) struct Resolved {
    pub image: Incoming,
    /// What the name stands for: the index's digest if there is one.
    pub digest: Digest,
    /// The index that lists the image.
    pub index: Option<Descriptor>,
    /// Manifests that speak of the image.
    pub attestations: Vec<Descriptor>,
}

/// One manifest of an index that may be the one that is looked for.
struct Listed {
    own: Descriptor,
    index: Descriptor,
    attestations: Vec<Descriptor>,
    depth: usize,
}

impl Listed {
    /// Those for a platform, the best first.
    fn all(index: &Index, descriptor: &Descriptor, wanted: &Platform, depth: usize) -> VecDeque<Listed> {
        let one = |own: &Descriptor| Listed {
            own: own.clone(),
            index: descriptor.clone(),
            attestations: index
                .attestations(&own.digest)
                .take(ATTESTATIONS_MAX)
                .cloned()
                .collect(),
            depth,
        };
        index.candidates(wanted).into_iter().map(one).collect()
    }

    /// Whether the index says nothing of a platform, so that the image has to.
    fn is_for_anybody(&self) -> bool {
        self.own.platform.as_ref().is_none_or(Platform::is_unsaid)
    }
}

impl Images {
    /// Follows the name to a manifest and its configuration; all that is kept is pinned. `said` is what the registry said that
    /// the name stands for.
    pub(super) async fn resolve(
        &self,
        session: &Session,
        name: &Reference,
        which: &str,
        platform: Option<Platform>,
        said: Option<&Digest>,
        lease: &mut Lease,
    ) -> Result<Resolved> {
        let wanted = platform.clone().unwrap_or_else(Platform::machine);
        let (text, kind) = self.top(session, name, which, said, lease).await?;
        let digest = Digest::of(&text);
        if let Some(promised) = name.digest()
            && *promised != digest
        {
            return Err(Error::manifest_mismatch(promised));
        }
        let document = Document::parse(&text, &kind)?;
        let top = described(&document, &text, &kind);
        self.keep(lease, text).await?;
        let manifest = match document {
            Document::Manifest(manifest) => manifest,
            Document::Index(index) => {
                let listed = Listed::all(&index, &top, &wanted, 1);
                let found = self.listed(session, listed, &wanted, lease).await?;
                let (image, of) = found.ok_or_else(|| {
                    let wanted = platform.unwrap_or_else(Platform::host);
                    Error::NotFound(format!(
                        "no matching manifest for {wanted} in the manifest list entries: no match for platform in \
                         manifest: not found"
                    ))
                })?;
                return Ok(Resolved {
                    image,
                    digest,
                    index: Some(of.index),
                    attestations: of.attestations,
                });
            }
        };
        let image = self.image(session, manifest, top, lease).await?;
        Ok(Resolved {
            image,
            digest,
            index: None,
            attestations: Vec::new(),
        })
    }

    /// The first of these that is an image for the platform, also of indexes among them.
    async fn listed(
        &self,
        session: &Session,
        mut left: VecDeque<Listed>,
        wanted: &Platform,
        lease: &mut Lease,
    ) -> Result<Option<(Incoming, Listed)>> {
        for _ in 0..LOOKS_MAX {
            let Some(listed) = left.pop_front() else { break };
            let (text, kind) = match self.here(lease, &listed.own, MANIFEST_MAX).await {
                Some(text) => (text, listed.own.media_type.clone()),
                None => session.manifest(listed.own.digest.as_str()).await?,
            };
            verify(&text, &listed.own)?;
            let document = match Document::parse(&text, &kind) {
                // A signature or the like: it is for no platform, and listed as such.
                Err(Error::InvalidParameter(_)) if listed.is_for_anybody() => continue,
                other => other?,
            };
            let descriptor = described(&document, &text, &kind);
            self.keep(lease, text).await?;
            match document {
                Document::Manifest(manifest) => {
                    let image = self.image(session, manifest, descriptor, lease).await?;
                    let own = image.config.platform();
                    if !listed.is_for_anybody() || own.is_unsaid() || wanted.accepts(&own) {
                        return Ok(Some((image, listed)));
                    }
                }
                Document::Index(_) if listed.depth >= DEPTH_MAX => {
                    return Err(Error::Corrupt(format!(
                        "indexes nested too deeply: {} in {}",
                        listed.own.digest, listed.index.digest
                    )));
                }
                Document::Index(inner) => {
                    let mut inner = Listed::all(&inner, &descriptor, wanted, listed.depth + 1);
                    inner.append(&mut left);
                    left = inner;
                }
            }
        }
        Ok(None)
    }

    /// The image of a manifest, with its configuration.
    async fn image(
        &self,
        session: &Session,
        manifest: Manifest,
        descriptor: Descriptor,
        lease: &mut Lease,
    ) -> Result<Incoming> {
        let raw = match self.here(lease, &manifest.config, CONFIG_MAX).await {
            Some(raw) => raw,
            None => session.small_blob(&manifest.config, CONFIG_MAX).await?,
        };
        let config = ConfigFile::parse(&raw)?;
        self.keep(lease, raw.clone()).await?;
        Ok(Incoming {
            id: manifest.config.digest,
            raw_config: raw,
            config,
            layers: manifest.layers,
            manifest: descriptor,
        })
    }

    /// The text of what a name stands for and what it was served as. It need not come again if it is still what is here.
    async fn top(
        &self,
        session: &Session,
        name: &Reference,
        which: &str,
        said: Option<&Digest>,
        lease: &mut Lease,
    ) -> Result<(Vec<u8>, String)> {
        let known = self.store.view().stands_for(name);
        if let Some(known) = known
            && said == Some(&known.digest)
            && let Some(text) = self.here(lease, &known, MANIFEST_MAX).await
        {
            return Ok((text, known.media_type));
        }
        session.manifest(which).await
    }

    /// A manifest of statements about an image, with what it names still to be fetched.
    pub(super) async fn attestation(
        &self,
        session: &Session,
        listed: &Descriptor,
        lease: &mut Lease,
    ) -> Result<Vec<Descriptor>> {
        let text = match self.here(lease, listed, MANIFEST_MAX).await {
            Some(text) => text,
            None => session.manifest(listed.digest.as_str()).await?.0,
        };
        verify(&text, listed)?;
        let manifest = Manifest::of_anything(&text)?;
        let blobs: Vec<_> = std::iter::once(manifest.config).chain(manifest.layers).collect();
        for blob in &blobs {
            lease.pin(&blob.digest);
        }
        self.keep(lease, text).await?;
        Ok(blobs)
    }

    /// A small blob that need not be fetched, since it is here; pinned.
    async fn here(&self, lease: &mut Lease, blob: &Descriptor, limit: u64) -> Option<Vec<u8>> {
        lease.pin(&blob.digest);
        let digest = blob.digest.clone();
        {
            let state = self.store.view();
            if let Some(image) = state.images.get(&digest) {
                return Some(image.raw.to_vec()).filter(|text| text.len() as u64 == blob.size);
            }
            if !state.content.blobs.contains(&digest) {
                return None;
            }
        }
        let read = self.blocking(move |store| store.read_blob(&digest, limit)).await;
        read.ok().filter(|text| text.len() as u64 == blob.size)
    }

    async fn keep(&self, lease: &mut Lease, text: Vec<u8>) -> Result<()> {
        let digest = Digest::of(&text);
        lease.pin(&digest);
        match self.store.has_blob(&digest) {
            true => Ok(()),
            false => self.blocking(move |store| store.put_blob(&text).map(drop)).await,
        }
    }
}

fn described(document: &Document, text: &[u8], served_as: &str) -> Descriptor {
    Descriptor::new(&document.kind(served_as), Digest::of(text), text.len() as u64)
}

/// Checks a manifest against its entry in an index.
fn verify(text: &[u8], listed: &Descriptor) -> Result<()> {
    if Digest::of(text) != listed.digest {
        return Err(Error::manifest_mismatch(&listed.digest));
    }
    if text.len() as u64 != listed.size {
        return Err(Error::Corrupt(format!(
            "manifest {} has a size of {} bytes, but its index states {}; pull it by that digest, or push the index again",
            listed.digest,
            text.len(),
            listed.size
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_size_is_named() {
        let listed = |size| Descriptor::new("x", Digest::of(b"{}"), size);
        assert!(verify(b"{}", &listed(2)).is_ok());
        let error = |text, size| verify(text, &listed(size)).unwrap_err().to_string();
        assert!(error(b"{}", 3).contains("size of 2 bytes, but its index states 3"));
        assert!(error(b"[]", 2).contains("verification failed"));
    }
}
