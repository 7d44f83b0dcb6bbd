//! Fetches a plugin from a registry: first its configuration, then its layers.

use crate::error::{blocking, io, registry};
use crate::progress::Progress;
use crate::store::{Staged, make_directory};
use shoal_api_backend::{Error, Result};
use shoal_api_types::auth::AuthConfig;
use shoal_api_types::plugin::PluginConfig;
use shoal_node_core_image::digest::Sha256;
use shoal_node_core_image::manifest::{self, DOCKER_MANIFEST, Descriptor, Document, Manifest};
use shoal_node_core_image::{Digest, Error as ImageError, Platform, Reference};
use shoal_node_core_plugin::config;
use shoal_node_drivers_archive::{self as archive, ClientPath};
use shoal_node_drivers_registry::{Access, RegistryConfig, Session};
use std::fs::File;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;

pub const CONFIG_TYPE: &str = "application/vnd.docker.plugin.v1+json";

/// A plugin in a registry, with its verified manifest and configuration.
pub struct Remote {
    session: Session,
    registries: Arc<RegistryConfig>,
    /// The digest that the reference resolved to, which may be of an index.
    pub digest: Digest,
    pub config: PluginConfig,
    pub manifest: Manifest,
    manifest_text: Vec<u8>,
    config_text: Vec<u8>,
}

impl Remote {
    pub async fn resolve(
        name: &Reference,
        auth: Option<AuthConfig>,
        registries: Arc<RegistryConfig>,
    ) -> Result<Remote> {
        let endpoints = Arc::default();
        for mirror in registries.mirrors.iter().filter(|_| name.domain() == "docker.io") {
            let attempt = async {
                let session = Session::mirror(name, mirror, &registries, &endpoints).await;
                Remote::read(session.map_err(registry)?, name, registries.clone()).await
            };
            match attempt.await {
                Ok(remote) => return Ok(remote),
                Err(error) => tracing::debug!(mirror, %error, "could not fetch a plugin from a mirror"),
            }
        }
        let session = Session::open(name, Access::PullPlugin, auth, &registries, &endpoints).await;
        Remote::read(session.map_err(registry)?, name, registries).await
    }

    async fn read(session: Session, name: &Reference, registries: Arc<RegistryConfig>) -> Result<Remote> {
        let (mut text, kind) = match name.digest() {
            Some(digest) => manifest_by_digest(&session, digest).await?,
            None => session
                .manifest(name.tag().unwrap_or("latest"))
                .await
                .map_err(registry)?,
        };
        let digest = Digest::of(&text);
        if let Ok(Document::Index(index)) = Document::parse(&text, &kind) {
            let platform = Platform::host();
            let missing = || {
                Error::not_found(format!(
                    "no matching manifest for {platform} in the manifest list entries"
                ))
            };
            let listed = index.select(&platform).ok_or_else(missing)?;
            (text, _) = manifest_by_digest(&session, &listed.digest).await?;
        }
        let manifest = Manifest::of_anything(&text).map_err(registry)?;
        if manifest.config.media_type != CONFIG_TYPE {
            return Err(Error::system(format!(
                "did not find plugin config for specified reference {name}"
            )));
        }
        for layer in &manifest.layers {
            manifest::layer_type(&layer.media_type).map_err(registry)?;
        }
        let config_text = session
            .small_blob(&manifest.config, config::BYTES_MAX)
            .await
            .map_err(registry)?;
        Ok(Remote {
            session,
            registries,
            digest,
            config: config::parse(&config_text).map_err(Error::invalid)?,
            manifest,
            manifest_text: text,
            config_text,
        })
    }

    /// Differs from `digest` if that is of an index.
    pub fn manifest_digest(&self) -> Digest {
        Digest::of(&self.manifest_text)
    }

