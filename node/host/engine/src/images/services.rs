//! The images of a cluster's services on this node: fetched as they are pinned, and kept from cleanup.

use super::{ImagesService, error};
use crate::clock;
use crate::error::{Result, invalid};
use async_trait::async_trait;
use shoal_api_types::auth::AuthConfig;
use shoal_node_drivers_images::{Brought, Digest, Pin, Reference, TagInfo, Transport};
use std::collections::HashSet;
use std::sync::Arc;

/// The cluster, as image cleanup needs it.
#[async_trait]
pub trait ServiceImages: Send + Sync + 'static {
    /// The cluster's id.
    fn cluster(&self) -> String;

    /// Those of `images` (ids and names) that a service, a kept revision or a deploy in progress has.
    async fn needed(&self, images: Vec<String>) -> std::result::Result<NeededImages, String>;
}

#[derive(Default)]
pub struct NeededImages {
    pub images: HashSet<String>,
    /// A manager has confirmed that the cluster needs none of the others.
    pub is_complete: bool,
}

impl ImagesService {
    /// From now on, pruning and automatic removal keep what `services` need.
    pub fn keep_for(&self, services: Arc<dyn ServiceImages>) {
        *self.services.write() = Some(services);
    }

    /// Ids of the listed images that services need. If no manager responds, those that no registry can supply again: a full
    /// disk may be what cost the quorum, so cleanup cannot wait for one.
    pub(super) async fn needed_by_services(&self) -> HashSet<String> {
        self.query_needed().await.images
    }

    pub(super) async fn query_needed(&self) -> NeededImages {
        let Some(services) = self.services.read().clone() else {
            return NeededImages::default();
        };
        let listed = self.store.list().into_iter().map(|image| {
            let is_local = image.repo_digests.is_empty();
            let names = [self.store.platforms(&image), image.repo_tags, image.repo_digests];
            (image.id, names.concat(), is_local)
        });
        let listed: Vec<(String, Vec<String>, bool)> = listed.collect();
        let names = listed.iter().flat_map(|(_, names, _)| names.clone()).collect();
        let needed = services.needed(names).await;
        if let Err(error) = &needed {
            tracing::warn!(%error, "could not query which images services use; keeping all local-only images");
        }
        let kept = listed.into_iter().filter(|(_, names, is_local)| match &needed {
            Ok(needed) => names.iter().any(|name| needed.images.contains(name)),
            Err(_) => *is_local,
        });
        NeededImages {
            images: kept.map(|(id, ..)| id).collect(),
            is_complete: needed.is_ok_and(|needed| needed.is_complete),
        }
    }

    pub(super) async fn tag_as_copy(&self, id: &str, name: &str) -> Result<()> {
        let name = Reference::parse(name).map_err(error)?.or_latest();
        if name.digest().is_some() {
            return Err(invalid("refusing to create a tag with a digest reference"));
        }
        let id = Digest::parse(&self.find(id)?.id).map_err(error)?;
        let tagged = self.store.tag_for_task(&name, &id, clock::now().0, None).await;
        tagged.map_err(error)?;
        self.emit("tag", id.as_str(), &name.familiar());
        Ok(())
    }

    /// What this node has under a tag or an id. That counts as a use, because a deploy may rely on the response.
    pub fn tag_info(&self, name: &str) -> Option<TagInfo> {
        let info = self.store.tag_info(name)?;
        let ids = info.images.iter().map(|(id, _)| id.as_str());
        self.releases.saw(ids, clock::now().0 / 1_000_000_000);
        Some(info)
    }

    /// The bytes that spare copies may take. A tenth of the disk, and at most 2 GiB, is left to the running containers.
    pub fn spare_room(&self) -> u64 {
        self.store.disk_space().map_or(0, |space| {
            let reserve = (space.total / 10).min(2 << 30);
            space.total.saturating_sub(space.used + reserve)
        })
    }

    /// The digest of what a pull of `name` would fetch now.
    pub async fn current_digest(&self, name: &str, auth: Option<AuthConfig>) -> Result<String> {
        let name = Reference::parse(name).map_err(error)?;
        let digest = self.store.current_digest(&name, auth).await;
        Ok(digest.map_err(error)?.to_string())
    }

    /// The `VOLUME`s of an image in its registry.
    pub async fn remote_volumes(&self, name: &str, auth: Option<AuthConfig>) -> Result<Vec<String>> {
        let name = Reference::parse(name).map_err(error)?;
        let file = self.store.remote_config(&name, auth).await.map_err(error)?;
        Ok(file.config.volumes.keys().cloned().collect())
    }

    /// Makes sure that the image is here for a task of `service`, and returns its id. With `tagged_at` it gets the pin's name,
    /// unless that is in better use.
    pub async fn bring_pinned(
        &self,
        pin: &Pin,
        tagged_at: Option<i64>,
        auth: Option<AuthConfig>,
        others: Arc<dyn Transport>,
        service: &str,
    ) -> Result<String> {
        let foreign = self.service_claims.begin(&self.store);
        let (id, brought) = self
            .exchange
            .bring_pinned(pin, &self.releases.images(service), auth, others)
            .await
            .map_err(error)?;
        let brought = brought != Brought::WasHere;
        if let Some(at) = tagged_at
            && let Err(error) = self
                .store
                .tag_for_task(&pin.name, &id, at, pin.digest.as_ref())
                .await
        {
            tracing::warn!(image = %id, %error, "could not tag the image of a task");
        }
        if brought {
            self.claim(foreign, id.as_str(), service, false).await;
            let name = pin.name.clone().or_latest().familiar();
            self.emit_for_service("pull", &name, &name);
        }
        self.releases
            .note(service, id.as_str(), brought, clock::now().0 / 1_000_000_000);
        Ok(id.to_string())
    }
}
