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
    for spec in [&mut wanted, &mut made] {
        defaults::complete_task(spec);
        sort_sets(spec);
    }
    if node.is_some_and(|node| constraint::satisfies(node, &wanted)) {
        wanted.placement.clone_from(&made.placement);
    }
    if task.status.state >= TaskState::Ready {
        wanted.set_pull_auth(made.pull_auth().cloned());
    }
    wanted != made
}

/// Clients order these lists differently, and the order has no effect.
fn sort_sets(spec: &mut TaskSpec) {
    if let Some(container) = &mut spec.container_spec {
        container.mounts.sort_by(|a, b| a.target.cmp(&b.target));
        container
            .secrets
            .sort_by(|a, b| a.secret_name.cmp(&b.secret_name));
        container
            .configs
            .sort_by(|a, b| a.config_name.cmp(&b.config_name));
        container.ulimits.sort_by(|a, b| a.name.cmp(&b.name));
        container.capability_add.sort();
        container.capability_drop.sort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_order_of_mounts_replaces_no_task() {
        let spec = |mounts: [(&str, &str); 2]| -> TaskSpec {
            let mounts =
                mounts.map(|(source, target)| json!({"Type": "volume", "Source": source, "Target": target}));
            serde_json::from_value(json!({"ContainerSpec": {"Image": "i", "Mounts": mounts}})).unwrap()
        };
        let task = Task {
            spec: spec([("aa", "/z"), ("zz", "/a")]).into(),
            ..Task::default()
        };
        let mut service = Service {
            spec_version: 2,
            ..Service::default()
        };
        service.spec.task_template = spec([("zz", "/a"), ("aa", "/z")]);
        assert!(!is_dirty(&service, &task, None));
        service.spec.task_template = spec([("zz", "/z"), ("aa", "/a")]);
        assert!(is_dirty(&service, &task, None));
    }
}
