//! Warnings about data that is at stake, for requests that are not refused.

use super::plan;
use crate::volumes::placement::describe;
use crate::volumes::survey::Reports;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::ServiceOptions;
use shoal_api_types::swarm::{VolumeFinding, VolumePlan, VolumePlanRequest};
use shoal_raft_objects::{CopyState, ServiceSpec, Volume};
use shoal_raft_store::State;
use std::sync::Arc;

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
    messages
        .take(WARNINGS_MAX)
        .chain(warnings_of_unused(state, spec))
        .collect()
}

/// The anonymous volumes and project folders that were kept for a service, and that `spec` no longer gets.
pub fn warnings_of_unused(state: &State, spec: &ServiceSpec) -> Vec<String> {
    if ServiceOptions::of(&spec.labels).compose {
        return Vec::new();
    }
    let prefix = format!("{}.", spec.name);
    let folders = spec.labels.get(STACK).map(|stack| format!("{stack}_bind."));
    let folders = folders
        .iter()
        .flat_map(|prefix| state.volumes().with_prefix(prefix));
    let folders = folders.filter(|copy| {
        copy.last_user
            .as_ref()
            .is_some_and(|user| user.service == spec.name)
    });
    let unused = state
        .volumes()
        .with_prefix(&prefix)
        .chain(folders)
        .filter(|copy| {
            copy.state == CopyState::Current
                && spec.task_template.mounts().all(|mount| mount.source != copy.name)
        });
    let warning = |copy: &Arc<Volume>| {
        format!(
            "new tasks start without the data in volume {} on {}: use `shoal stack deploy`, or mount it by that name",
            copy.name,
            describe(state, copy)
        )
    };
    unused.take(WARNINGS_MAX).map(warning).collect()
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
