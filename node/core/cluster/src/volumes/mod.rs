//! Where the data of replicas is, and the two rules that protect it.
//!
//! Each node's copy of a local volume has a record. A strict replica starts only on the current copy of data that exists
//! ([`placement`]), and only beside writers with which it declares to share it ([`writers`]). Other replicas find their data by the
//! same records, but do not always wait for it, unless they are its [`sole`] writer in a stack.
//!
//! The leader's step keeps the [`records`] in line with the tasks. The manager adds what the nodes report in a [`survey`], and
//! answers a deploy with a [`plan()`]. The [`Guard`] refuses changes that would break these rules.

mod copies;
mod guard;
mod inputs;
mod names;
pub(crate) mod pins;
mod placement;
mod plan;
pub(crate) mod pre_start;
pub mod records;
pub(crate) mod rejoined;
mod removal;
pub mod restore;
pub mod restore_hold;
mod sole;
pub mod survey;
#[cfg(test)]
mod tests;
mod writers;

pub(crate) use copies::is_external;
pub use guard::{DERIVED_SHARING, Guard, Sharing, successors, undeclared_sharing};
pub(crate) use guard::{is_copy, layout, rollback_obstacle};
pub use names::is_local;
pub(crate) use names::{VolumeName, sources};
pub use pins::{has_loopback_port, port_pin, release_port_pins};
pub(crate) use placement::{
    Binding, binding, describe, excluded, is_misplaced, is_ruled_out, last_user, preferred,
};
pub use plan::{note_silent_nodes, plan, warnings};
pub use removal::before_removal;
pub(crate) use shoal_api_types::labels::Affinity;
pub use shoal_node_core_host::data::{data_folder, is_system_path};
pub(crate) use sole::{must_stay, written};
pub(crate) use writers::{conflict, is_exclusive, obstacle};

use shoal_api_types::event::STACK;
use shoal_api_types::labels::{NETWORK_OF, ServiceOptions};
use shoal_api_types::swarm::ModeKind;
use shoal_node_core_host::data::host_path;
use shoal_raft_objects::{Annotations, NodeId, ServiceSpec, Task, TaskSpec};
use shoal_raft_store::State;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

/// A task with its service's settings as they are now, so that a new label releases a task that waits.
struct Replica<'a> {
    state: &'a State,
    task: &'a Task,
    /// None if the service was removed.
    spec: Option<&'a ServiceSpec>,
    options: ServiceOptions<'a>,
    /// By volume, the node on which the slot last ran with it.
    history: OnceCell<BTreeMap<String, &'a NodeId>>,
}

impl<'a> Replica<'a> {
    fn of(state: &'a State, task: &'a Task) -> Self {
        Self::with(
            state,
            task,
            state.service(&task.service_id).map(|service| &service.spec),
        )
    }

    fn with(state: &'a State, task: &'a Task, spec: Option<&'a ServiceSpec>) -> Self {
        let labels = spec.map_or(&task.service.labels, |spec| &spec.labels);
        Self {
            state,
            task,
            spec,
            options: ServiceOptions::of(labels),
            history: OnceCell::new(),
        }
    }

    fn is_strict(&self) -> bool {
        self.options.affinity == Affinity::Strict
    }

    fn is_job(&self) -> bool {
        self.spec
            .map_or(self.task.job_iteration.is_some(), |spec| spec.mode.is_job())
    }

    /// Whether the service has one copy of a volume, rather than one for each replica.
    fn has_one_copy(&self) -> bool {
        let is_scaled =
            |spec: &ServiceSpec| matches!(spec.mode.kind(), ModeKind::Replicated { replicas: 2.. });
        self.options.group.is_some() || !self.spec.is_some_and(is_scaled)
    }

    fn stack(&self) -> &str {
        self.task.service.labels.get(STACK).map_or("", String::as_str)
    }
}

pub(crate) fn affinity(state: &State, task: &Task) -> Affinity {
    Replica::of(state, task).options.affinity
}

/// The volumes and host paths whose place concerns the task.
pub(crate) fn names(state: &State, task: &Task) -> Vec<VolumeName> {
    Replica::of(state, task).names()
}

/// Like `names()`, with the task's writable host paths also outside of a group.
pub(crate) fn names_and_paths(state: &State, task: &Task) -> Vec<VolumeName> {
    Replica::of(state, task).names_and_paths()
}

/// The names whose absence can make the task wait.
pub(crate) fn awaited(state: &State, task: &Task) -> Vec<VolumeName> {
    Replica::of(state, task).awaited()
}

