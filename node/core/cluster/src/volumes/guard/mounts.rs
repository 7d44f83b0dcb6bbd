//! The data that a version of a service has at each path, and the nodes that store it.

use crate::constraint;
use crate::task::by_age;
use crate::volumes::{VolumeName, prototypes, records};
use shoal_api_types::event::STACK;
use shoal_api_types::mount::{Mount, MountType};
use shoal_node_core_host::data::{Location, absolute, bound_device, host_path, repository};
use shoal_node_core_host::task::volume_name;
use shoal_raft_objects::{CopyState, NodeId, Service, ServiceSpec, Task, TaskSpec, TaskState, image_of};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub(super) fn stack(spec: &ServiceSpec) -> Option<&String> {
    spec.labels.get(STACK)
}

pub(super) fn is_same_program(a: &ServiceSpec, b: &ServiceSpec) -> bool {
    repository(image_of(&a.task_template)) == repository(image_of(&b.task_template))
}

pub(super) fn driver_option<'a>(mount: &'a Mount, key: &str) -> Option<&'a str> {
    let options = &mount.volume_options.as_ref()?.driver_config.as_ref()?.options;
    options.get(key).map(String::as_str)
}

/// None unless the files outlive a task. `source` is the mount's, with its template expanded.
pub(super) fn locate(mount: &Mount, source: &str) -> Option<Location> {
    let is_temporary = [".Task.ID", ".Task.Name"]
        .iter()
        .any(|field| mount.source.contains(field))
        || driver_option(mount, "type") == Some("tmpfs");
    if is_temporary || !matches!(mount.kind, MountType::Volume | MountType::Bind) {
        return None;
    }
    let subpath = mount
        .volume_options
        .as_ref()
        .map_or("", |options| &options.subpath);
    Some(Location::of(bound_device(mount).unwrap_or(source))?.join(subpath))
}

/// The innermost mount that covers `path`, and the rest of the path.
pub(super) fn covering<'a, 'p>(spec: &'a TaskSpec, path: &'p str) -> Option<(&'a Mount, &'p str)> {
    let all = spec.mounts().filter_map(|mount| {
        Some((
            mount,
            Path::new(path)
                .strip_prefix(absolute(&mount.target))
                .ok()?
                .to_str()?,
        ))
    });
    all.min_by_key(|(_, rest)| rest.len())
}

/// A replica on a node, for which templates can be expanded.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Placed {
    pub slot: u64,
    pub node: NodeId,
}

impl Placed {
    pub fn of(task: &Task) -> Self {
        Self {
            slot: task.slot,
            node: task.node_id.clone(),
        }
    }

    pub fn locate(&self, state: &State, spec: &ServiceSpec, mount: &Mount) -> Option<Location> {
        if !mount.source.contains("{{") {
            return locate(mount, &mount.source);
        }
        let mut task = Task {
            service_id: state
                .service_named(&spec.name)
                .map_or("new".into(), |service| service.id.clone()),
            slot: self.slot,
            node_id: self.node.clone(),
            ..Task::default()
        };
        (task.service.name, task.service.labels) = (spec.name.clone(), spec.labels.clone());
        let hostname = state
            .node(&self.node)
            .map_or("", |node| &node.description.hostname);
        locate(mount, &volume_name(&task, hostname, &mount.source)?)
    }

    pub fn data_at(&self, state: &State, spec: &ServiceSpec, path: &str) -> Option<Location> {
        let (mount, rest) = covering(&spec.task_template, path)?;
        Some(self.locate(state, spec, mount)?.join(rest))
    }
}

pub(super) fn has_mount(spec: &TaskSpec, mount: &Mount) -> bool {
    let data = locate(mount, &mount.source);
    spec.mounts()
        .any(|own| own.target == mount.target && locate(own, &own.source) == data)
}

pub(super) fn has_started(task: &Task) -> bool {
    task.status.container.is_some() || task.status.state == TaskState::Starting
}

/// The replicas that have data in one of the service's mounts.
pub(super) fn replicas(state: &State, service: &Service, mount: &Mount) -> BTreeSet<Placed> {
    let mut started: Vec<_> = state
        .tasks_of_service(&service.id)
        .filter(|task| has_started(task))
        .collect();
    started.retain(|task| has_mount(&task.spec, mount));
    started.sort_by(|a, b| by_age(a, b));
    // The last of each slot, or of each node for a global service.
    let last = started.iter().map(|task| {
        (
            (task.slot, (task.slot == 0).then_some(&task.node_id)),
            Placed::of(task),
        )
    });
    let mut all: BTreeSet<Placed> = last.collect::<BTreeMap<_, _>>().into_values().collect();
    // The records outlive tasks, and follow moves and restores.
    for task in prototypes(state, &service.spec) {
        let volumes = VolumeName::all(&task, &task.spec);
        let path = host_path(mount).unwrap_or(&mount.source);
        for name in volumes.iter().filter_map(VolumeName::fixed).chain([path]) {
            for copy in records::named(state, name).filter(|copy| copy.state == CopyState::Current) {
                let placed = Placed {
                    slot: task.slot,
                    node: copy.node.clone(),
                };
                let is_own = copy
                    .members
                    .iter()
                    .any(|member| member.service == service.spec.name)
                    || copy.last_user.as_ref().is_some_and(|user| {
                        user.service == service.spec.name || Some(&user.stack) == stack(&service.spec)
                    });
                if is_own
                    && placed
                        .locate(state, &service.spec, mount)
                        .is_some_and(|data| data.split().0 == name)
                {
                    all.insert(placed);
                }
            }
        }
    }
    // Earlier releases recorded a host path only in a group.
    if all.is_empty() && state.tasks_of_service(&service.id).next().is_none() {
        let nodes = state.nodes().iter();
        let nodes = nodes
            .filter(|node| node.is_schedulable() && constraint::satisfies(node, &service.spec.task_template));
        all.extend(nodes.map(|node| Placed {
            slot: 1,
            node: node.id.clone(),
        }));
    }
    all
}
