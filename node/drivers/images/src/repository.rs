//! One repository of a registry, blob by blob: for a build cache, and for layers whose image is not finished yet.

use std::sync::Arc;

use shoal_api_types::auth::AuthConfig;
use shoal_node_core_image::manifest::{CONFIG_MAX, DOCKER_MANIFEST, Descriptor, MANIFEST_MAX, OCI_MANIFEST};
use shoal_node_core_image::{Digest, Error, Reference, Result};
use shoal_node_drivers_registry::{Access, Session, Sink};
use shoal_node_drivers_store::Lease;

use crate::assemble::Assembled;
use crate::images::Images;
use crate::layer_transfer::{IncomingLayer, content};
use crate::pull::download::Download;
use crate::push::blob::Upload;
use crate::push::plan::Content;
use crate::sealed::Sealed;

/// A session with the repository of one name.
pub struct Repository {
    images: Images,
    session: Arc<Session>,
    name: Reference,
}

impl Repository {
    pub async fn for_pull(images: &Images, name: Reference, auth: Option<AuthConfig>) -> Result<Repository> {
        Repository::open(images, name, Access::Pull, auth).await
    }

    pub async fn for_push(images: &Images, name: Reference, auth: Option<AuthConfig>) -> Result<Repository> {
        Repository::open(images, name, Access::Push, auth).await
    }

    async fn open(
        images: &Images,
        name: Reference,
        access: Access,
        auth: Option<AuthConfig>,
    ) -> Result<Repository> {
        let (registries, endpoints) = images.endpoints();
        let name = name.or_latest();
        let session = Session::open(&name, access, auth, &registries, &endpoints).await?;
        Ok(Repository {
            images: images.clone(),
            session: Arc::new(session),
            name,
        })
    }

    /// The text of the manifest or index that the name stands for.
    pub async fn manifest(&self) -> Result<Vec<u8>> {
        let (text, _) = self.session.manifest(self.name.tag_or_digest()).await?;
        match self.name.digest() {
            Some(digest) if *digest != Digest::of(&text) => Err(Error::manifest_mismatch(digest)),
            _ => Ok(text),
        }
    }

    /// Makes the name stand for a manifest whose blobs were pushed.
    pub async fn push_manifest(&self, manifest: &Descriptor, text: &[u8]) -> Result<()> {
        self.session
            .put_manifest(self.name.tag_or_digest(), manifest, text)
            .await?;
        self.images
            .blocking(|store| {
                store.known.save();
                Ok(())
            })
            .await
    }

    pub async fn config(&self, blob: &Descriptor) -> Result<Vec<u8>> {
        self.session.small_blob(blob, CONFIG_MAX).await
    }

    pub async fn push_config(&self, blob: &Descriptor, text: Vec<u8>) -> Result<()> {
        // Uploads read from the store. The blob is collected when the lease ends.
        let mut lease = Lease::building(&self.images.store);
        lease.pin(&blob.digest);
        self.images.blocking(move |store| store.put_blob(&text)).await?;
        self.push_stored(blob).await
    }

    /// Pushes an image that the store does not list. Unless `tagged`, only its digest refers to it in the registry.
    pub async fn push_image(&self, image: &Assembled, tagged: bool) -> Result<()> {
        let is_manifest = |blob: &&Descriptor| {
            blob.is_index() || [OCI_MANIFEST, DOCKER_MANIFEST].contains(&blob.media_type.as_str())
        };
        let (manifests, blobs): (Vec<_>, Vec<_>) = image.blobs.iter().partition(is_manifest);
        futures_util::future::try_join_all(
            blobs
                .into_iter()
                .map(|blob| self.push_stored(blob))
                .collect::<Vec<_>>(),
        )
        .await?;
        for manifest in manifests {
            let digest = manifest.digest.clone();
            let read = self
                .images
                .blocking(move |store| store.read_blob(&digest, MANIFEST_MAX));
            let text = read.await?;
            let which = match tagged && manifest.digest == image.descriptor.digest {
                true => self.name.tag_or_digest(),
                false => manifest.digest.as_str(),
            };
            self.session.put_manifest(which, manifest, &text).await?;
        }
        Ok(())
    }

    async fn push_stored(&self, blob: &Descriptor) -> Result<()> {
        let content = Content {
            label: blob.digest.short().to_owned(),
            blob: blob.clone(),
            pack: None,
            silent: true,
        };
        self.upload(content).await.map(drop)
    }

    pub async fn pull_layer(&self, layer: &IncomingLayer) -> Result<Sealed> {
        let download = Download {
            images: self.images.clone(),
            session: self.session.clone(),
            upstream: None,
            sink: Sink::none(),
        };
        let known = &self.images.store.known;
        known.add_repository(&layer.blob.digest, &self.name.repository());
        self.images.install_layer(layer, download).await
    }

    /// Returns the blob that the repository has then. A later push of an image with this layer finds it there.
    pub async fn push_layer(&self, layer: &Sealed) -> Result<Descriptor> {
        self.upload(content(layer)).await
    }

    async fn upload(&self, content: Content) -> Result<Descriptor> {
        let upload = Upload {
            images: self.images.clone(),
            session: self.session.clone(),
            repository: self.name.clone(),
            sink: Sink::none(),
        };
        upload.run(content).await
    }
}
