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
use shoal_node_core_cluster::images::{id_digits, is_exact, tasks_to_adopt};
use shoal_node_core_host::project_files;
use shoal_node_core_host::task::image_name;
use shoal_node_drivers_images::Digest;
use shoal_node_drivers_restic::{Description, Session};
use shoal_raft_objects::{Service, ServiceImage, image_of};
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

/// The tag of a service that an earlier release has deployed, and that each node resolves for itself.
fn unpinned_name(service: &Service) -> Option<&str> {
    let name = image_name(image_of(&service.spec.task_template));
    (service.image.is_none() && !name.is_empty() && !is_exact(name) && id_digits(name).is_none())
        .then_some(name)
}

/// The image to save for a tag that a node resolves to `id`, which is None if a registry has it. A recovery sets the tag on a
/// manager, so a restricted worker must not choose what it means. The error describes what the backup then lacks.
fn pin(
    image: ImageUse,
    id: Option<String>,
    is_restricted: bool,
) -> std::result::Result<Option<ImageUse>, String> {
    match id {
        Some(_) if is_restricted => Err(format!(
            "{}, which only a restricted worker has",
            image.describe()
        )),
        id => Ok(id.map(|id| ImageUse { id, ..image })),
    }
}

impl Jobs {
    /// Adds to `skipped` those that a node should have, and that none returns.
    pub(super) async fn unpinned_images(&self, state: &State, skipped: &mut Vec<String>) -> Vec<ImageUse> {
        let mut all = Vec::new();
        'services: for service in state.services().iter() {
            let Some(name) = unpinned_name(service) else {
                continue;
            };
            let image = ImageUse {
                name: name.to_owned(),
                user: service.spec.name.clone(),
                ..ImageUse::default()
            };
            let running = tasks_to_adopt(state, service);
            let mut nodes = self.likely_holders(name);
            nodes.sort_by_key(|node| {
                let is_idle = running.iter().all(|(_, own)| own.id.as_str() != node.id);
                (self.swarm.is_restricted(&node.id), is_idle)
            });
            for node in nodes {
                if let Ok(id) = self.unpublished_id(&node, name).await {
                    match pin(image, id, self.swarm.is_restricted(&node.id)) {
                        Ok(pinned) => all.extend(pinned),
                        Err(description) => skipped.push(description),
                    }
                    continue 'services;
                }
            }
            if !running.is_empty() || state.nodes().iter().any(|node| node.holds_image(name)) {
                skipped.push(image.describe());
            }
        }
        all
    }

    /// The id of a node's image, or None if a registry has it.
    async fn unpublished_id(&self, node: &ClusterNode, name: &str) -> Result<Option<String>> {
        let is_local = self.other_node(&node.id)?.is_none();
        // Unlike the API, the store can tell a pull from an archive that claims a digest.
        let by_store = |id: &str| {
            let digest = Digest::parse(id).ok().filter(|_| is_local)?;
            Some(
                self.engine
                    .images
                    .store()
                    .provenance(&digest)
                    .confirmed
                    .is_empty()
                    .then(|| id.to_owned()),
            )
        };
        if let Some(known) = by_store(name) {
            return Ok(known);
        }
        let image: ImageInspect =
            json(self.get(node, &format!("/images/{}/json", escaped(name))).await?).await?;
        Ok(by_store(&image.id).unwrap_or(image.repo_digests.is_empty().then_some(image.id)))
    }

    /// The images of a source's plain containers, and of the rest of its Compose project. None if it has no container.
    pub(super) async fn images_of_containers(&self, source: &Source) -> Result<Option<Vec<ImageUse>>> {
        let subject = &source.subject;
        let other = self.other_node(&subject.node_id)?;
        let node = other.unwrap_or_else(|| self.swarm.known_nodes().0);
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
            if self.unpublished_id(&node, id).await?.is_some() {
                all.push(ImageUse {
                    id: id.clone(),
                    // A recovery sets this tag on a manager, where it counts for services.
                    name: match self.swarm.is_restricted(&node.id) {
                        true => id.clone(),
                        false => container.image.clone(),
                    },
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

    /// This node, then those that report the image, then the rest: reports are incomplete. Restricted workers come last.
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
        nodes.sort_by_key(|node| self.swarm.is_restricted(&node.id));
        nodes.insert(0, own);
        nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restricted_worker_does_not_resolve_a_tag() {
        let saved = |id: Option<&str>, is_restricted| {
            pin(ImageUse::default(), id.map(String::from), is_restricted).map(|image| image.is_some())
        };
        assert_eq!(saved(Some("sha256:ab"), false), Ok(true));
        assert_eq!(saved(None, true), Ok(false));
        assert!(saved(Some("sha256:ab"), true).is_err());
    }

    #[test]
    fn only_an_unpinned_tag_is_looked_up() {
        for (name, expected) in [
            ("team/app:1", true),
            ("app@sha256:ab", false),
            ("0123456789ab", false),
            ("", false),
        ] {
            let spec = serde_json::json!({"TaskTemplate": {"ContainerSpec": {"Image": name}}});
            let mut service = Service {
                spec: serde_json::from_value(spec).unwrap(),
                ..Service::default()
            };
            assert_eq!(unpinned_name(&service), expected.then_some(name));
            service.image = Some(ServiceImage::Resolved(Default::default()).into());
            assert_eq!(unpinned_name(&service), None);
        }
    }
}
