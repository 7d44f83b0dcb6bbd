//! Fetching ahead: during an update, each node that runs an old task gets the new image before that task's turn.
//!
//! The order is not stored. Every manager derives it from the state and sends it with the old task, whose status brings the
//! result back.

use super::{differs, holds};
use crate::orchestrator::{global, update};
use crate::replacement::is_serving;
use crate::scheduler::filter::disk;
use shoal_raft_objects::{
    Availability, FeatureLevel, Node, NodeId, Service, ServiceImage, Task, TaskSpec, image_of,
};
use shoal_raft_store::State;
use std::sync::Arc;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fetch<'a> {
    Running,
    Done,
    Failed(&'a str),
}

/// Whether the service is being updated to another image than that of `old`.
fn changes_image(service: &Service, old: &Task) -> bool {
    !update::is_paused(service) && has_other_image(service, old)
}

fn has_other_image(service: &Service, old: &Task) -> bool {
    if old.spec_version == service.spec_version || service.spec.mode.is_job() {
        return false;
    }
    match service.image.as_deref() {
        Some(ServiceImage::Pending) => false,
        Some(ServiceImage::Missing(_)) => true,
        image => is_other_image(&service.spec.task_template, image, old),
    }
}

/// Whether `spec`, resolved to `image`, runs another image than `old`.
pub(crate) fn is_other_image(spec: &TaskSpec, image: Option<&ServiceImage>, old: &Task) -> bool {
    image_of(spec) != image_of(&old.spec) || differs(image, old.image.as_deref())
}

/// The node of `old`, if it can fetch the service's new image and may run it. No other node receives the new login.
pub(crate) fn node<'a>(state: &'a State, service: &Service, old: &Task) -> Option<&'a Arc<Node>> {
    if !changes_image(service, old) {
        return None;
    }
    state.node(&old.node_id).filter(|node| {
        node.description.feature_level() >= FeatureLevel::V7
            && state.managers_support(FeatureLevel::V7)
            && node.spec.availability == Availability::Active
            && disk::fault(node).is_none()
            && global::qualifies(service, node)
    })
}

/// The service of `old`, if the task's node is to fetch its image.
pub(super) fn ordered<'a>(state: &'a State, old: &Task) -> Option<&'a Arc<Service>> {
    let service = state.service(&old.service_id);
    service.filter(|service| is_serving(old) && node(state, service, old).is_some())
}

/// Whether the node must compare the `VOLUME`s of both images, even if it has the new one.
fn has_guarded_data(service: &Service, old: &Task) -> bool {
    shoal_node_core_host::data::is_guarded(&service.spec.labels) && crate::volumes::may_have_data(old)
}

/// Adds the order to the node's copy of a task.
pub(crate) fn with_order(state: &State, mut task: Arc<Task>) -> Arc<Task> {
    if let Some(service) = ordered(state, &task) {
        let mut next = Task {
            service_id: service.id.clone(),
            spec: service.spec.task_template.clone().into(),
            image: service.image.clone(),
            ..Task::default()
        };
        if has_guarded_data(service, &task) {
            next.slot = task.slot;
            (next.service.name, next.service.labels) =
                (service.spec.name.clone(), service.spec.labels.clone());
        }
        next.meta.version = service.meta.version;
        Arc::make_mut(&mut task).next = Some(Arc::new(next));
    }
    task
}

/// The nodes whose orders may change with the service. `old` is `None` if it was created or removed.
pub(crate) fn concerned_nodes(state: &State, old: Option<&Service>, new: &Service) -> Vec<NodeId> {
    let key = |service: &Service| {
        (
            service.meta.version,
            service.spec_version,
            update::is_paused(service),
        )
    };
    if old.is_some_and(|old| key(old) == key(new) && old.image == new.image) {
        return Vec::new();
    }
    state
        .tasks_of_service(&new.id)
        .filter(|task| {
            is_serving(task) && (old.is_some_and(|old| changes_image(old, task)) || changes_image(new, task))
        })
        .map(|task| task.node_id.clone())
        .collect()
}

/// How far the [`node`] of `old` has come.
pub(crate) fn progress<'a>(state: &State, service: &Service, old: &'a Task, node: &Node) -> Fetch<'a> {
    // A node may have an image that it refuses to run.
    let has_policy = || {
        state
            .cluster()
            .is_some_and(|cluster| !cluster.trust_policy.is_empty())
    };
    match old.status.fetched.as_deref() {
        Some(result) if result.version == service.meta.version => {
            result.error.as_deref().map_or(Fetch::Done, Fetch::Failed)
        }
        Some(earlier) if earlier.error.is_some() => Fetch::Running,
        _ if matches!(service.image.as_deref(), Some(ServiceImage::Missing(_))) || has_policy() => {
            Fetch::Running
        }
        _ if has_guarded_data(service, old) => Fetch::Running,
        _ if holds(node, &service.spec.task_template, service.image.as_deref()) => Fetch::Done,
        _ => Fetch::Running,
    }
}
