//! Finds the images that a recovery could not pull, and a node that has each.

use super::catalog::{IMAGE_FILE, IMAGE_HOST, ImageUse};
use crate::Jobs;
use crate::error::Result;
use crate::remote::json;
use shoal_api_backend::{ClusterNode, Engines};
use shoal_api_http::escaped;
use shoal_api_types::backup::{FailureKind, Source, StoredSnapshot};
use shoal_api_types::container::ContainerSummary;
use shoal_api_types::image::ImageInspect;
use shoal_node_core_cluster::images::id_digits;
use shoal_node_core_host::project_files;
use shoal_node_core_host::task::image_name;
use shoal_node_drivers_images::Digest;
use shoal_node_drivers_restic::{Description, Session};
use shoal_raft_objects::{ServiceImage, image_of};
use shoal_raft_store::State;

const PROJECT_LABEL: &str = "com.docker.compose.project";

/// The images and project files of all services' current and previous versions.
pub(super) fn of_services(state: &State) -> Vec<ImageUse> {
    let mut all = Vec::new();
    for service in state.services().iter() {
        let current = (&service.spec.task_template, &service.image, false);
        let previous = service
            .previous_spec
            .as_ref()
            .map(|spec| (&spec.task_template, &service.previous_image, true));
        for (spec, image, is_previous) in [current].into_iter().chain(previous) {
            let used = |id, name: &str| ImageUse {
                id,
                name: name.to_owned(),
                user: service.spec.name.clone(),
                is_previous,
            };
            let files = spec.mounts().filter_map(project_files::of_mount);
            all.extend(files.map(|files| used(files.image_id(), "")));
            let name = image_name(image_of(spec));
            match image.as_deref().and_then(ServiceImage::resolved) {
                Some(image) => {
                    let own = image.platforms.iter().filter(|own| !image.is_from_registry(own));
                    all.extend(own.map(|own| used(own.id.clone(), name)));
                }
                None => all.extend(id_digits(name).map(|digits| used(format!("sha256:{digits}"), name))),
            }
        }
    }
    all
}

impl Jobs {
    /// The images of a source's plain containers, and of the rest of its Compose project. None if it has no container.
    pub(super) async fn images_of_containers(&self, source: &Source) -> Result<Option<Vec<ImageUse>>> {
        let subject = &source.subject;
        let other = self.other_node(&subject.node_id)?;
        let node = other.clone().unwrap_or_else(|| self.swarm.known_nodes().0);
        let mut containers: Vec<ContainerSummary> =
            json(self.get(&node, "/containers/json?all=1").await?).await?;
        containers.retain(|container| {
            let is_member = |name: &String| container.names.contains(&format!("/{name}"));
            container.labels.get(PROJECT_LABEL) == Some(&subject.stack)
                || subject.members.iter().any(is_member)
        });
        let mut all = Vec::new();
        for container in &containers {
            let id = &container.image_id;
            let is_in_registry = match (&other, Digest::parse(id)) {
                // Unlike the API, the store can tell a pull from an archive that claims a digest.
                (None, Ok(id)) => !self.engine.images.store().provenance(&id).confirmed.is_empty(),
                _ => {
                    let image: ImageInspect =
                        json(self.get(&node, &format!("/images/{}/json", escaped(id))).await?).await?;
                    !image.repo_digests.is_empty()
                }
            };
            if !is_in_registry {
                all.push(ImageUse {
                    id: id.clone(),
                    name: container.image.clone(),
                    user: source.name.clone(),
                    is_previous: false,
                });
            }
        }
        Ok((!containers.is_empty()).then_some(all))
    }

    /// None if no reachable node has the image.
    pub(super) async fn save_image(
        &self,
        session: &Session,
        image: &ImageUse,
    ) -> Result<Option<StoredSnapshot>> {
        for node in self.likely_holders(&image.id) {
            let saved = async {
                let tar = self
                    .get(&node, &format!("/images/get?names={}", escaped(&image.id)))
                    .await?;
                let description = Description {
                    host: IMAGE_HOST.into(),
                    tags: vec![image.tag()],
                    ..Default::default()
                };
                session.back_up_stream(IMAGE_FILE, tar, description).await
            };
            match saved.await {
                Err(error) if error.kind == FailureKind::Node => {
                    tracing::debug!(image = image.id, %error, "could not read an image for a backup")
                }
                saved => return saved.map(Some),
            }
        }
        Ok(None)
    }

    /// This node, then those that report the image, then the rest: reports are incomplete.
    fn likely_holders(&self, id: &str) -> Vec<ClusterNode> {
        let (own, mut nodes) = self.swarm.known_nodes();
        nodes.retain(|node| !node.down);
        if let Some(replica) = self.swarm.replica() {
            nodes.sort_by_cached_key(|node| {
                !replica
                    .state
                    .node(&node.id.as_str().into())
                    .is_some_and(|node| node.holds_image(id))
            });
        }
        nodes.insert(0, own);
        nodes
    }
}