/// Like `names_and_paths()` for a replica of `spec`, each with its path in the container if the spec has one.
pub(crate) fn targets(state: &State, spec: &ServiceSpec, slot: u64) -> Vec<(VolumeName, String)> {
    let task = prototype(state, spec, slot);
    let mut volumes = task.spec.mounts().filter(|mount| is_local(mount));
    // The names of the spec's volumes come first, in its order.
    let names = Replica::with(state, &task, Some(spec))
        .names_and_paths()
        .into_iter();
    let targets = names.map(|name| {
        let bind = || {
            task.spec
                .mounts()
                .find(|mount| name.is_path() && name.fixed() == host_path(mount))
        };
        let target = volumes.next().or_else(bind).map(|mount| mount.target.clone());
        (name, target.unwrap_or_default())
    });
    targets.collect()
}

/// The nodes that have the replica's data under `name`, or may have it.
pub(crate) fn holders(state: &State, task: &Task, name: &VolumeName) -> Vec<NodeId> {
    Replica::of(state, task).place(name).nodes()
}

/// Whether the task's node depends on the nodes that other tasks get in the same step.
pub(crate) fn depends_on_others(state: &State, task: &Task) -> bool {
    let replica = Replica::of(state, task);
    network_owner(&task.spec).is_some()
        || ((replica.is_strict() || replica.options.group.is_some()) && !replica.names().is_empty())
}

/// The service whose network namespace the task joins.
pub(crate) fn network_owner(spec: &TaskSpec) -> Option<&str> {
    spec.container_spec
        .as_ref()?
        .labels
        .get(NETWORK_OF)
        .map(String::as_str)
}

/// The volumes whose directory a service binds, now or after a rollback. The nodes' data roots are unknown, so any root counts.
pub fn bound_by_path(state: &State) -> BTreeSet<String> {
    let specs = state
        .services()
        .iter()
        .flat_map(|service| service.previous_spec.iter().chain([&service.spec]));
    let mut names = BTreeSet::new();
    for mount in specs.flat_map(|spec| spec.task_template.mounts()) {
        let parts = mount.source.split('/').filter(|part| !matches!(*part, "" | "."));
        // The path may end at the volume's name.
        let parts: Vec<&str> = parts.chain(["_data"]).collect();
        for window in parts.windows(3) {
            if let ["volumes", name, "_data"] = window {
                names.insert((*name).to_owned());
            }
        }
    }
    names
}

/// A cheap test that is false for most tasks without data.
pub(crate) fn may_have_data(task: &Task) -> bool {
    let container = task.status.container.as_ref();
    task.spec.mounts().next().is_some() || container.is_some_and(|container| container.writes_volume)
}

/// A task for each replica that `spec` has or would get, up to a bound. A service at 0 replicas still has its data.
fn prototypes(state: &State, spec: &ServiceSpec) -> Vec<Task> {
    const REPLICAS_MAX: u64 = 256;
    const MOUNTS_MAX: u64 = 4_096;
    let max = (MOUNTS_MAX / spec.task_template.mounts().count().max(1) as u64).clamp(1, REPLICAS_MAX);
    let count = match spec.mode.kind() {
        ModeKind::Replicated { replicas } => replicas,
        ModeKind::ReplicatedJob { total, .. } => total,
        ModeKind::Global | ModeKind::GlobalJob => return Vec::new(),
    };
    let id = state.service_named(&spec.name).map(|service| service.id.clone());
    let wanted = id.iter().flat_map(|id| state.tasks_of_service(id));
    let wanted = wanted.filter(|task| crate::is_wanted(task));
    let taken: BTreeSet<u64> = wanted.map(|task| task.slot).collect();
    let free = (1..).filter(|slot| !taken.contains(slot));
    let first = prototype(state, spec, 1);
    let slots = taken.iter().copied().chain(free);
    let slots = slots.take(count.clamp(1, max) as usize);
    slots
        .map(|slot| Task {
            slot,
            ..first.clone()
        })
        .collect()
}

fn prototype(state: &State, spec: &ServiceSpec, slot: u64) -> Task {
    Task {
        // Attached containers have the empty id.
        service_id: state
            .service_named(&spec.name)
            .map_or_else(|| "new".into(), |service| service.id.clone()),
        service: Annotations {
            name: spec.name.clone(),
            labels: spec.labels.clone(),
        },
        slot,
        spec: spec.task_template.clone().into(),
        ..Task::default()
    }
}
