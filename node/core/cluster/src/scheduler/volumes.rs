//! A replica stays on the node that has its local volumes. Any other node would make empty volumes of the same names.
//!
//! The node is read off the slot's history: it is that of the last task that ran with the volume, which the reaper keeps. A slot
//! without such a task only prefers nodes that say that they have the volume.

use super::filter::platform;
use crate::constraint;
use crate::task::{by_age, is_wanted, occupies};
use crate::validate::{Invalid, invalid};
use shoal_api_types::mount::Mount;
use shoal_raft_objects::{Availability, Node, ServiceSpec, Task, TaskSpec, TaskState, VolumeStorage};
use shoal_raft_store::State;
use std::sync::Arc;

pub(crate) const LABEL: &str = "shoal.volumes.affinity";

/// What moves a replica away from its volumes.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) enum Affinity {
    /// An operator who rules the node out: by draining it, by removing it, or by a constraint.
    #[default]
    Sticky,
    /// Nothing.
    Strict,
    /// Anything, as with Docker.
    None,
}

impl Affinity {
    pub fn parse(spec: &ServiceSpec) -> Result<Self, Invalid> {
        match spec.labels.get(LABEL).map(String::as_str) {
            None | Some("sticky") => Ok(Self::Sticky),
            Some("strict") => Ok(Self::Strict),
            Some("none") => Ok(Self::None),
            Some(other) => invalid(format!(
                "invalid label {LABEL}={other}: it should be sticky, strict or none"
            )),
        }
    }

    /// As the service has it now, so that a new label releases a task that waits.
    pub fn of(state: &State, task: &Task) -> Self {
        let service = state.service(&task.service_id);
        service
            .and_then(|service| Self::parse(&service.spec).ok())
            .unwrap_or_default()
    }
}

/// The one node that a task may run on, because of a volume.
pub(crate) struct Binding {
    pub volume: String,
    /// `None` if the node was removed.
    pub node: Option<Arc<Node>>,
}

impl std::fmt::Display for Binding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let node = self.node.as_deref().map_or("a removed node", Node::display_name);
        write!(f, "volume {} is on {node}", self.volume)
    }
}

pub(crate) fn binding(state: &State, task: &Task) -> Option<Binding> {
    let affinity = Affinity::of(state, task);
    if task.slot == 0 || affinity == Affinity::None {
        return None;
    }
    let last = last_user(state.tasks_of_slot(&task.service_id, task.slot), &task.spec)?;
    let node = state.node(&last.node_id);
    // A spec does not show that a volume was made beforehand, on NFS or by a plugin. Its node does.
    let is_external = |name: &str| node.is_some_and(|node| node.holds_volume(name, VolumeStorage::External));
    let volume = local(&task.spec).find(|name| mounts(last, name) && !is_external(name))?;
    let ruled_out = node.is_none_or(|node| {
        node.spec.availability == Availability::Drain
            || !constraint::satisfies(node, &task.spec)
            || !platform::supports(node, &task.spec)
    });
    (affinity == Affinity::Strict || !ruled_out).then(|| Binding {
        volume: volume.to_owned(),
        node: node.cloned(),
    })
}

/// The newest task of a slot whose container has run with a local volume of `spec`.
pub(crate) fn last_user<'a>(
    slot: impl Iterator<Item = &'a Arc<Task>>,
    spec: &TaskSpec,
) -> Option<&'a Arc<Task>> {
    slot.filter(|task| task.status.container.is_some() && local(spec).any(|name| mounts(task, name)))
        .max_by(|a, b| by_age(a, b))
}

/// Whether `task` would start beside the task that it replaces. A node that was cut off returns with that one still running, and
/// two databases must not open the same files. A task that is held back waits for the stop on its node.
pub(super) fn still_in_use(state: &State, task: &Task, node: &Node) -> bool {
    let mut slot = state.tasks_of_slot(&task.service_id, task.slot);
    task.desired > TaskState::Ready
        && slot.any(|old| old.node_id == node.id && !is_wanted(old) && occupies(old))
}

/// How many of the task's volumes the node would have to create.
pub(super) fn missing(state: &State, task: &Task, node: &Node) -> usize {
    let missing = local(&task.spec).filter(|name| !node.holds_volume(name, VolumeStorage::Local));
    missing
        .filter(|_| Affinity::of(state, task) != Affinity::None)
        .count()
}

fn mounts(task: &Task, volume: &str) -> bool {
    local(&task.spec).any(|name| name == volume)
}

/// Names of the volumes that outlive a task and are on one node only. Templates are not expanded: within a slot the same
/// template gives the same name.
fn local(spec: &TaskSpec) -> impl Iterator<Item = &str> {
    spec.mounts()
        .filter(|mount| is_local(mount))
        .map(|mount| mount.source.as_str())
}

fn is_local(mount: &Mount) -> bool {
    let driver = mount
        .volume_options
        .as_ref()
        .and_then(|options| options.driver_config.as_ref());
    let name = &mount.source;
    let of_one_task = name.is_empty() || name.contains(".Task.ID") || name.contains(".Task.Name");
    let on_node = driver.is_none_or(|d| VolumeStorage::of(&d.name, d.options.keys()) == VolumeStorage::Local);
    mount.kind == "volume" && !of_one_task && on_node
}
