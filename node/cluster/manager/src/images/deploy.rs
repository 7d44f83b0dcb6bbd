//! The image part of a request that creates or updates a service.

use super::Resolver;
use super::adopt::adopt;
use super::lookup::{Timeouts, resolve};
use super::trust;
use crate::feature_level::{self, Scope};
use crate::ledger::Ledger;
use parking_lot::Mutex;
use shoal_api_backend::Result;
use shoal_node_core_cluster::images::is_exact;
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, Object, Service, ServiceImage, ServiceSpec, Write, image_of};
use std::sync::Arc;
use std::time::Duration;

/// How long a request waits for the nodes, and for the whole resolution, before it leaves the rest to the background.
const NODES_TIMEOUT: Duration = Duration::from_millis(250);
const TIMEOUT: Duration = Duration::from_secs(1);
const PREVIEW_TIMEOUT: Duration = Duration::from_secs(4);
/// With a trust policy the response depends on the image, so the request waits longer.
const TRUST_TIMEOUTS: Timeouts = Timeouts {
    query: Duration::from_secs(3),
    silent_until: None,
    registry: Some(Duration::from_secs(10)),
};

/// The image of a version that deploys the name in `spec`: pending, unless the name is exact or a manager could not store it.
pub(crate) async fn unresolved(
    ledger: &Ledger,
    state: &State,
    spec: &ServiceSpec,
) -> Result<Option<Arc<ServiceImage>>> {
    let resolves = spec.task_template.container_spec.is_some()
        && !is_exact(image_of(&spec.task_template))
        && feature_level::enable(ledger, state, Scope::Managers, FeatureLevel::V2).await?;
    Ok(resolves.then(|| Arc::new(ServiceImage::Pending)))
}

/// The image of a version that deploys no new name. A resolved one stays, and a missing one is looked for again.
pub(crate) fn carried_over(image: &Option<Arc<ServiceImage>>) -> Option<Arc<ServiceImage>> {
    match image.as_deref() {
        Some(ServiceImage::Missing(_)) => Some(Arc::new(ServiceImage::Pending)),
        _ => image.clone(),
    }
}

/// Writes the service that `decide` makes, with its image resolved if that is quick. Returns the trust policy's warning.
///
/// `decide` runs before the queries, so an invalid request causes none. If there were any, it runs again on a newer state.
pub(crate) async fn write_service<F>(
    resolver: &Resolver,
    decide: impl Fn(State) -> F,
) -> Result<Option<String>>
where
    F: Future<Output = Result<Write>>,
{
    let (mut found, mut decided, mut warning) = (None, None, None);
    let state = resolver.ledger.state();
    let (index, mut queried) = (state.applied(), false);
    if resolver.ledger.leads()
        && resolver.ledger.consensus().has_quorum()
        && let Ok(mut draft) = decide(state).await
    {
        if let Write::Spec {
            object: Object::Service(service),
            version,
        } = &draft
            && service.is_image_pending()
        {
            adopt(resolver, &service.id, *version).await;
        }
        if let Some(service) = pending_service(&mut draft) {
            queried = true;
            let image = match trust::applies(resolver, service) {
                true => resolve(resolver, service, &TRUST_TIMEOUTS).await,
                false => resolve_briefly(resolver, service).await,
            };
            found = image.map(|image| (image_of(&service.spec.task_template).to_owned(), Arc::new(image)));
        }
        if let Write::Create(Object::Service(service))
        | Write::Spec {
            object: Object::Service(service),
            ..
        } = &draft
            && trust::applies(resolver, service)
        {
            queried = true;
            let image = found.as_ref().map(|(_, image)| image).or(service.image.as_ref());
            warning = trust::check(resolver, service, image.map(Arc::as_ref)).await?;
        }
        decided = Some(draft);
    }
    let (found, decide, decided) = (&found, &decide, Mutex::new(decided));
    let with_image = |state: State| {
        let is_fresh = !queried || state.applied() == index;
        let decided = decided.lock().take().filter(|_| is_fresh);
        async move {
            let mut write = match decided {
                Some(write) => write,
                None => decide(state).await?,
            };
            if let Some((service, (name, image))) = pending_service(&mut write).zip(found.as_ref())
                && image_of(&service.spec.task_template) == name
            {
                Arc::make_mut(service).image = Some(image.clone());
            }
            Ok(write)
        }
    };
    resolver.ledger.decide_and_write(with_image).await?;
    Ok(warning)
}

/// The image that a write of `service` would get, for a check that depends on it.
pub(crate) async fn preview(resolver: &Resolver, service: &Service) -> Option<Arc<ServiceImage>> {
    let resolved = tokio::time::timeout(PREVIEW_TIMEOUT, resolve(resolver, service, &TRUST_TIMEOUTS)).await;
    resolved.ok()?.map(Arc::new)
}

async fn resolve_briefly(resolver: &Resolver, service: &Service) -> Option<ServiceImage> {
    let slow_registries = &resolver.slow_registries;
    let is_slow = slow_registries.has_registry_of(image_of(&service.spec.task_template));
    let timeouts = Timeouts {
        query: NODES_TIMEOUT,
        silent_until: None,
        // Longer than the attempt: a slow registry is no unreachable one.
        registry: (!is_slow).then_some(TIMEOUT * 2),
    };
    tokio::time::timeout(TIMEOUT, resolve(resolver, service, &timeouts))
        .await
        .ok()?
}

fn pending_service(write: &mut Write) -> Option<&mut Arc<Service>> {
    match write {
        Write::Create(Object::Service(service))
        | Write::Spec {
            object: Object::Service(service),
            ..
        } if service.is_image_pending() => Some(service),
        _ => None,
    }
}
