//! Services that Compose would run once, and that Swarm's default keeps repeating. Only the user knows which was meant.

use crate::codes::NO_RESTART_SETTING;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::ServiceOptions;
use shoal_api_types::problems::{CLUSTER_SOURCE, Problem, ProblemKind};
use shoal_node_core_cluster::one_shot::has_visitors;
use shoal_raft_objects::{Service, TaskState};
use shoal_raft_store::State;

pub(crate) fn advice(state: &State) -> impl Iterator<Item = Problem> {
    let services = state.services().iter();
    services.filter(|service| repeats(state, service)).map(|service| {
        let (id, spec) = (&service.id, &service.spec);
        Problem {
            id: format!("service/{id}/{}", NO_RESTART_SETTING.0),
            kind: ProblemKind::Service,
            name: spec.name.clone(),
            object_id: id.to_string(),
            stack: spec.labels.get(STACK).cloned().unwrap_or_default(),
            source: CLUSTER_SOURCE.into(),
            hint: "set restart: \"no\" in its Compose file to run it once, or restart: always to repeat it"
                .into(),
            ..NO_RESTART_SETTING.because(format!(
                "{} keeps exiting with status 0, and runs again because it has no restart setting",
                spec.name
            ))
        }
    })
}

/// A server also exits with 0 at a reboot, but it has served a port.
fn repeats(state: &State, service: &Service) -> bool {
    let spec = &service.spec;
    let tasks = state.tasks_of_service(&service.id);
    let mut runs = tasks.filter(|task| {
        task.status.state == TaskState::Complete
            && task.status.served_ports.as_ref().is_none_or(Vec::is_empty)
    });
    spec.task_template.restart_policy.is_none()
        && ServiceOptions::of(&spec.labels).compose
        && !(service.stopped || spec.mode.is_job() || has_visitors(spec))
        && runs.nth(1).is_some()
}
