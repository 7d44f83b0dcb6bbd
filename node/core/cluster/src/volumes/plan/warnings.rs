//! Warnings about data that is at stake, for requests that are not refused.

use super::plan;
use crate::volumes::survey::Reports;
use shoal_api_types::swarm::{VolumeFinding, VolumePlan, VolumePlanRequest};
use shoal_raft_objects::ServiceSpec;
use shoal_raft_store::State;

const WARNINGS_MAX: usize = 10;

/// What is at stake if `spec` is written.
pub fn warnings(state: &State, spec: &ServiceSpec, reports: &Reports) -> Vec<String> {
    let request = VolumePlanRequest {
        services: vec![spec.clone()],
        ..VolumePlanRequest::default()
    };
    let (plan, _) = plan(state, state.clock(), &request, reports);
    let findings = plan.refusals.into_iter().chain(plan.notes);
    let messages = findings.map(|finding| finding.message);
    messages.take(WARNINGS_MAX).collect()
}

/// A note for the first new volume if a node was not surveyed: its last report lacks host paths, and may lack a recent volume.
pub fn note_silent_nodes(state: &State, reports: &Reports, plan: &mut VolumePlan) {
    let silent = state
        .nodes()
        .iter()
        .filter(|node| !reports.contains_key(&node.id));
    let silent: Vec<&str> = silent.map(|node| node.display_name()).take(5).collect();
    let new = plan
        .volumes
        .iter()
        .find(|volume| volume.new && !silent.is_empty());
    plan.notes.extend(new.map(|volume| VolumeFinding {
        service: volume.services[0].clone(),
        message: format!(
            "could not ask {} for volume {}, which no earlier report names",
            silent.join(", "),
            volume.name
        ),
    }));
}
