//! The leader resolves the images that requests left pending, and retries missing ones. Each service has a job of its own, so a
//! slow registry holds up neither the leader's decisions nor the API.

use super::Resolver;
use super::lookup::{Timeouts, resolve};
use crate::ledger::WriteError;
use shoal_node_core_cluster::is_wanted;
use shoal_raft_consensus::{Change, State};
use shoal_raft_objects::{Object, Refusal, Service, ServiceId, ServiceImage, TaskState, Write};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

const QUERY_TIMEOUT: Duration = Duration::from_secs(1);
/// A silent node is usually marked down long before this.
const SILENT_NODE_TIMEOUT: Duration = Duration::from_secs(30);
/// Tasks wait for a first attempt. Nothing waits for a retry, so it also suits a very slow registry.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(10);
const REGISTRY_RETRY_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between retries doubles from the first value to the second, which is the default restart delay.
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(5);
/// Concurrent first attempts, and as many retries.
const ATTEMPTS_MAX: usize = 64;

struct Jobs {
    resolver: Arc<Resolver>,
    first_attempts: Semaphore,
    retries: Semaphore,
}

pub(crate) async fn run(resolver: &Arc<Resolver>, over: CancellationToken) {
    let jobs = Arc::new(Jobs {
        resolver: resolver.clone(),
        first_attempts: Semaphore::new(ATTEMPTS_MAX),
        retries: Semaphore::new(ATTEMPTS_MAX),
    });
    // With the version of the service that each job is for.
    let mut running: HashMap<ServiceId, (u64, AbortOnDropHandle<()>)> = HashMap::new();
    let all = |state: &State| -> Vec<ServiceId> { state.services().iter().map(|s| s.id.clone()).collect() };
    let (state, mut watcher) = resolver.ledger.consensus().watch();
    let mut changed = all(&state);
    drop(state);
    loop {
        for id in changed.drain(..) {
            let Some(version) = unresolved(&resolver.ledger.state(), &id).map(|s| s.meta.version) else {
                running.remove(&id);
                continue;
            };
            if running.get(&id).is_none_or(|(of, _)| *of != version) {
                let job = shoal_node_spawn::spawn(jobs.clone().resolve_version(id.clone(), version));
                running.insert(id, (version, AbortOnDropHandle::new(job)));
            }
        }
        tokio::select! {
            () = over.cancelled() => return,
            open = watcher.changed() => if !open { return },
        }
        for change in watcher.drain().1 {
            match change {
                Change::Lagged(state) => {
                    changed.extend(all(&state).into_iter().chain(running.keys().cloned()))
                }
                Change::Events { events, .. } => {
                    changed.extend(events.iter().filter_map(|e| match e.object() {
                        Object::Service(service)
                            if is_unresolved(service) || running.contains_key(&service.id) =>
                        {
                            Some(service.id.clone())
                        }
                        _ => None,
                    }))
                }
            }
        }
    }
}

fn is_unresolved(service: &Service) -> bool {
    service
        .image
        .as_ref()
        .is_some_and(|image| image.resolved().is_none())
}

fn unresolved(state: &State, id: &ServiceId) -> Option<Arc<Service>> {
    state
        .service(id)
        .filter(|service| is_unresolved(service))
        .cloned()
}

impl Jobs {
    async fn resolve_version(self: Arc<Self>, id: ServiceId, version: u64) {
        let ledger = &self.resolver.ledger;
        let silent_until = Some(Instant::now() + SILENT_NODE_TIMEOUT);
        let mut pause = RETRY_PAUSE_MIN;
        while let Some(service) = unresolved(&ledger.state(), &id).filter(|s| s.meta.version == version) {
            if service.is_image_pending() {
                self.attempt(&service, &self.first_attempts, silent_until, REGISTRY_TIMEOUT)
                    .await;
            }
            sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
            if !service.is_image_pending() && self.has_waiting_task(&id) {
                let silent_until = Some(Instant::now() + SILENT_NODE_TIMEOUT);
                self.attempt(&service, &self.retries, silent_until, REGISTRY_RETRY_TIMEOUT)
                    .await;
            }
        }
    }

    fn has_waiting_task(&self, id: &ServiceId) -> bool {
        let state = self.resolver.ledger.state();
        let mut wanted = state.tasks_of_service(id).filter(|task| is_wanted(task));
        wanted.any(|task| !matches!(task.status.state, TaskState::Running | TaskState::Complete))
    }

    async fn attempt(
        &self,
        service: &Service,
        slots: &Semaphore,
        silent_until: Option<Instant>,
        registry: Duration,
    ) {
        let _slot = slots.acquire().await;
        let timeouts = Timeouts {
            query: QUERY_TIMEOUT,
            silent_until,
            registry: Some(registry),
        };
        if let Some(image) = resolve(&self.resolver, service, &timeouts).await {
            self.store(service, Arc::new(image)).await;
        }
    }

    /// Stores the result, unless the service has another version or a resolved image by now.
    async fn store(&self, service: &Service, image: Arc<ServiceImage>) {
        let ledger = &self.resolver.ledger;
        let applies = |now: &Arc<Service>| {
            now.meta.version == service.meta.version && now.image.as_ref() != Some(&image)
        };
        while let Some(now) = unresolved(&ledger.state(), &service.id).filter(applies) {
            let changed = Service {
                image: Some(image.clone()),
                ..Service::clone(&now)
            };
            let write = Write::Update {
                object: changed.into(),
                touched: now.meta.touched,
            };
            match ledger.write(vec![write]).await {
                Ok(_) => return,
                Err(WriteError::Refused(Refusal::Stale { .. })) => sleep(Duration::from_millis(5)).await,
                Err(error) => {
                    return tracing::debug!(service = %service.id, ?error, "could not record which image a service uses");
                }
            }
        }
    }
}
