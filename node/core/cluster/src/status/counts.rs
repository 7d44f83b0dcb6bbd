//! Docker's `ServiceStatus`.

use crate::node_loss;
use crate::orchestrator::{depends, lacks_task};
use shoal_api_types::swarm::ServiceStatus;
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{Service, TaskState};
use shoal_raft_store::State;

/// What `service ls` shows under REPLICAS.
pub fn counts(state: &State, service: &Service) -> ServiceStatus {
    let mut counts = ServiceStatus::default();
    let mut wanted = 0;
    for task in state.tasks_of_service(&service.id) {
        let this_iteration = task.job_iteration.is_none_or(|i| i == service.job_iteration);
        if node_loss::is_serving(state, task) {
            counts.running_tasks += 1;
        }
        if task.status.state == TaskState::Complete && this_iteration {
            counts.completed_tasks += 1;
        }
        if this_iteration && node_loss::shown_desired(state, task) <= TaskState::Complete {
            wanted += 1;
        }
    }
    counts.desired_tasks = match service.spec.mode.kind() {
        _ if service.stopped => 0,
        ModeKind::Replicated { replicas } => replicas,
        ModeKind::ReplicatedJob { max_concurrent, .. } => max_concurrent,
        // One for each node that may run it: exactly those that the orchestrator wants.
        ModeKind::Global if wanted > 0 => wanted,
        // Clients must not take it for converged before it has its first task.
        ModeKind::Global => {
            (service.is_image_pending() || depends::is_held(state, service) || lacks_task(state, service))
                .into()
        }
        // What is done is not wanted any more: clients add the two up.
        ModeKind::GlobalJob => wanted.saturating_sub(counts.completed_tasks),
    };
    counts
}
