//! A task's image on this node.

use crate::TaskRunner;
use crate::peers::PeerNodes;
use shoal_api_types::auth::AuthConfig;
use shoal_node_agent::TaskError;
use shoal_node_core_host::task::image_name;
use shoal_node_drivers_images::Reference;
use shoal_node_engine::ImagesService;
use shoal_raft_objects::{HELD_IMAGES_MAX, Task, held_image};
use std::sync::Arc;

/// Makes sure that the image is here. What a user has brought here is used as it is: a client that wants "the newest of
/// this tag" pins the digest in the service (the docker CLI does). What is not here comes from another node, or else from
/// its registry: with the service's login, and failing that with one from this node's credential helper.
pub async fn ensure(runner: &TaskRunner, task: &Task) -> Result<(), TaskError> {
    let Some(spec) = &task.spec.container_spec else {
        return Err(TaskError::Fatal("the task has no container specification".into()));
    };
    let auth = spec.pull_auth.as_deref().and_then(decode);
    let others = Arc::new(PeerNodes::new(runner.peers()));
    let name = image_name(&spec.image);
    let bring = async |auth| {
        let brought = runner
            .images
            .bring(name, auth, others.clone(), task.service_id.as_str());
        brought.await.map_err(|error| error.to_string())
    };
    let mut brought = bring(auth).await;
    // Registries refuse an expired login in many ways, some as if the image were missing.
    if let Err(error) = &brought
        && let Ok(reference) = Reference::parse(name)
        && let Some(login) = runner.credential_helpers.login(reference.domain()).await
    {
        brought = match login {
            Ok(login) => bring(Some(login)).await,
            Err(why) => Err(format!("{error}; {why}")),
        };
    }
    brought.map_err(|error| {
        tracing::warn!(image = %spec.image, %error, "a task's image cannot be had");
        TaskError::Fatal(format!("No such image: {}: {error}", spec.image))
    })
}

/// The images that this node has, for who decides where tasks go: those that were named last, if they are many.
pub fn held(images: &ImagesService) -> Vec<u64> {
    let names = images.held_names(HELD_IMAGES_MAX);
    let mut held: Vec<u64> = names.iter().map(|name| held_image(name)).collect();
    held.sort_unstable();
    held.dedup();
    held.truncate(HELD_IMAGES_MAX);
    held
}

/// `X-Registry-Auth`: JSON in either alphabet of base64, padded or not.
fn decode(header: &str) -> Option<AuthConfig> {
    use base64::Engine;
    let bytes = base64::engine::general_purpose::URL_SAFE_NO_PAD
        .decode(header.trim_end_matches('=').replace('+', "-").replace('/', "_"))
        .ok()?;
    serde_json::from_slice(&bytes).ok()
}
