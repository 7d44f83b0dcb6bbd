//! Asks the nodes about the data that a change puts at stake. `core/cluster::volumes::guard` decides.

use crate::manager::Manager;
use futures_util::future::try_join_all;
use shoal_api_backend::Result;
use shoal_api_types::swarm::{VolumeFinding, VolumePlanRequest};
use shoal_node_core_cluster::volumes::Guard;
use shoal_raft_consensus::State;
use shoal_raft_objects::ServiceSpec;

/// Refusals that one error lists.
const LISTED_MAX: usize = 10;

/// Refuses a create, update or rollback to `spec` that lacks a confirmation.
pub(crate) async fn check(manager: &Manager, spec: &ServiceSpec) -> Result<()> {
    // A new leader may not have applied the whole log yet.
    let state = manager.ledger.current().await?;
    let guard = Guard::new(&state, crate::ids::now(), std::slice::from_ref(spec), &[]);
    let refusals = ask(manager, &state, &guard).await?.into_iter();
    let messages: Vec<String> = refusals.take(LISTED_MAX).map(|refusal| refusal.message).collect();
    match messages.is_empty() {
        true => Ok(()),
        false => Err(crate::error::precondition(format!(
            "could not deploy service {}: {}",
            spec.name,
            messages.join("\n")
        ))),
    }
}

/// The refusals that the writes of a deploy would get.
pub(crate) async fn preview(manager: &Manager, request: &VolumePlanRequest) -> Result<Vec<VolumeFinding>> {
    let state = manager.ledger.current().await?;
    let mut guard = Guard::new(&state, crate::ids::now(), &request.services, &request.pruned);
    if request.check_files {
        guard.add_project_files();
    }
    ask(manager, &state, &guard).await
}

async fn ask(manager: &Manager, state: &State, guard: &Guard<'_>) -> Result<Vec<VolumeFinding>> {
    let Some(query) = guard.query() else {
        return Ok(Vec::new());
    };
    let mut requests = Vec::new();
    for node in guard.nodes() {
        requests.push(super::gather(manager, state, &query, Some(node)));
    }
    let reports = try_join_all(requests).await?;
    Ok(guard.refusals(&reports.into_iter().flatten().collect()))
}
