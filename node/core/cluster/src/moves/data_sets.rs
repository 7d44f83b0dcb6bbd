//! The volumes that are captured together, for a backup or a standby copy: those that would move together.

use super::group::{Member, Site, next_task};
use crate::task::{is_over, is_wanted};
use crate::volumes::{self, is_external, is_local, is_system_path, network_owner, records};
use shoal_api_types::labels::{ServiceOptions, Shared};
use shoal_api_types::mount::MountType;
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{CopyState, Node, NodeId, Service};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The data of one replica, or of its whole group.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct DataSet {
    /// Service names and slots, sorted.
    pub members: Vec<(String, u64)>,
    /// The lowest slot that the queried service has in it.
    pub slot: u64,
    /// It may be down or removed. `None` if there is no data yet, or no single node is known to have it.
    pub node: Option<NodeId>,
    /// The local volumes that exist, by their names on the node, sorted.
    pub volumes: Vec<String>,
    /// Descriptions of the other writable mounts.
    pub uncovered: Vec<String>,
}

/// The data sets of a stored service, also while it has no tasks. A global service has none.
pub fn data_sets(state: &State, service: &Service) -> Vec<DataSet> {
    let is_global = matches!(service.spec.mode.kind(), ModeKind::Global | ModeKind::GlobalJob);
    let Some(service) = state.service(&service.id).filter(|_| !is_global) else {
        return Vec::new();
    };
    let linkable = linkable(state, service);
    let (mut sets, mut sites, mut seen) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
    for slot in slots(state, service) {
        if seen.contains(&(service.spec.name.clone(), slot)) {
            continue;
        }
        let id = locate(state, service, slot);
        let node = node_or_removed(state, &id.clone().unwrap_or_default());
        let first = Member::of(state, service, slot, &node);
        let group = match id.as_ref().filter(|_| !linkable.is_empty()) {
            Some(id) => sites
                .entry(id.clone())
                .or_insert_with(|| Site::among(state, &node, linkable.iter().copied()))
                .group(&first),
            None => vec![&first],
        };
        let names = group.iter().flat_map(|member| &member.data);
        let names = names
            .filter(|name| !name.is_path())
            .map(|name| name.on(&node).into_owned());
        let set = DataSet {
            members: sorted(
                group
                    .iter()
                    .map(|member| (member.service.spec.name.clone(), member.next.slot)),
            ),
            slot,
            node: id,
            volumes: sorted(names.filter(|name| has_data(state, name, &node.id))),
            uncovered: sorted(group.iter().flat_map(|member| uncovered(state, member, &node.id))),
        };
        seen.extend(set.members.iter().cloned());
        sets.push(set);
    }
    sets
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

/// Whether the service's own spec can make it part of another service's group.
pub(crate) fn joins_others(service: &Service) -> bool {
    let options = ServiceOptions::of(&service.spec.labels);
    options.group.is_some()
        || options.follow.is_some()
        || network_owner(&service.spec.task_template).is_some()
}

/// The services that may be in a group with a replica of `service`. For most there are none.
fn linkable<'a>(state: &'a State, service: &'a Arc<Service>) -> Vec<&'a Arc<Service>> {
    let all = || state.services().iter();
    let owners: BTreeSet<&str> = all()
        .filter_map(|other| network_owner(&other.spec.task_template))
        .collect();
    let links = |other: &&Arc<Service>| joins_others(other) || owners.contains(other.spec.name.as_str());
    if links(&service) {
        return all().filter(links).collect();
    }
    let shares = service.spec.mode.is_job() || ServiceOptions::of(&service.spec.labels).shared != Shared::No;
    Vec::from_iter(shares.then_some(service))
}

fn slots(state: &State, service: &Service) -> BTreeSet<u64> {
    let tasks = || state.tasks_of_service(&service.id);
    let kept = tasks().filter(|task| task.desired < shoal_raft_objects::TaskState::Remove);
    let mut slots: BTreeSet<u64> = kept.map(|task| task.slot).collect();
    if !tasks().any(|task| is_wanted(task) && !is_over(task)) {
        let current = state
            .volumes()
            .iter()
            .filter(|copy| copy.state == CopyState::Current);
        let users = current.filter_map(|copy| copy.last_user.as_ref());
        slots.extend(
            users
                .filter(|user| user.service == service.spec.name)
                .map(|user| user.slot),
        );
    }
    if slots.is_empty() {
        slots.insert(1);
    }
    slots
}

fn locate(state: &State, service: &Service, slot: u64) -> Option<NodeId> {
    let next = next_task(state, service, slot);
    let wanted = super::group::wanted_task(state, &service.id, slot);
    let mut nodes = BTreeSet::new();
    for task in wanted.map(|task| &**task).into_iter().chain([&next]) {
        for name in volumes::names(state, task) {
            if let [node] = &volumes::holders(state, task, &name)[..] {
                nodes.insert(node.clone());
            }
        }
    }
    match nodes.len() {
        0 => wanted
            .map(|task| task.node_id.clone())
            .filter(|node| !node.is_empty()),
        1 => nodes.pop_first(),
        _ => None,
    }
}

pub(crate) fn uncovered(state: &State, member: &Member, node: &NodeId) -> Vec<String> {
    let (options, task) = (member.options(), &member.next);
    let writable = || task.spec.mounts().filter(|mount| !mount.read_only);
    let described = writable().filter_map(|mount| match (&mount.kind, mount.source.as_str()) {
        (MountType::Bind, path) if !is_system_path(path) && !options.is_shared_path(path) => {
            Some(format!("host path {path}"))
        }
        (MountType::Volume, "") if options.compose && !member.is_job() => None,
        (MountType::Volume, "") => Some(format!("anonymous volume at {}", mount.target)),
        (MountType::Volume, name) if !is_local(mount) => Some(format!("volume {name}")),
        _ => None,
    });
    let mut all: Vec<String> = described.collect();
    let names = volumes::names(state, task).into_iter();
    let external = names.filter(|name| name.writes && !name.is_path() && is_external(state, name, node));
    all.extend(external.map(|name| format!("volume {}", name.at(state, node))));
    // A node reports only whether a container writes to any volume.
    let container = member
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

fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    items.collect::<BTreeSet<T>>().into_iter().collect()
}
