//! A task's image on this node.

use crate::TaskRunner;
use shoal_api_backend::{Error, Result};
use shoal_api_types::auth::AuthConfig;
use shoal_api_types::event::STACK;
use shoal_api_types::stack_images::check_private;
use shoal_node_agent::TaskError;
use shoal_node_core_host::task::image_name;
use shoal_node_drivers_images::{self as driver, Digest, Pin, Platform, Reference};
use shoal_node_engine::ImagesService;
use shoal_node_peers::PeerNodes;
use shoal_node_trust::Subject;
use shoal_raft_objects::{
    HELD_IMAGES_MAX, PlatformImage, ResolvedImage, ServiceImage, TagOrigin, Task, held_image,
};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a task waits for the node that has its image, while that node is silent but not marked down.
pub(crate) const SILENT_NODE_TIMEOUT: Duration = Duration::from_secs(15);
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Makes sure that the task's image is here. Returns its id if the managers resolved the name; otherwise the name in the spec
/// now leads to it.
pub async fn ensure(runner: &TaskRunner, task: &Task) -> Result<Option<String>, TaskError> {
    let Some(spec) = &task.spec.container_spec else {
        return Err(TaskError::Fatal("the task has no container specification".into()));
    };
    let (name, service) = (image_name(&spec.image), task.service_id.as_str());
    let auth = spec.pull_auth.as_deref().and_then(decode);
    let brought = match task.image.as_deref() {
        Some(ServiceImage::Resolved(image)) => {
            bring_resolved(runner, name, image, auth, service).await.map(Some)
        }
        Some(ServiceImage::Missing(error)) => Err(Error::not_found(error)),
        Some(ServiceImage::Pending) => Err(Error::not_found("the name is not resolved yet")),
        None => {
            let others = Arc::new(PeerNodes::new(runner.peers()));
            let bring = |auth| runner.images.bring(name, auth, others.clone(), service);
            with_logins(runner, name, auth, bring).await.map(|()| None)
        }
    };
    let id = brought.map_err(|error| {
        tracing::warn!(image = %spec.image, %error, "could not get the image of a task");
        TaskError::Fatal(match is_storage(&error) {
            true => format!("could not store image {}: {error}", spec.image),
            false => format!("No such image: {}: {error}", spec.image),
        })
    })?;
    // Only a node can tell whose image it is: a spec may name it by a part of its id.
    let image = runner
        .images
        .find(id.as_deref().unwrap_or(name))
        .map_err(crate::runner::fatal)?;
    let stack = spec.labels.get(STACK).map(String::as_str);
    check_private(name, &image.config.config.labels, stack).map_err(TaskError::Fatal)?;
    let auth = spec.pull_auth.as_deref().and_then(decode);
    admit(runner, name, id.as_deref(), auth)
        .await
        .map_err(crate::runner::fatal)?;
    Ok(id)
}

/// The `VOLUME`s of the image that [`ensure`] would fetch. It pulls no layers from a registry, and changes no tag.
pub async fn declared_volumes(runner: &TaskRunner, task: &Task) -> Result<Vec<String>> {
    let name = image_name(shoal_raft_objects::image_of(&task.spec));
    let (id, remote) = match task.image.as_deref().and_then(ServiceImage::resolved) {
        Some(image) => match for_machine(image, &Platform::machine()) {
            Some(own) if own.origin == TagOrigin::Built || image.digest.is_empty() => {
                (Some(own.id.as_str()), None)
            }
            own => (
                own.map(|own| own.id.as_str()),
                Some(format!("{name}@{}", image.digest)),
            ),
        },
        None => (Some(name), name.contains('@').then(|| name.to_owned())),
    };
    let id = match (id, remote) {
        (Some(id), _) if runner.images.find(id).is_ok() => id,
        (Some(id), None) => {
            let others = Arc::new(PeerNodes::new(runner.peers()));
            runner
                .images
                .bring(id, None, others, task.service_id.as_str())
                .await?;
            id
        }
        (_, remote) => {
            let auth = task.spec.pull_auth().and_then(|header| decode(header));
            let remote = remote.as_deref().unwrap_or(name);
            return with_logins(runner, name, auth, |auth| {
                runner.images.remote_volumes(remote, auth)
            })
            .await;
        }
    };
    Ok(runner
        .images
        .find(id)?
        .config
        .config
        .volumes
        .keys()
        .cloned()
        .collect())
}

/// Whether this node's disk failed, which neither another login nor another node would change.
fn is_storage(error: &Error) -> bool {
    let cause = error.source.as_deref().and_then(|source| source.downcast_ref());
    matches!(cause, Some(driver::Error::Storage { .. }))
}

/// Applies the trust policy with the task's login. The engine does so again when it creates the container, but has no login
/// with which to fetch signatures.
async fn admit(runner: &TaskRunner, name: &str, id: Option<&str>, auth: Option<AuthConfig>) -> Result<()> {
    let trust = runner.images.trust();
    if !trust.is_enabled() {
        return Ok(());
    }
    let image = runner.images.find(id.unwrap_or(name))?;
    let subject = Subject::image(name, Digest::parse(&image.id).map_err(Error::internal)?);
    let attempt = |auth| {
        let subject = subject.clone().with_auth(auth);
        async move { trust.admit(&subject).await }
    };
    with_logins(runner, name, auth, attempt).await.map(drop)
}

