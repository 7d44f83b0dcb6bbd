//! One repository of a registry, blob by blob: for a build cache, and for layers whose image is not finished yet.

use std::sync::Arc;

use shoal_api_types::auth::AuthConfig;

use crate::error::{Error, Result};
use crate::images::Images;
use crate::images::layer_transfer::{IncomingLayer, content};
use crate::images::pull::download::Download;
use crate::images::push::blob::Upload;
use crate::images::push::plan::Content;
use crate::images::sealed::Sealed;
use crate::progress::Sink;
use crate::registry::{Access, Session};
use crate::spec::digest::Digest;
use crate::spec::manifest::{CONFIG_MAX, Descriptor};
use crate::spec::reference::Reference;
use crate::store::Lease;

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
        let (text, _) = self.session.manifest(self.tag_or_digest()).await?;
        match self.name.digest() {
            Some(digest) if *digest != Digest::of(&text) => Err(Error::Corrupt(format!(
                "manifest verification failed for digest {digest}"
            ))),
            _ => Ok(text),
        }
    }

    /// Makes the name stand for a manifest whose blobs were pushed.
    pub async fn push_manifest(&self, manifest: &Descriptor, text: &[u8]) -> Result<()> {
        self.session
            .put_manifest(self.tag_or_digest(), manifest, text)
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

    fn tag_or_digest(&self) -> &str {
        let tag = self.name.tag().unwrap_or_default();
        self.name.digest().map_or(tag, Digest::as_str)
    }
}
