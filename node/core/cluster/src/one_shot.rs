//! A service that is no job may still be meant to run once, as Compose's `restart: "no"` lets a migration do.

use crate::task::{by_age, was_stopped};
use shoal_node_core_host::task::restart_rules::RestartRules;
use shoal_raft_objects::labels::has_http_routes;
use shoal_raft_objects::{Service, ServiceSpec, Task, TaskState};
use shoal_raft_store::State;

/// It is not restarted after exit status 0, and has no visitors.
pub fn may_finish(spec: &ServiceSpec) -> bool {
    !RestartRules::of(&spec.task_template).restarts(TaskState::Complete) && !has_visitors(spec)
}

pub fn has_visitors(spec: &ServiceSpec) -> bool {
    has_http_routes(&spec.labels) || spec.endpoint_spec.as_ref().is_some_and(|it| !it.ports.is_empty())
}

/// Whether the task has done its work. One that ends where the previous version kept running has failed instead.
pub(crate) fn has_finished(state: &State, service: &Service, task: &Task) -> bool {
    let is_earlier = |other: &&Task| other.slot == task.slot && other.spec_version != task.spec_version;
    let kept_running = |last: &Task| match last.status.state {
        TaskState::Shutdown => !was_stopped(last),
        state => state == TaskState::Running,
    };
    let tasks = state.tasks_of_service(&service.id).map(|other| &**other);
    task.status.state == TaskState::Complete
        && may_finish(&service.spec)
        && !(tasks.filter(is_earlier).max_by(|a, b| by_age(a, b))).is_some_and(kept_running)
}