async fn bring_resolved(
    runner: &TaskRunner,
    name: &str,
    image: &ResolvedImage,
    auth: Option<AuthConfig>,
    service: &str,
) -> Result<String> {
    let own = for_machine(image, &Platform::machine());
    let in_registry = own.is_none_or(|own| own.origin != TagOrigin::Built) && !image.digest.is_empty();
    let parse = |text: &str| Digest::parse(text).map_err(Error::internal);
    let pin = Pin {
        name: Reference::parse(name).map_err(Error::internal)?,
        id: own.map(|own| parse(&own.id)).transpose()?,
        digest: in_registry.then(|| parse(&image.digest)).transpose()?,
    };
    let digits = name.trim_start_matches("sha256:");
    let is_id = digits.len() >= 12 && pin.id.as_ref().is_some_and(|id| id.hex().starts_with(digits));
    let tagged_at = own
        .filter(|_| !in_registry)
        .map_or(image.digest_at, |own| own.tagged_at);
    let tagged_at = (!is_id).then_some(tagged_at.0);
    let others = Arc::new(PeerNodes::new(runner.peers()));
    let bring = |auth| {
        runner
            .images
            .bring_pinned(&pin, tagged_at, auth, others.clone(), service)
    };
    let deadline = Instant::now() + SILENT_NODE_TIMEOUT;
    loop {
        let mut error = match with_logins(runner, name, auth.clone(), &bring).await {
            Err(error) if !is_storage(&error) => error,
            done => return done,
        };
        let Some(own) = own else { return Err(error) };
        if Instant::now() >= deadline || !runner.peers().is_some_and(|peers| peers.retry_shunned()) {
            error.message = format!(
                "{error} (deployed for {}/{} from node {}; `service update --force` resolves the name again)",
                own.os, own.architecture, own.node_name
            );
            return Err(error);
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// The entry that fits this machine best. Without one, and without a digest to pull, the first: it runs under emulation on a
/// node that has it.
fn for_machine<'a>(image: &'a ResolvedImage, machine: &Platform) -> Option<&'a PlatformImage> {
    let rank = |own: &PlatformImage| match own.architecture.as_str() {
        "" => Some(u32::MAX),
        architecture => machine.rank(&Platform::new(&own.os, architecture, &own.variant)),
    };
    // A copy for another CPU family is not what this node would pull by the digest.
    let fits = |own: &&PlatformImage| {
        own.origin == TagOrigin::Built || image.digest.is_empty() || own.architecture == machine.architecture
    };
    let ranked = image
        .platforms
        .iter()
        .filter(fits)
        .filter_map(|own| Some((rank(own)?, own)));
    let best = ranked.min_by_key(|(rank, _)| *rank).map(|(_, own)| own);
    best.or(image.platforms.first().filter(|_| image.digest.is_empty()))
}

/// Runs `attempt` with the service's login, and failing that with one from this node's credential helper.
pub(crate) async fn with_logins<T, F>(
    runner: &TaskRunner,
    name: &str,
    auth: Option<AuthConfig>,
    attempt: impl Fn(Option<AuthConfig>) -> F,
) -> Result<T>
where
    F: Future<Output = Result<T>>,
{
    let error = match attempt(auth).await {
        Err(error) if !is_storage(&error) => error,
        done => return done,
    };
    let Ok(reference) = Reference::parse(name) else {
        return Err(error);
    };
    // Registries refuse an expired login in many ways, some as if the image were missing.
    match runner.credential_helpers.login(reference.domain()).await {
        Some(Ok(login)) => attempt(Some(login)).await,
        Some(Err(why)) => Err(Error::new(error.class, format!("{error}; {why}"))),
        None => Err(error),
    }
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
pub(crate) fn decode(header: &str) -> Option<AuthConfig> {
    use base64::Engine;
    let bytes = base64::engine::general_purpose::URL_SAFE_NO_PAD
        .decode(header.trim_end_matches('=').replace('+', "-").replace('/', "_"))
        .ok()?;
    serde_json::from_slice(&bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_takes_the_entry_of_its_platform() {
        let entry = |architecture: &str, origin| PlatformImage {
            id: architecture.into(),
            os: "linux".into(),
            architecture: architecture.into(),
            origin,
            ..PlatformImage::default()
        };
        let mut image = ResolvedImage {
            platforms: vec![entry("amd64", TagOrigin::Built), entry("arm", TagOrigin::Cached)],
            digest: "digest".into(),
            ..ResolvedImage::default()
        };
        let id = |image: &ResolvedImage, architecture| {
            for_machine(image, &Platform::new("linux", architecture, "")).map(|own| own.id.clone())
        };
        assert_eq!(id(&image, "amd64").as_deref(), Some("amd64"));
        assert_eq!(id(&image, "arm64"), None, "it pulls by the digest");
        image.digest.clear();
        assert_eq!(id(&image, "arm64").as_deref(), Some("arm"));
    }
}