    /// Downloads and unpacks the layers. Returns the descriptor of the stored manifest.
    pub async fn download(&self, staged: &Arc<Staged>, progress: &Progress) -> Result<Descriptor> {
        for layer in &self.manifest.layers {
            progress.status(layer, "Pulling fs layer").await;
            self.download_layer(layer, &staged.content.blob(&layer.digest), progress)
                .await?;
            progress.status(layer, "Download complete").await;
        }
        let (staged, manifest) = (staged.clone(), self.manifest.clone());
        let (manifest_text, config_text) = (self.manifest_text.clone(), self.config_text.clone());
        blocking(move || {
            let content = &staged.content;
            make_directory(&content.rootfs(), 0o755)?;
            for layer in &manifest.layers {
                unpack(
                    &content.blob(&layer.digest),
                    &content.rootfs(),
                    archive::Content::Layer,
                )?;
            }
            content.write_blob(CONFIG_TYPE, &config_text)?;
            match manifest.media_type.as_str() {
                "" => content.write_blob(DOCKER_MANIFEST, &manifest_text),
                media_type => content.write_blob(media_type, &manifest_text),
            }
        })
        .await
    }

    /// Resumes after a broken connection, and checks the size and the digest.
    async fn download_layer(&self, layer: &Descriptor, path: &Path, progress: &Progress) -> Result<()> {
        let create = || async { tokio::fs::File::create(path).await.map_err(io("create", path)) };
        let corrupt = || {
            Error::system(format!(
                "layer {} does not match its digest or size",
                layer.digest
            ))
        };
        let (mut file, mut hash, mut size, mut attempt) = (create().await?, Sha256::default(), 0, 1);
        loop {
            let outcome = match self.session.blob(&layer.digest, size).await {
                Err(error) => Err(error),
                Ok(mut part) => {
                    if part.from != size {
                        file.flush().await.map_err(io("write", path))?;
                        (file, hash, size) = (create().await?, Sha256::default(), 0);
                    }
                    loop {
                        let chunk = match part.chunk().await {
                            Ok(Some(chunk)) => chunk,
                            end => break end.map(drop),
                        };
                        let before = size;
                        size += chunk.len() as u64;
                        if size > layer.size {
                            return Err(corrupt());
                        }
                        hash.update(&chunk);
                        file.write_all(&chunk).await.map_err(io("write", path))?;
                        progress.count(layer, "Downloading", before, size);
                    }
                }
            };
            match outcome {
                Ok(()) => break,
                Err(ImageError::Unreachable(_)) if attempt < self.registries.attempts_max => {
                    progress.status(layer, "Retrying").await;
                    tokio::time::sleep(self.registries.retry_delay * attempt).await;
                    attempt += 1;
                }
                Err(error) => return Err(registry(error)),
            }
        }
        file.flush().await.map_err(io("write", path))?;
        match size == layer.size && Digest::finish(hash) == layer.digest {
            true => Ok(()),
            false => Err(corrupt()),
        }
    }
}

async fn manifest_by_digest(session: &Session, digest: &Digest) -> Result<(Vec<u8>, String)> {
    let (text, kind) = session.manifest(digest.as_str()).await.map_err(registry)?;
    match Digest::of(&text) == *digest {
        true => Ok((text, kind)),
        false => Err(Error::system(format!(
            "manifest verification failed for digest {digest}"
        ))),
    }
}

/// Unpacks a tar file, compressed or not. No entry can leave `target`. Blocks.
pub fn unpack(tar: &Path, target: &Path, content: archive::Content) -> Result<()> {
    let source = File::open(tar).map_err(io("open", tar))?;
    let directory = File::open(target).map_err(io("open", target))?;
    let options = archive::Options {
        content,
        ..archive::Options::default()
    };
    archive::unpack(directory.as_fd(), &ClientPath::new("/"), source, options).map_err(|error| {
        let message = format!("could not unpack the plugin: {error}");
        match error {
            archive::Error::Refused(_) => Error::invalid(message),
            _ => Error::system(message).with_source(error),
        }
    })
}
