//! The replicas and jobs that have data on a node, by its records: the members of its data sets.

use super::groups::{Data, Links, take_group};
use crate::moves::{Reserved, pinned_node};
use crate::task::{by_age, is_assigned, is_over, is_wanted, prototype};
use crate::volumes::{self, VolumeName, is_external, is_local, is_system_path, records};
use shoal_api_types::labels::ServiceOptions;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::data::host_path;
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{Companion, CopyState, Node, NodeId, Service, ServiceId, Task};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A replica or a job, as seen from one node.
pub(crate) struct Member {
    pub service: Arc<Service>,
    /// The task that it would get next. Its slot is the member's.
    pub next: Task,
    pub wanted: Option<Arc<Task>>,
    /// The wanted task is on the node.
    pub is_here: bool,
    /// Its volumes and host paths whose current copy is on the node.
    pub data: Vec<VolumeName>,
}

impl Member {
    pub fn of(state: &State, service: &Arc<Service>, slot: u64, node: &Node) -> Self {
        Self::with_next(state, service, next_task(state, service, slot), node)
    }

    pub fn with_next(state: &State, service: &Arc<Service>, next: Task, node: &Node) -> Self {
        let slot = next.slot;
        let wanted = wanted_task(state, &service.id, slot).cloned();
        let placed = wanted.as_deref().and_then(|task| {
            pinned_node(state, task).or(Some(&task.node_id).filter(|node| !node.is_empty()))
        });
        let is_here = placed == Some(&node.id);
        let mut data: Vec<VolumeName> = Vec::new();
        for task in wanted.as_deref().into_iter().chain([&next]) {
            for name in volumes::names(state, task) {
                let is_on_node = match placed {
                    Some(_) if name.mounted && !name.generated => is_here,
                    _ => volumes::holders(state, task, &name) == [node.id.clone()],
                };
                if is_on_node && !is_external(state, &name, &node.id) && !name.is_among(&data) {
                    data.push(name);
                }
            }
        }
        Self {
            service: service.clone(),
            next,
            wanted,
            is_here,
            data,
        }
    }

    pub fn id(&self) -> Companion {
        Companion {
            service: self.service.id.clone(),
            slot: self.next.slot,
        }
    }

    pub fn name(&self) -> String {
        format!("{}.{}", self.service.spec.name, self.next.slot)
    }

    pub fn options(&self) -> ServiceOptions<'_> {
        ServiceOptions::of(&self.service.spec.labels)
    }

    pub fn is_job(&self) -> bool {
        self.service.spec.mode.is_job()
    }

    pub fn uses(&self, volume: &str, node: &Node) -> bool {
        self.data.iter().any(|name| name.on(node) == volume)
    }

    pub fn host_path(&self, state: &State, node: &Node) -> Option<String> {
        self.host_paths(state, node).into_iter().next()
    }

    /// The host paths with data on `node`.
    pub fn host_paths(&self, state: &State, node: &Node) -> Vec<String> {
        let binds = self
            .next
            .spec
            .mounts()
            .filter(|mount| mount.kind == MountType::Bind && !mount.read_only);
        let binds = binds.map(|mount| mount.source.trim_end_matches('/').to_owned());
        let followed = self
            .data
            .iter()
            .filter(|name| name.is_path())
            .map(|name| name.on(node).into_owned());
        let paths = binds.chain(followed).filter(|path| {
            let recorded = records::get(state, path, &node.id).map(|record| record.state);
            !is_system_path(path)
                && !self.options().is_shared_path(path)
                && recorded != Some(CopyState::External)
                && (self.is_here || recorded != Some(CopyState::Reserved))
        });
        paths.collect()
    }

    /// Describes the writable mounts that are neither local volumes nor among the folders `saved`.
    pub fn uncovered(&self, state: &State, node: &NodeId, saved: &[String]) -> Vec<String> {
        let (options, task) = (self.options(), &self.next);
        let writable = || task.spec.mounts().filter(|mount| !mount.read_only);
        let omitted =
            writable().filter(|mount| saved.iter().all(|path| host_path(mount) != Some(path.as_str())));
        let described = omitted.filter_map(|mount| match (&mount.kind, mount.source.as_str()) {
            (MountType::Bind, path) if !is_system_path(path) && !options.is_shared_path(path) => {
                Some(format!("host path {path}"))
            }
            (MountType::Volume, "") if options.compose && !self.is_job() => None,
            (MountType::Volume, "") => Some(format!("anonymous volume at {}", mount.target)),
            (MountType::Volume, name) if !is_local(mount) => Some(format!("volume {name}")),
            _ => None,
        });
        let mut all: Vec<String> = described.collect();
        let names = volumes::names(state, task).into_iter();
        let external = names.filter(|name| name.writes && !name.is_path() && is_external(state, name, node));
        all.extend(external.map(|name| format!("volume {}", name.at(state, node))));
        // A node reports only whether a container writes to any volume.
        let container = self
            .wanted
            .as_ref()
            .and_then(|task| task.status.container.as_ref());
        if container.is_some_and(|own| own.writes_volume && own.generated_volumes.is_empty())
            && writable().all(|mount| mount.kind != MountType::Volume)
        {
            all.push(format!("anonymous volume of the image of {}", task.service.name));
        }
        all
    }

    fn links(&self) -> Links<'_> {
        let data = self.data.iter().map(|name| Data {
            name: name.key(),
            // A path is among the data only if it is written or followed.
            writes: name.writes || name.is_path(),
            is_device: false,
        });
        let is_elsewhere = !self.is_here && self.wanted.as_deref().is_some_and(is_assigned);
        Links::of_replica(&self.service.spec, data.collect(), is_elsewhere)
    }
}

