//! The leader counts the copies of each image that services need, and orders the missing ones. `core/cluster::images::spares`
//! chooses the nodes. Nothing is stored: a new leader counts again.

use super::Resolver;
use super::queries::{Reports, query, request};
use futures_util::future::join_all;
use shoal_api_wire::dispatcher::ImageQueryKind::{Fetch, Local};
use shoal_api_wire::membership::QueryImageRequest;
use shoal_node_core_cluster::images::spares::{self, Need};
use shoal_raft_consensus::State;
use shoal_raft_objects::NodeId;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between counts doubles from the first value while copies are missing, and is the second otherwise. A change of
/// the image's services or of the nodes ends it.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// Images in one pass.
const BATCH: usize = 16;
/// A pass visits every service, so changes are gathered after it.
const REST: Duration = Duration::from_millis(100);
const REST_PER_SERVICE: Duration = Duration::from_millis(1);

/// The last count of an image.
struct Counted {
    version: u64,
    pause: Duration,
    due: Instant,
}

/// Runs until it is dropped.
pub(crate) async fn run(resolver: &Resolver) {
    let (_, mut watcher) = resolver.ledger.consensus().watch();
    let (mut counted, mut last_keepers) = (HashMap::new(), Vec::new());
    loop {
        let (state, _) = watcher.drain();
        let keepers: Vec<_> = spares::keepers(&state)
            .iter()
            .map(|node| {
                (
                    node.id.clone(),
                    node.spec.clone(),
                    node.description.conditions.len(),
                )
            })
            .collect();
        let nodes: Vec<_> = keepers.iter().map(|(id, ..)| id.clone()).collect();
        if keepers != last_keepers {
            counted.clear();
            last_keepers = keepers;
        }
        let due = match nodes.len() {
            0 | 1 => None,
            _ => pass(resolver, &state, &nodes, &mut counted).await,
        };
        let rest = REST + REST_PER_SERVICE.mul_f64(state.services().len() as f64);
        drop(state);
        sleep(rest).await;
        if timeout_at(due.unwrap_or(Instant::now() + PAUSE_MAX), watcher.changed()).await == Ok(false) {
            return;
        }
    }
}

/// Counts the images that are due, those of the latest changes first. Returns when the next one is due.
async fn pass(
    resolver: &Resolver,
    state: &State,
    nodes: &[NodeId],
    counted: &mut HashMap<String, Counted>,
) -> Option<Instant> {
    let (needs, now) = (spares::needs(state), Instant::now());
    counted.retain(|name, last| needs.get(name).is_some_and(|need| need.version == last.version));
    let mut due: Vec<_> = needs.iter().collect();
    due.retain(|(name, _)| counted.get(*name).is_none_or(|last| last.due <= now));
    due.sort_by_key(|(_, need)| std::cmp::Reverse(need.version));
    let mut rounds = Vec::new();
    for (name, need) in due.iter().take(BATCH) {
        rounds.push(replenish(resolver, state, name, need, nodes));
    }
    let results = join_all(rounds).await;
    for ((name, need), (reports, fetchers)) in due.into_iter().zip(results) {
        let is_complete = reports.len() == nodes.len() && fetchers.is_some_and(|nodes| nodes.is_empty());
        let pause = counted
            .get(name)
            .map_or(PAUSE_MIN, |last| PAUSE_MAX.min(last.pause * 2));
        let (version, due) = (need.version, now + if is_complete { PAUSE_MAX } else { pause });
        counted.insert(name.clone(), Counted { version, pause, due });
    }
    needs
        .keys()
        .map(|name| counted.get(name).map_or(now, |last| last.due))
        .min()
}

/// What those of `nodes` that respond have of the image.
pub(super) async fn count(resolver: &Resolver, name: &str, nodes: &[NodeId]) -> Reports {
    let nodes = nodes.iter().map(ToString::to_string).collect();
    query(resolver, &request(Local, name, nodes, QUERY_TIMEOUT)).await
}

/// Orders the missing copies. Returns the count, and the nodes that now fetch the image unless no node offers it.
pub(super) async fn replenish(
    resolver: &Resolver,
    state: &State,
    name: &str,
    need: &Need<'_>,
    nodes: &[NodeId],
) -> (Reports, Option<Vec<NodeId>>) {
    let reports = count(resolver, name, nodes).await;
    let Some(fetchers) = need.fetchers(state, name, &reports) else {
        return (reports, None);
    };
    for node in &fetchers {
        let fetch = QueryImageRequest {
            service: need.service.to_string(),
            auth: need.login(node).cloned().unwrap_or_default(),
            ..request(Fetch, name, vec![node.id.to_string()], QUERY_TIMEOUT)
        };
        query(resolver, &fetch).await;
    }
    (
        reports,
        Some(fetchers.iter().map(|node| node.id.clone()).collect()),
    )
}
