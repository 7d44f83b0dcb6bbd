//! One attempt to resolve the image of a service: the nodes first, then the registry if it is needed. Also the search for an id.

use super::Resolver;
use super::queries::{Reports, query, query_earlier_build, request};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use shoal_api_wire::dispatcher::ImageQueryKind;
use shoal_api_wire::membership::QueryImageRequest;
use shoal_node_core_cluster::images::{Resolution, nodes_to_query, registry_clients};
use shoal_raft_objects::{FeatureLevel, NodeId, NodeState, Service, ServiceImage, TaskSpec, image_of};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// Nodes that query the registry if this one cannot: their network, certificates or credential helpers may differ.
const OTHER_CLIENTS_MAX: usize = 3;
/// They begin after this time if this node's query has not failed before.
const OTHER_CLIENTS_AFTER: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const SEARCH_QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Long enough for the nodes to open their sessions again after a manager's loss.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Timeouts {
    /// For one query to the nodes.
    pub query: Duration,
    /// Until then, nodes that have not responded and are not down are queried again. After it they are left out. With `None`
    /// they are queried once, and the attempt has no result without them.
    pub silent_until: Option<Instant>,
    /// With `None` the attempt has no result if it needs the registry.
    pub registry: Option<Duration>,
}

pub(super) async fn resolve(
    resolver: &Resolver,
    service: &Service,
    timeouts: &Timeouts,
) -> Option<ServiceImage> {
    let spec = &service.spec.task_template;
    let reports = query_nodes(resolver, image_of(spec), timeouts).await?;
    let state = resolver.ledger.state();
    let resolution = Resolution::new(&state, &service.id, spec, &reports);
    let registry = match resolution.needs_registry() {
        true => Some(query_registry(resolver, spec, timeouts.registry?).await),
        false => None,
    };
    Some(resolution.finish(registry, crate::ids::now()))
}

async fn query_nodes(resolver: &Resolver, name: &str, timeouts: &Timeouts) -> Option<Reports> {
    let mut reports = Reports::new();
    loop {
        let state = resolver.ledger.state();
        let (mut current, mut earlier) = (Vec::new(), Vec::new());
        for node in nodes_to_query(&state, name) {
            if reports.contains_key(&node.id) {
                continue;
            } else if node.description.feature_level() >= FeatureLevel::V2 {
                current.push(node.id.to_string());
            } else if node.images_peer().is_some() {
                earlier.push(async move {
                    let report = timeout(timeouts.query, query_earlier_build(resolver, node, name)).await;
                    (node.id.clone(), report.ok().flatten())
                });
            }
        }
        let request = request(ImageQueryKind::Local, name, current, timeouts.query);
        let (responses, earlier) = tokio::join!(query(resolver, &request), join_all(earlier));
        let is_complete = responses.len() == request.nodes.len();
        for (id, mut report) in responses {
            report.private |= state
                .node(&id)
                .is_some_and(|node| node.description.images_addr.is_empty());
            reports.insert(id, report);
        }
        for (id, report) in earlier {
            // Its port may be closed for good, so it is not waited for like a session.
            reports.insert(id, report.or(timeouts.silent_until.map(|_| Default::default()))?);
        }
        if is_complete {
            return Some(reports);
        }
        if Instant::now() >= timeouts.silent_until? {
            tracing::warn!(image = name, "could not query every node for an image");
            return Some(reports);
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Succeeds if a node has one of the images `ids`, or is too old to tell. Fails with the nodes that are down or did not respond.
pub(crate) async fn search(resolver: &Resolver, ids: &[String]) -> Result<(), BTreeSet<NodeId>> {
    let (state, deadline) = (resolver.ledger.state(), Instant::now() + SEARCH_TIMEOUT);
    let up = Vec::from_iter(
        state
            .nodes()
            .iter()
            .filter(|node| node.status.state != NodeState::Down),
    );
    if up
        .iter()
        .any(|node| node.description.feature_level() < FeatureLevel::V2)
    {
        return Ok(());
    }
    let mut silent = BTreeSet::new();
    for id in ids {
        let mut unknown = BTreeSet::from_iter(state.nodes().iter().map(|node| node.id.clone()));
        // The others matter only for their own tasks, and may be many.
        let mut nodes = nodes_to_query(&state, id);
        loop {
            let asked = nodes.iter().map(|node| node.id.to_string()).collect();
            let request = request(ImageQueryKind::Local, id, asked, SEARCH_QUERY_TIMEOUT);
            let reports = query(resolver, &request).await;
            if reports.values().any(|report| !report.images.is_empty()) {
                return Ok(());
            }
            unknown.retain(|node| !reports.contains_key(node));
            nodes = Vec::from_iter(up.iter().copied().filter(|node| unknown.contains(&node.id)));
            if nodes.is_empty() || Instant::now() >= deadline {
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
        silent.extend(unknown);
    }
    Err(silent)
}

/// The registry's current digest, or the first error.
async fn query_registry(resolver: &Resolver, spec: &TaskSpec, limit: Duration) -> Result<String, String> {
    let (me, state) = (&resolver.ledger.consensus().me().node, resolver.ledger.state());
    let others = registry_clients(&state, spec).filter(|node| node.id != *me);
    let others: Vec<NodeId> = others
        .take(OTHER_CLIENTS_MAX)
        .map(|node| node.id.clone())
        .collect();
    let login = spec.pull_auth().cloned();
    let mut measured = resolver.slow_registries.measure(image_of(spec));
    let first_failed = CancellationToken::new();
    let mut responses = FuturesUnordered::new();
    for node in std::iter::once(me).chain(&others) {
        let request = QueryImageRequest {
            auth: login.clone().unwrap_or_default(),
            ..request(
                ImageQueryKind::Registry,
                image_of(spec),
                vec![node.to_string()],
                limit,
            )
        };
        let first_failed = &first_failed;
        responses.push(async move {
            if node != me {
                let _ = timeout(OTHER_CLIENTS_AFTER, first_failed.cancelled()).await;
            }
            query(resolver, &request).await.into_values().next()
        });
    }
    let mut error = None;
    while let Some(response) = responses.next().await {
        first_failed.cancel();
        let mut report = response.unwrap_or_default();
        if let Some(digest) = report.digests.pop() {
            measured.succeeded = true;
            return Ok(digest);
        }
        error = error.or(Some(report.error).filter(|error| !error.is_empty()));
    }
    Err(error.unwrap_or_else(|| "the registry did not respond in time".into()))
}
