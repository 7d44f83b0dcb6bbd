//! Whether a task must be replaced for its service's present spec.

use crate::node_loss::Policy;
use crate::{allocator, constraint, defaults, target_ports};
use shoal_raft_objects::labels::http_needs_new_task;
use shoal_raft_objects::{Node, Service, Task, TaskSpec, TaskState};

/// Structural: a spec that says the same is the same, whatever version it has and whether or not it spells defaults out.
/// Two kinds of change touch no task: placement that the task's node satisfies as well, and how the image is pulled once
/// it was pulled.
pub fn is_dirty(service: &Service, task: &Task, node: Option<&Node>) -> bool {
    // A container cannot be put under a lease, or freed of it, while it runs.
    let policy = Policy::of(&service.spec);
    if (task.lease, task.lease_freezes) != (policy.lease(), policy.freezes()) {
        return true;
    }
    if task.spec_version == service.spec_version {
        return false;
    }
    if !target_ports::suits(task, &allocator::ports_of(service)) || crate::http::is_outdated(service, task) {
        return true;
    }
    if crate::port_options::needs_new_task(&task.ports, &service.spec.labels, &task.service.labels) {
        return true;
    }
    // It would wait for ever for a port or route that the service no longer has.
    if task.status.state < TaskState::Running
        && (task.ports != allocator::ports_of(service)
            || http_needs_new_task(&task.service.labels, &service.spec.labels))
    {
        return true;
    }
    if crate::images::differs(service.image.as_deref(), task.image.as_deref()) {
        return true;
    }
    let wanted = &service.spec.task_template;
    if *wanted == *task.spec {
        return false;
    }
    let (mut wanted, mut made) = (wanted.clone(), TaskSpec::clone(&task.spec));
    defaults::complete_task(&mut wanted);
    defaults::complete_task(&mut made);
    if node.is_some_and(|node| constraint::satisfies(node, &wanted)) {
        wanted.placement.clone_from(&made.placement);
    }
    if task.status.state >= TaskState::Ready {
        wanted.set_pull_auth(made.pull_auth().cloned());
    }
    wanted != made
}