/// Whether the records count this copy of a volume as usable data.
pub(crate) fn has_data(state: &State, name: &str, node: &NodeId) -> bool {
    records::get(state, name, node)
        .is_some_and(|copy| matches!(copy.state, CopyState::Current | CopyState::Found) && !copy.missing)
}

/// Only the id is known of a removed node.
pub(crate) fn node_or_removed(state: &State, id: &NodeId) -> Arc<Node> {
    let removed = || Node {
        id: id.clone(),
        ..Node::default()
    };
    state.node(id).cloned().unwrap_or_else(|| removed().into())
}

/// The task that a replica would get next, without an id.
pub(crate) fn next_task(state: &State, service: &Service, slot: u64) -> Task {
    let mut next = prototype(state, service);
    (next.slot, next.image) = (slot, service.image.clone());
    next.service.name.clone_from(&service.spec.name);
    next.service.labels.clone_from(&service.spec.labels);
    next
}

/// The newest wanted task of a replica, other than a staged one or the standby of a move. For a job, only one that has not ended.
pub(crate) fn wanted_task<'a>(state: &'a State, service: &ServiceId, slot: u64) -> Option<&'a Arc<Task>> {
    let reserved = Reserved::of(state, service);
    let wanted = state.tasks_of_slot(service, slot).filter(|task| {
        is_wanted(task)
            && crate::replacement::predecessor(state, task).is_none()
            && !reserved.moves.contains(&task.move_id)
            && !(task.job_iteration.is_some() && is_over(task))
    });
    state.task(&wanted.max_by(|a, b| by_age(a, b))?.id)
}

/// Everything that may belong to a group on one node.
pub(crate) struct Site {
    pub members: Vec<Member>,
}

impl Site {
    pub fn of(state: &State, node: &Node) -> Self {
        Self::among(state, node, state.services().iter())
    }

    pub fn among<'a>(state: &State, node: &Node, services: impl Iterator<Item = &'a Arc<Service>>) -> Self {
        // A replica that was scaled away is known by the records of its volumes.
        let mut former: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
        let records = state.volumes().iter().filter(|record| record.node == node.id);
        for user in records.filter_map(|record| record.last_user.as_ref()) {
            former.entry(&user.service).or_default().insert(user.slot);
        }
        let mut members = Vec::new();
        for service in services {
            if matches!(service.spec.mode.kind(), ModeKind::Global | ModeKind::GlobalJob) {
                continue;
            }
            let tasks = state.tasks_of_service(&service.id).filter(|task| is_wanted(task));
            let tasks = tasks.filter(|task| task.node_id == node.id || !is_assigned(task));
            let mut slots: BTreeSet<u64> = tasks.map(|task| task.slot).collect();
            slots.extend(former.get(service.spec.name.as_str()).into_iter().flatten());
            slots.insert(1);
            let has_wanted = state
                .tasks_of_service(&service.id)
                .any(|task| is_wanted(task) && !is_over(task));
            for slot in slots {
                let mut member = Member::of(state, service, slot, node);
                // The other replicas speak for a volume that they share with one that is gone.
                if has_wanted && member.wanted.is_none() && !member.is_job() {
                    member.data.retain(|name| name.per_replica);
                }
                if member.wanted.is_some() || !member.data.is_empty() || (slot == 1 && !has_wanted) {
                    members.push(member);
                }
            }
        }
        Self { members }
    }

    /// `first`, and all members that are linked to it, also through others.
    pub fn group<'s>(&'s self, first: &'s Member) -> Vec<&'s Member> {
        let others = self.members.iter().filter(|member| member.id() != first.id());
        let mut others = others.map(|member| (member, member.links())).collect();
        let group = take_group((first, first.links()), &mut others, |a, b| a.1.reaches(&b.1));
        group.into_iter().map(|(member, _)| member).collect()
    }
}
