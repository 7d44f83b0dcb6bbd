//! Whether two tasks of one replica may run at the same time.
//!
//! The less a user has asked for it, the more forbids it. Host ports and resources are a matter of `scheduler::fit`.

use crate::node_loss::{self, Policy};
use crate::orchestrator::{rebalance, replica_tasks, update};
use crate::scheduler::filter::disk;
use crate::task::{is_assigned, is_desired, is_wanted};
use crate::{broken_paths, volumes};
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::{ModeKind, run_options};
use shoal_node_core_host::task::addresses::has_fixed;
use shoal_node_core_host::task::unpublished_ports::{IF_SERVER, serves_application};
use shoal_node_core_host::task::volumes::keeps_data;
use shoal_raft_objects::service::RestartCondition;
use shoal_raft_objects::{Service, ServiceSpec, Task};
use shoal_raft_store::State;

/// Whether the successor of `old` starts before that stops, if there is room for both.
pub(crate) fn starts_first(state: &State, old: &Task) -> bool {
    state.service(&old.service_id).is_some_and(|service| {
        let may_be_singleton = service.spec.labels.contains_key(IF_SERVER) && !serves_application(old);
        let is_requested = (update::UpdatePolicy::of(service).start_first && !may_be_singleton)
            || rebalance::handover(service).is_some_and(|handover| handover.old == old.id);
        (is_requested || overlaps_on_hung_disk(state, old) || overlaps_on_faulty_node(state, old))
            && !has_fixed(&old.spec)
            && !has_fixed(&service.spec.task_template)
            && old.lease.is_none()
            && Policy::of(&service.spec).lease().is_none()
            && !volumes::is_exclusive(state, old)
    })
}

/// Whether the spec alone allows a second task of a replica unasked. [`starts_first`] also judges the data of each task.
pub fn may_overlap(spec: &ServiceSpec) -> bool {
    let service = Service {
        spec: spec.clone(),
        ..Service::default()
    };
    unasked_obstacle(&State::default(), &service).is_none()
}

/// Whether the leader may start a second task beside `task` unasked.
pub(super) fn allows_second(state: &State, service: &Service, task: &Task) -> bool {
    // An update may have removed the task's data from the service.
    let has_other_data = task.spec.mounts().ne(service.spec.task_template.mounts());
    !has_other_data && unasked_obstacle(state, service).is_none()
}

/// Whether a global service may start on another node while `old` runs on the one that it leaves.
pub(crate) fn may_leave_last(state: &State, service: &Service, old: &Task) -> bool {
    let mut replicated = service.clone();
    replicated.spec.mode = Default::default();
    starts_first(state, old) || allows_second(state, &replicated, old)
}

/// Whether `old` is on a hung disk, where its stop may never end, and its successor may run beside it.
pub(super) fn overlaps_on_hung_disk(state: &State, old: &Task) -> bool {
    state.node(&old.node_id).is_some_and(|node| disk::is_hung(node)) && may_run_beside(state, old)
}

/// Whether `old` is on a full disk or at a broken path, and has a successor on another node that may run beside it.
fn overlaps_on_faulty_node(state: &State, old: &Task) -> bool {
    let is_elsewhere = |new: &Task| is_wanted(new) && is_assigned(new) && new.node_id != old.node_id;
    state
        .node(&old.node_id)
        .is_some_and(|node| disk::fault(node).is_some() || broken_paths::has_any(state, &node.id))
        && replica_tasks(state, old).any(|new| is_elsewhere(new) && new.spec_version == old.spec_version)
        && may_run_beside(state, old)
}

/// Whether a successor may start unasked while `old` may still run.
pub(super) fn may_run_beside(state: &State, old: &Task) -> bool {
    // The service no longer speaks for a task that is stopping, or has an earlier spec.
    !has_volume_data(old)
        && old.lease.is_none()
        && !has_fixed(&old.spec)
        && !volumes::is_exclusive(state, old)
        && state
            .service(&old.service_id)
            .is_some_and(|service| allows_second(state, service, old))
}

fn has_volume_data(task: &Task) -> bool {
    let container = task.status.container.as_ref();
    container.is_some_and(|container| keeps_data(task, container))
}

/// Why the leader may not start a second task of a replica unasked.
pub(crate) fn unasked_obstacle(state: &State, service: &Service) -> Option<String> {
    let policy = service.spec.task_template.restart_policy.as_ref();
    match policy.map(|policy| policy.condition()) {
        Some(RestartCondition::None) => Some("its restart condition is none".into()),
        _ => obstacle(state, service),
    }
}

/// Why no replica may run on a second node, beside its task on the first.
pub(crate) fn obstacle(state: &State, service: &Service) -> Option<String> {
    if !matches!(service.spec.mode.kind(), ModeKind::Replicated { .. }) {
        return Some("it is not a replicated service".into());
    }
    if Policy::of(&service.spec) != Policy::Replace {
        return Some(format!(
            "its label {} allows no replica to run on two nodes",
            node_loss::LABEL
        ));
    }
    let spec = &service.spec.task_template;
    if let Some(volume) = volumes::sources(spec).next() {
        return Some(format!(
            "its replicas stay with their volume {volume}; see `shoal service move`"
        ));
    }
    if let Some(owner) = volumes::network_owner(spec) {
        return Some(format!("it uses the network of {owner}"));
    }
    if has_fixed(spec) {
        return Some("its fixed address fits one task only; see `shoal service move`".into());
    }
    let mut others = state.services().iter();
    if let Some(user) =
        others.find(|other| volumes::network_owner(&other.spec.task_template) == Some(&service.spec.name))
    {
        return Some(format!("{} uses its network", user.spec.name));
    }
    if let Some(volume) = shoal_api_types::labels::ServiceOptions::of(&service.spec.labels).follow {
        return Some(format!("it follows the volume {volume}"));
    }
    let settings = run_options::settings(spec).unwrap_or_default();
    if let Some(bound) = settings
        .iter()
        .find(|setting| setting.option.kind == run_options::Kind::PublishAddress)
    {
        return Some(format!("it publishes a port on {} of its node", bound.value));
    }
    let mut tasks = state.tasks_of_service(&service.id);
    if tasks.any(|task| is_desired(task) && has_volume_data(task)) {
        return Some("its replicas may keep data in a volume, such as a VOLUME of the image".into());
    }
    // Also on shared storage, where the old and the new task would write the same files.
    let mut writable = spec.mounts().filter(|mount| !mount.read_only);
    let mount = writable.find(|mount| !matches!(mount.kind, MountType::Tmpfs | MountType::Image))?;
    Some(format!(
        "its replicas may keep data in the mount at {}",
        mount.target
    ))
}
