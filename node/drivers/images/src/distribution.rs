//! What a registry has under a name, without pulling it.

use shoal_api_types::auth::AuthConfig;
use shoal_node_core_image::manifest::{CONFIG_MAX, Descriptor, Document};
use shoal_node_core_image::{ConfigFile, Digest, Error, Platform, Reference, Result};
use shoal_node_drivers_registry::{Access, Session};

use crate::images::Images;

/// Where a name leads, and for which platforms there is something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Distribution {
    pub descriptor: Descriptor,
    pub platforms: Vec<Platform>,
}

impl Images {
    /// The name's manifest with its media type, and the session that has it. Like a pull, it tries the mirrors first.
    async fn find_manifest(
        &self,
        name: &Reference,
        which: &str,
        access: Access,
        auth: Option<AuthConfig>,
    ) -> Result<(Session, (Vec<u8>, String))> {
        let (registries, endpoints) = self.endpoints();
        for mirror in registries.mirrors.iter().filter(|_| name.domain() == "docker.io") {
            if let Ok(session) = Session::mirror(name, mirror, &registries, &endpoints).await
                && let Ok(manifest) = session.manifest(which).await
            {
                return Ok((session, manifest));
            }
        }
        let session = Session::open(name, access, auth, &registries, &endpoints).await?;
        let manifest = session.manifest(which).await?;
        Ok((session, manifest))
    }

    /// The digest of what a pull of the tag would fetch now.
    pub async fn current_digest(&self, name: &Reference, auth: Option<AuthConfig>) -> Result<Digest> {
        let name = name.clone().or_latest();
        let tag = name.tag().unwrap_or_default();
        let (_, (text, _)) = self.find_manifest(&name, tag, Access::Pull, auth).await?;
        Ok(Digest::of(&text))
    }

    /// The configuration of the image that a pull on this machine would fetch.
    pub async fn remote_config(&self, name: &Reference, auth: Option<AuthConfig>) -> Result<ConfigFile> {
        let name = name.clone().or_latest();
        let found = self.find_manifest(&name, name.tag_or_digest(), Access::Pull, auth);
        let (session, (mut text, mut kind)) = found.await?;
        // An index, and then one of its manifests.
        for _ in 0..2 {
            let index = match Document::parse(&text, kind.split(';').next().unwrap_or_default().trim())? {
                Document::Index(index) => index,
                Document::Manifest(manifest) => {
                    return ConfigFile::parse(&session.small_blob(&manifest.config, CONFIG_MAX).await?);
                }
            };
            let rank = |own: &Descriptor| {
                Some((
                    Platform::machine().rank(own.platform.as_ref()?)?,
                    own.digest.to_string(),
                ))
            };
            match index.manifests.iter().filter_map(rank).min() {
                Some((_, digest)) => (text, kind) = session.manifest(&digest).await?,
                None => break,
            }
        }
        Err(Error::NotFound(format!(
            "{name} has no manifest for this machine"
        )))
    }

    pub async fn distribution(&self, name: &Reference, auth: Option<AuthConfig>) -> Result<Distribution> {
        let name = name.clone().or_latest();
        let which = name.tag_or_digest();
        let (session, (text, kind)) = self.find_manifest(&name, which, Access::Inspect, auth).await?;
        let digest = Digest::of(&text);
        if name.digest().is_some_and(|promised| *promised != digest) {
            return Err(Error::manifest_mismatch(which));
        }
        let kind = kind.split(';').next().unwrap_or_default().trim();
        let descriptor = Descriptor::new(kind, digest, text.len() as u64);
        let platforms = match Document::parse(&text, kind)? {
            Document::Index(index) => index.manifests.into_iter().filter_map(|m| m.platform).collect(),
            Document::Manifest(manifest) => {
                let raw = session.small_blob(&manifest.config, CONFIG_MAX).await?;
                let config = ConfigFile::parse(&raw)?;
                vec![config.platform()]
            }
        };
        Ok(Distribution {
            descriptor,
            platforms,
        })
    }
}
