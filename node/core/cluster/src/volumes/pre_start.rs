//! A `pre_start` step never runs beside a task of its service that has the same data to itself.
//!
//! The service stops for the step, and the scheduler admits neither while the other occupies the node.

use crate::task::{is_over, is_wanted, occupies};
use shoal_api_types::labels::{PRE_START, ServiceOptions, Shared};
use shoal_raft_objects::{NodeId, Service, Task};
use shoal_raft_store::State;

/// Whether `step` is a step of the service of `own`, and writes data that `own` shares with no other task.
fn excludes(state: &State, step: &Task, own: &Task) -> bool {
    let is_sole = |service: &Service| ServiceOptions::of(&service.spec.labels).shared == Shared::No;
    let is_own = |source: &str| {
        own.spec
            .mounts()
            .any(|mount| !mount.read_only && mount.source == source)
    };
    step.service.labels.get(PRE_START) == Some(&own.service.name)
        && state
            .service(&own.service_id)
            .is_none_or(|service| is_sole(service))
        && (step.spec.mounts())
            .any(|mount| !mount.read_only && !mount.source.is_empty() && is_own(&mount.source))
}

/// Whether the tasks of `service` must stop, because `job` is about to run on their data.
pub(crate) fn claims(state: &State, job: &Service, service: &Service) -> bool {
    let own = || state.tasks_of_service(&service.id);
    state
        .tasks_of_service(&job.id)
        .filter(|step| is_wanted(step) && !is_over(step))
        .any(|step| own().any(|own| excludes(state, step, own)))
}

/// The reason why `task` must not be assigned to `node` yet.
pub(crate) fn obstacle(state: &State, task: &Task, node: &NodeId) -> Option<String> {
    task.spec.mounts().next()?;
    let mut others = state.tasks_of_node(node).filter(|other| occupies(other));
    let other = others.find(|other| excludes(state, task, other) || excludes(state, other, task))?;
    Some(format!(
        "waits for {} to stop using their data",
        other.service.name
    ))
}
