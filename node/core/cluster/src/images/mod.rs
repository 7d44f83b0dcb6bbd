//! One version of a service is one image: which nodes are queried for a name, what it resolves to, which images nodes must
//! keep, and how the result is shown. The manager sends the queries.

pub(crate) mod ahead;
mod describe;
mod needed;
mod resolve;
mod revived;
pub mod spares;
#[cfg(test)]
mod tests;

pub use describe::describe;
pub use needed::{needed_by_node, needed_by_services, needed_by_specs};
pub use resolve::Resolution;
pub use revived::{Revived, revived};

use crate::keys::{Key, may_receive};
use crate::scheduler::filter::platform::runs_architecture;
use crate::{constraint, mesh};
use shoal_raft_objects::{
    Availability, FeatureLevel, Node, NodeState, Role, Service, ServiceImage, Task, TaskSpec, TaskState,
    image_of,
};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Workers that are queried in a cluster that is no full mesh.
const WORKERS_MAX: usize = 16;

/// Whether the name can stand for one image only: it has a digest, or is a full id.
pub fn is_exact(name: &str) -> bool {
    name.contains('@') || id_digits(name).is_some_and(|digits| digits.len() == 64)
}

/// The hexadecimal digits of a name that may be an id.
pub fn id_digits(name: &str) -> Option<&str> {
    let name = shoal_node_core_host::task::image_name(name);
    let digits = name.strip_prefix("sha256:").unwrap_or(name);
    let is_hex = digits.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    (is_hex && (12..=64).contains(&digits.len())).then_some(digits)
}

/// Whether the node may change services. No other node has a say in what a name means.
fn is_trusted(state: &State, node: &Node) -> bool {
    may_receive(state, &node.id, Key::Control)
}

fn is_up(node: &Node) -> bool {
    node.status.state != NodeState::Down
}

fn may_run(node: &Node, spec: &TaskSpec) -> bool {
    is_up(node) && node.spec.availability != Availability::Drain && constraint::satisfies(node, spec)
}

/// The nodes whose images count for `name`. A large cluster queries its managers and a few workers known to have the name.
pub fn nodes_to_query<'a>(state: &'a State, name: &str) -> Vec<&'a Arc<Node>> {
    let counts = |node: &&Arc<Node>| is_up(node) && is_trusted(state, node);
    let nodes = state.nodes().iter().filter(counts);
    if mesh::is_full(state) {
        return nodes.collect();
    }
    let workers = nodes.filter(|node| node.role == Role::Worker && node.holds_image(name));
    let managers = state.managers().filter(counts);
    managers.chain(workers.take(WORKERS_MAX)).collect()
}

/// Nodes that may query the registry if the leader cannot. The query carries the service's login, so they are nodes that could
/// receive it with a task anyway.
pub fn registry_clients<'a>(state: &'a State, spec: &'a TaskSpec) -> impl Iterator<Item = &'a Arc<Node>> {
    state.nodes().iter().filter(move |node| {
        is_trusted(state, node) && node.description.feature_level() >= FeatureLevel::V2 && may_run(node, spec)
    })
}

/// Whether the task has another image than the service's resolved one. A task without any image has nothing to replace.
pub(crate) fn differs(service: Option<&ServiceImage>, task: Option<&ServiceImage>) -> bool {
    let Some((service, resolved)) = service.and_then(|image| Some((image, image.resolved()?))) else {
        return false;
    };
    task.map_or(!resolved.adopted, |own| {
        own.resolved().is_some() && !own.same_content(service)
    })
}

/// For a task that was made while its image was missing: the image that its service has been resolved to since.
pub(crate) fn found_since(state: &State, task: &Task) -> Option<Arc<ServiceImage>> {
    if task.image.as_deref()?.resolved().is_some() {
        return None;
    }
    let service = state.service(&task.service_id)?;
    let spec = &service.spec.task_template;
    let same_version = image_of(spec) == image_of(&task.spec) && spec.force_update == task.spec.force_update;
    let image = service.image.clone();
    image.filter(|image| same_version && image.resolved().is_some())
}

/// For a version without a resolved image: one running task for each architecture, whose image can stand for the version.
pub fn tasks_to_adopt<'a>(state: &'a State, service: &'a Service) -> Vec<(&'a Arc<Task>, &'a Arc<Node>)> {
    if service.image.is_some() || is_exact(image_of(&service.spec.task_template)) {
        return Vec::new();
    }
    let mut chosen = BTreeMap::new();
    for task in state.tasks_of_service(&service.id) {
        if let Some(node) = state.node(&task.node_id)
            && task.status.state == TaskState::Running
            && is_up(node)
            && is_trusted(state, node)
            && node.description.feature_level() >= FeatureLevel::V2
            && !crate::orchestrator::is_dirty(service, task, Some(node))
        {
            chosen
                .entry(&node.description.architecture)
                .or_insert((task, node));
        }
    }
    chosen.into_values().collect()
}

/// Whether the node is known to have the task's image.
pub(crate) fn is_held(task: &Task, node: &Node) -> bool {
    holds(node, &task.spec, task.image.as_deref())
}

fn holds(node: &Node, spec: &TaskSpec, image: Option<&ServiceImage>) -> bool {
    match image.and_then(ServiceImage::resolved) {
        Some(image) => image.references().any(|reference| node.holds_image(reference)),
        None => node.holds_image(image_of(spec)),
    }
}

/// An agent of an earlier build ignores `Task::image`, so its copy of the task names the digest or the id in the spec.
pub(crate) fn for_agent(state: &State, mut task: Arc<Task>) -> Arc<Task> {
    let Some(image) = task.image.as_deref().and_then(ServiceImage::resolved) else {
        return task;
    };
    let node = state.node(&task.node_id);
    let Some(node) = node.filter(|node| node.description.feature_level() < FeatureLevel::V2) else {
        return task;
    };
    let own = image
        .platforms
        .iter()
        .find(|own| runs_architecture(node, &own.architecture) && !image.is_from_registry(own));
    let exact = match own.or(image.platforms.first().filter(|_| image.digest.is_empty())) {
        Some(own) => own.id.clone(),
        None => format!("{}@{}", image_of(&task.spec), image.digest),
    };
    if let Some(container) = &mut Arc::make_mut(&mut Arc::make_mut(&mut task).spec).container_spec {
        container.image = exact;
    }
    task
}
