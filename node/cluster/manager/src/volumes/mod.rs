//! Surveys of the nodes' volumes. `core/cluster::volumes` decides what to ask and what to record.

pub(crate) mod background;
pub(crate) mod guard;

use crate::feature_level::{self, Scope};
use crate::images::queries;
use crate::ledger::WriteError;
use crate::manager::Manager;
use shoal_api_backend::{Error, Result};
use shoal_api_types::labels::ServiceOptions;
use shoal_api_wire::dispatcher::ImageQueryKind;
use shoal_api_wire::membership::QueryImageRequest;
use shoal_node_core_cluster::PROPOSAL_WRITES_MAX;
use shoal_node_core_cluster::volumes::{self, survey::Reports};
use shoal_raft_consensus::State;
use shoal_raft_objects::{FeatureLevel, FoundVolume, NodeId, NodeState, ServiceSpec, VolumeQuery, codec};
use std::time::Duration;

/// A node that takes longer is judged by its last regular report.
const TIMEOUT: Duration = Duration::from_secs(3);
/// To examine folders, a node may have to fetch project files and read many others.
const FOLDERS_TIMEOUT: Duration = Duration::from_secs(20);
/// To examine an image, a node may have to query its registry.
const IMAGE_TIMEOUT: Duration = Duration::from_secs(6);
/// A survey is repeated if a record changes meanwhile.
const ATTEMPTS_MAX: usize = 5;

/// Turns the records on, unless a manager is too old for them. From then on no such manager can join.
pub(crate) async fn enable(manager: &Manager) -> Result<bool> {
    let state = manager.ledger.current().await?;
    feature_level::enable(&manager.ledger, &state, Scope::Managers, FeatureLevel::V5).await
}

/// Looks for the data of a service that is about to be written. Returns warnings about it, or the guard's refusal.
pub(crate) async fn before_write(manager: &Manager, spec: &ServiceSpec) -> Result<Vec<String>> {
    guard::check(manager, spec).await?;
    let state = manager.ledger.state();
    let Some(mut query) = volumes::survey::of_services(&state, [spec]) else {
        return Ok(Vec::new());
    };
    // The write starts it. If it gets generated names, the scheduler must know by then where its anonymous volumes are.
    query.adopt = state.service_named(&spec.name).is_some_and(|old| old.stopped);
    let reports = match enable(manager).await? {
        true => survey(manager, &query, None).await?,
        false => Reports::new(),
    };
    let state = manager.ledger.current().await?;
    // `shoal stack deploy` has shown its plan, and its other services may not be written yet.
    let is_redeployed = |old: &ServiceSpec| old.labels != spec.labels;
    let old = state.service_named(&spec.name);
    Ok(
        match ServiceOptions::of(&spec.labels).compose && old.is_none_or(|old| is_redeployed(&old.spec)) {
            true => Vec::new(),
            false => volumes::warnings(&state, spec, &reports),
        },
    )
}

/// Queries all nodes that are up, or `only` one, and stores the records that follow.
pub(crate) async fn survey(manager: &Manager, query: &VolumeQuery, only: Option<&NodeId>) -> Result<Reports> {
    let query = &VolumeQuery {
        removals: true,
        ..query.clone()
    };
    'attempts: for _ in 0..ATTEMPTS_MAX {
        let state = manager.ledger.current().await?;
        let mut reports = gather(manager, &state, query, only).await?;
        for (node, report) in &reports {
            if let Some(query) = volumes::survey::of_harmless_substitutes(&state, node, report) {
                gather(manager, &state, &query, Some(node)).await?;
            }
        }
        for writes in volumes::survey::apply(&state, query, &reports).chunks(PROPOSAL_WRITES_MAX) {
            match manager.ledger.write(writes.to_vec()).await {
                Ok(_) => {}
                Err(WriteError::Refused(_)) => continue 'attempts,
                Err(other) => return Err(other.into()),
            }
        }
        reports
            .values_mut()
            .for_each(|all| all.retain(|found| !found.removed));
        return Ok(reports);
    }
    Err(Error::unavailable(
        "could not record the nodes' volumes, which keep changing: try again",
    ))
}

async fn gather(
    manager: &Manager,
    state: &State,
    query: &VolumeQuery,
    only: Option<&NodeId>,
) -> Result<Reports> {
    // After an election the nodes are `Unknown` for a moment.
    let nodes = state.nodes().iter().filter(|node| {
        node.status.state != NodeState::Down
            && node.description.feature_level() >= FeatureLevel::V5
            && only.is_none_or(|only| *only == node.id)
    });
    let nodes = nodes.map(|node| node.id.to_string()).collect();
    let timeout = if query.successor.is_some() {
        IMAGE_TIMEOUT
    } else if query.folders.is_empty() {
        TIMEOUT
    } else {
        FOLDERS_TIMEOUT
    };
    let request = QueryImageRequest {
        volumes: codec::encode(query).map_err(Error::internal)?.into(),
        ..queries::request(ImageQueryKind::Volumes, "", nodes, timeout)
    };
    let decode = |encoded: &[u8]| codec::decode::<Vec<FoundVolume>>(encoded).ok();
    let reports = queries::gather(&manager.images, &request, decode).await;
    Ok(reports
        .into_iter()
        .filter_map(|(node, found)| Some((node, found?)))
        .collect())
}
