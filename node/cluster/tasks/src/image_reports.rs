//! This node's part in resolving the image names of services, and in keeping their images.

use crate::TaskRunner;
use crate::image::{decode, with_logins};
use async_trait::async_trait;
use shoal_api_backend::Error;
use shoal_api_wire::dispatcher::{ImageQuery, ImageQueryKind};
use shoal_node_agent::Peers;
use shoal_node_core_host::task::image_name;
use shoal_node_drivers_images::Origin;
use shoal_node_engine::{NeededImages, ServiceImages};
use shoal_node_peers::PeerNodes;
use shoal_raft_objects::{ImageReport, PlatformImage, TagOrigin, Time};
use std::sync::Arc;
use std::time::Duration;

/// Of an index with more platforms, the rest is not reported.
const PLATFORMS_MAX: usize = 32;
const DIGESTS_MAX: usize = 16;
const ROOM_INTERVAL: Duration = Duration::from_millis(100);

pub async fn respond(runner: &TaskRunner, query: &ImageQuery) -> ImageReport {
    let mut report = ImageReport::default();
    match query.kind() {
        ImageQueryKind::Local => {
            report = local(runner, &query.name);
            let image = report
                .images
                .first()
                .and_then(|own| runner.images.find(&own.id).ok());
            // Its blobs are kept beside the unpacked layers.
            report.bytes = image.map_or(0, |image| image.size * 2);
            report.room = Some(runner.images.spare_room());
        }
        ImageQueryKind::Registry => match registry(runner, &query.name, &query.auth).await {
            Ok(digest) => report.digests.push(digest),
            Err(error) => report.error = error.message,
        },
        ImageQueryKind::Container => {
            if let Ok(container) = runner.containers.inspect(&query.name, false).await {
                report = local(runner, &container.image);
                report
                    .images
                    .iter_mut()
                    .for_each(|image| image.origin = TagOrigin::Cached);
            }
        }
        ImageQueryKind::Trust => {
            let (name, trust) = (image_name(&query.name), runner.images.trust());
            let admit = |auth| trust.admit_service(name, &query.image_id, auth);
            match with_logins(runner, name, decode(&query.auth), admit).await {
                Ok(warning) => report.warning = warning.unwrap_or_default(),
                Err(error) => report.error = error.message,
            }
        }
        ImageQueryKind::Volumes => {}
        ImageQueryKind::Fetch => {
            let (images, id, service) = (runner.images.clone(), query.name.clone(), query.service.clone());
            let others = Arc::new(PeerNodes::new(runner.peers()));
            let auth = decode(&query.auth);
            shoal_node_spawn::spawn(async move {
                // Copies that each fit may not do so together.
                let is_tight = async {
                    while images.spare_room() > 0 {
                        tokio::time::sleep(ROOM_INTERVAL).await;
                    }
                };
                let brought = tokio::select! {
                    brought = images.bring(&id, auth, others, &service) => brought,
                    () = is_tight => Err(Error::unavailable("the disk has no room for a spare copy")),
                };
                if let Err(error) = brought {
                    tracing::warn!(image = id, %error, "could not prefetch the image of a service");
                }
            });
        }
    }
    report
}

/// What this node has under `name`.
fn local(runner: &TaskRunner, name: &str) -> ImageReport {
    let by_digest = name
        .contains('@')
        .then(|| runner.images.find(name).ok())
        .flatten();
    let name = by_digest.as_ref().map_or(name, |image| image.id.as_str());
    let Some(info) = runner.images.tag_info(image_name(name)) else {
        return ImageReport::default();
    };
    let origin = match info.origin {
        Origin::Built => TagOrigin::Built,
        Origin::Pushed => TagOrigin::Pushed,
        Origin::Pulled => TagOrigin::Cached,
    };
    let images = info
        .images
        .into_iter()
        .take(PLATFORMS_MAX)
        .map(|(id, platform)| PlatformImage {
            id: id.to_string(),
            os: platform.os,
            architecture: platform.architecture,
            variant: platform.variant,
            origin,
            tagged_at: Time(info.tagged_at),
            ..PlatformImage::default()
        });
    ImageReport {
        images: images.collect(),
        digests: info
            .digests
            .iter()
            .take(DIGESTS_MAX)
            .map(ToString::to_string)
            .collect(),
        private: !runner.shares_images,
        ..ImageReport::default()
    }
}

/// The digest that `name` has in its registry now. `auth` is the service's `X-Registry-Auth`.
async fn registry(runner: &TaskRunner, name: &str, auth: &str) -> Result<String, Error> {
    let name = image_name(name);
    if name.starts_with("sha256:") {
        return Err(Error::not_found("no node has an image with this id"));
    }
    with_logins(runner, name, decode(auth), |auth| {
        runner.images.current_digest(name, auth)
    })
    .await
}

/// Asks the managers which images cleanup has to keep.
pub struct ClusterServices(pub Peers);

#[async_trait]
impl ServiceImages for ClusterServices {
    fn cluster(&self) -> String {
        self.0.cluster().to_string()
    }

    async fn needed(&self, images: Vec<String>) -> Result<NeededImages, String> {
        let needed = self.0.needed_images(images, None).await;
        let needed = needed.map_err(|status| status.message().to_owned())?;
        Ok(NeededImages {
            images: needed.images.into_iter().collect(),
            is_complete: needed.complete,
        })
    }
}
