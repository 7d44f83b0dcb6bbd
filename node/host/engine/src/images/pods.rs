//! Images that were pulled only for pods. kubelet may remove these and no others.

use super::{ImagesService, error};
use crate::blocking::blocking;
use crate::error::{Result, conflict, io};
use crate::metrics::METRICS;
use crate::state::Owner;
use shoal_node_drivers_images::{AuthConfig, Digest, Error, Image, Reference, Sink};
use shoal_node_trust::Subject;

impl ImagesService {
    /// Pulls an image and applies the trust policy to it. Returns its ID.
    pub async fn pull_for_pod(&self, name: &str, auth: Option<AuthConfig>) -> Result<String> {
        let name = Reference::parse(name).map_err(error)?.or_latest();
        let foreign = self.pod_claims.begin(&self.store);
        let sink = Sink::none();
        let pull = self.store.pull(&name, None, auth.clone(), &sink);
        METRICS.image_actions.time("pull", pull).await.map_err(error)?;
        let image = self.find(&name.to_string())?;
        self.service_claims.disown(&image.id);
        let (claims, id) = (self.pod_claims.clone(), image.id.clone());
        let claim = move || {
            claims
                .finish(&foreign, &id, b"")
                .map_err(io("record the pull of", &id))
        };
        blocking(claim).await?;
        self.emit_why(
            "pull",
            &name.familiar(),
            &name.familiar_name(),
            Some(&image),
            None,
        );
        let subject =
            Subject::image(&name.familiar(), Digest::parse(&image.id).map_err(error)?).with_auth(auth);
        if self.trust.after_pull(&subject).await.is_some() {
            self.trust.admit(&subject).await?;
        }
        Ok(image.id)
    }

    /// Whether only pods have pulled and used the image.
    pub fn belongs_to_pods(&self, image: &Image) -> bool {
        let is_other_user = |handle: &crate::state::Handle| {
            let record = &handle.view().record;
            record.owner() != Owner::Kubelet
                && (record.image_id == image.id || record.mounts.iter().any(|mount| mount.image == image.id))
        };
        self.pod_claims.owns(&image.id) && !self.registry.all().iter().any(is_other_user)
    }

    /// Removes an image that belongs to pods. While a container uses it, it loses only its names.
    pub async fn remove_for_pods(&self, image: &Image) -> Result<()> {
        let id = &image.id;
        if self.needed_by_services().await.contains(id) || !self.belongs_to_pods(image) {
            return Err(conflict(format!(
                "image {id} is pinned, because a user or a service has it too; remove it with `docker rmi`"
            )));
        }
        let mut in_use = self.in_use();
        // Force would delete the image of a stopped container.
        in_use.iter_mut().for_each(|user| user.running = true);
        let platforms = self.store.platforms(image);
        for name in image.repo_tags.iter().chain(&image.repo_digests).chain([id]) {
            if !self.find(name).is_ok_and(|found| found.id == *id) {
                continue;
            }
            let removed = match self.store.remove(name, true, true, &in_use).await {
                Err(Error::Conflict(_)) => continue,
                removed => removed.map_err(error)?,
            };
            for deleted in removed {
                self.told(deleted, image, &platforms, None);
            }
        }
        Ok(())
    }
}
