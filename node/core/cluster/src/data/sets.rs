//! Data sets: the volumes and host folders that stay on one node and are captured at one instant.
//!
//! The records say which data exists, where it is and who has had it. The specs of existing services add the members whose
//! first task has not run yet.

use super::groups::{joins_others, take_group};
use super::site::{Member, Site, has_data, next_task, node_or_removed, wanted_task};
use super::{global, inherited, members, protection};
use crate::task::{is_over, is_wanted};
use crate::volumes::{self, network_owner, records};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{ServiceOptions, Shared};
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{DataMember, Node, NodeId, Service, Task, TaskState, Volume};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The data of one replica, or of its whole group. Services that mount one volume without being a group have a set each.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct DataSet {
    /// Service names and slots, sorted.
    pub members: Vec<(String, u64)>,
    /// The lowest slot that the queried service, or else the main writer, has in it.
    pub slot: u64,
    /// Takes the place of the slot in the name of a global service's set. Empty for any other.
    pub host: String,
    pub stack: String,
    /// None of its services exists any more, and `members` are the former ones.
    pub removed: bool,
    /// It may be down or removed. `None` if there is no data yet, or no single node is known to have it.
    pub node: Option<NodeId>,
    /// The local volumes that exist, by their names on the node, sorted.
    pub volumes: Vec<String>,
    /// The writable host paths that exist, sorted. One may be a file, or be inside another.
    pub folders: Vec<String>,
    /// The volumes and folders that the node no longer finds.
    pub missing: Vec<String>,
    /// Descriptions of the other writable mounts.
    pub uncovered: Vec<String>,
    /// All recorded uses of the data, also by services that were removed or are no members.
    pub mounts: Vec<DataMount>,
    /// One for each service among the members, the main writer's first. A removed member's may follow.
    pub policies: Vec<DataPolicy>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct DataMount {
    /// A volume or host path.
    pub data: String,
    pub service: String,
    /// In the container. Empty for an anonymous volume, and for data that the service only follows.
    pub path: String,
    pub writes: bool,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct DataPolicy {
    pub service: String,
    /// The service's lowest slot in the set.
    pub slot: u64,
    /// All labels of an existing service, or the recorded ones of a removed one.
    pub labels: BTreeMap<String, String>,
    pub removed: bool,
}

impl DataPolicy {
    pub(super) fn of_removed(member: &DataMember) -> Self {
        Self {
            service: member.service.clone(),
            slot: member.slots.first().copied().unwrap_or(1),
            labels: member.policy.clone(),
            removed: true,
        }
    }
}

impl DataSet {
    /// `SERVICE.SLOT` of the main writer, or `SERVICE.HOST`.
    pub fn name(&self) -> String {
        let main = self.policies.first();
        let name = |main: &DataPolicy| match self.host.as_str() {
            "" => format!("{}.{}", main.service, main.slot),
            host => format!("{}.{host}", main.service),
        };
        main.map(name).unwrap_or_default()
    }

    /// Descriptions of the writable mounts that a copy of only the volumes lacks.
    pub fn omitted(&self) -> Vec<String> {
        let folders = self.folders.iter().map(|path| format!("host path {path}"));
        sorted(folders.chain(self.uncovered.iter().cloned()))
    }

    fn data(&self) -> impl Iterator<Item = &String> {
        self.volumes.iter().chain(&self.folders).chain(&self.missing)
    }

    /// Sets the data, and the order of the policies.
    fn fill(&mut self, state: &State, mut copies: Vec<&Volume>) {
        copies.sort_by(|a, b| a.name.cmp(&b.name));
        copies.dedup_by(|a, b| a.name == b.name);
        for copy in copies {
            let list = match copy.name.starts_with('/') {
                _ if copy.missing => &mut self.missing,
                true => &mut self.folders,
                false => &mut self.volumes,
            };
            list.push(copy.name.clone());
            self.mounts.extend(copy.members.iter().map(|member| DataMount {
                data: copy.name.clone(),
                service: member.service.clone(),
                path: member.path.clone(),
                writes: member.writes,
            }));
        }
        let mounts = &self.mounts;
        self.policies.sort_by_cached_key(|own| {
            let is_job = state
                .service_named(&own.service)
                .is_some_and(|service| service.spec.mode.is_job());
            let writes = mounts
                .iter()
                .any(|mount| mount.writes && mount.service == own.service);
            (own.removed, is_job, !writes, own.service.clone(), own.slot)
        });
        self.policies.dedup_by(|a, b| a.service == b.service);
    }
}

/// Every set once, also those of removed services. A service without data has one only if it asks for protection.
pub fn sets(state: &State) -> Vec<DataSet> {
    let mut reader = Reader::new(state);
    let services = state.services().iter().filter(|service| {
        members::may_have_data(service)
            || protection::is_protected(&service.spec.labels)
            || state
                .tasks_of_service(&service.id)
                .any(|task| volumes::may_have_data(task))
    });
    let mut all: Vec<DataSet> = services.flat_map(|service| reader.read(service)).collect();
    all.retain(|set| {
        set.data().chain(&set.uncovered).next().is_some()
            || set
                .policies
                .iter()
                .any(|policy| protection::is_protected(&policy.labels))
    });
    all.extend(global::sets(state));
    all.extend(of_removed(state, &all));
    for set in &mut all {
        set.slot = set.policies.first().map_or(set.slot, |main| main.slot);
    }
    all.sort_by_cached_key(DataSet::name);
    all
}

/// The sets of a stored service, also while it has no tasks. None for a global service, whose data stays on its nodes.
pub fn sets_of(state: &State, service: &Service) -> Vec<DataSet> {
    let stored = state.service(&service.id);
    stored
        .map(|service| Reader::new(state).read(service))
        .unwrap_or_default()
}

/// The sets of these services, each once.
pub(crate) fn sets_among<'a>(state: &'a State, services: &[&'a Arc<Service>]) -> Vec<DataSet> {
    if services.is_empty() {
        return Vec::new();
    }
    let mut reader = Reader::new(state);
    services.iter().flat_map(|service| reader.read(service)).collect()
}

/// The node that has the data of the other services in the task's group, if there is exactly one, and the name of their set.
pub(crate) fn home(state: &State, task: &Task, group: &str) -> Option<(NodeId, String)> {
    let others = state.services().iter().filter(|other| {
        other.id != task.service_id && ServiceOptions::of(&other.spec.labels).group == Some(group)
    });
    let sets = sets_among(state, &others.collect::<Vec<_>>());
    let mut nodes: BTreeMap<_, _> = sets
        .iter()
        .filter_map(|set| Some((set.node.clone()?, set.name())))
        .collect();
    nodes.pop_first().filter(|_| nodes.is_empty())
}

struct Reader<'a> {
    state: &'a State,
    /// The services that may be in a group with others.
    linkable: Vec<&'a Arc<Service>>,
    /// Their members on each node.
    sites: BTreeMap<NodeId, Site>,
    /// The members of the sets that were returned.
    seen: BTreeSet<(String, u64)>,
}

impl<'a> Reader<'a> {
    fn new(state: &'a State) -> Self {
        let all = || state.services().iter();
        let owners: BTreeSet<&str> = all()
            .filter_map(|other| network_owner(&other.spec.task_template))
            .collect();
        let links =
            |other: &&Arc<Service>| joins_others(&other.spec) || owners.contains(other.spec.name.as_str());
        Self {
            state,
            linkable: all().filter(links).collect(),
            sites: BTreeMap::new(),
            seen: BTreeSet::new(),
        }
    }

    fn read(&mut self, service: &'a Arc<Service>) -> Vec<DataSet> {
        let (state, spec) = (self.state, &service.spec);
        if matches!(spec.mode.kind(), ModeKind::Global | ModeKind::GlobalJob) {
            return Vec::new();
        }
        let shares = spec.mode.is_job() || ServiceOptions::of(&spec.labels).shared != Shared::No;
        let (alone, mut own_sites) = (shares.then_some(service), BTreeMap::new());
        let (candidates, sites) = match self.linkable.iter().any(|other| other.id == service.id) {
            true => (self.linkable.as_slice(), &mut self.sites),
            false => (alone.as_slice(), &mut own_sites),
        };
        let mut sets = Vec::new();
        for slot in slots(state, service) {
            if self.seen.contains(&(spec.name.clone(), slot)) {
                continue;
            }
            let node = node_or_removed(state, &locate(state, service, slot).unwrap_or_default());
            let first = Member::of(state, service, slot, &node);
            let group = match node.id.is_empty() || candidates.is_empty() {
                true => vec![&first],
                false => sites
                    .entry(node.id.clone())
                    .or_insert_with(|| Site::among(state, &node, candidates.iter().copied()))
                    .group(&first),
            };
            let set = of_group(state, &group, &node);
            self.seen.extend(set.members.iter().cloned());
            sets.push(set);
        }
        sets
    }
}

fn of_group(state: &State, group: &[&Member], node: &Node) -> DataSet {
    let policy = |member: &&Member| DataPolicy {
        service: member.service.spec.name.clone(),
        slot: member.next.slot,
        labels: member.service.spec.labels.clone(),
        removed: false,
    };
    let policies: Vec<DataPolicy> = group.iter().map(policy).collect();
    let mut set = DataSet {
        members: sorted(policies.iter().map(|own| (own.service.clone(), own.slot))),
        slot: policies[0].slot,
        stack: policies[0].labels.get(STACK).cloned().unwrap_or_default(),
        node: Some(node.id.clone()).filter(|id| !id.is_empty()),
        policies,
        ..DataSet::default()
    };
    let mut copies: Vec<&Volume> = Vec::new();
    for member in group {
        let mut written = volumes::names_and_paths(state, &member.next);
        written.retain(|name| name.is_path());
        // An update may have paused before it replaced them.
        for task in members::running(state, &member.service.id, member.next.slot, &node.id) {
            written.extend(volumes::names_and_paths(state, task));
        }
        written.retain(|name| name.writes && (name.is_path() || name.mounted));
        for name in member.data.iter().filter(|name| !name.is_path()).chain(&written) {
            let copy = records::get(state, &name.on(node), &node.id).map(|copy| &**copy);
            copies.extend(copy.filter(|copy| copy.missing || has_data(state, &copy.name, &node.id)));
        }
    }
    inherited::add(state, &mut set, &mut copies);
    set.fill(state, copies);
    set.uncovered = sorted(
        group
            .iter()
            .flat_map(|member| member.uncovered(state, &node.id, &set.folders)),
    );
    set
}

/// The sets of the current data whose services were all removed.
fn of_removed(state: &State, live: &[DataSet]) -> Vec<DataSet> {
    let taken = live
        .iter()
        .flat_map(|set| set.data().map(|name| (name, set.node.as_ref())));
    let taken: BTreeSet<_> = taken.collect();
    let free = members::current(state).filter(|copy| !taken.contains(&(&copy.name, Some(&copy.node))));
    let mut rest: Vec<_> = free.map(|copy| (copy, users(copy))).collect();
    rest.retain(|(_, users)| {
        !users.is_empty()
            && users
                .iter()
                .all(|user| state.service_named(&user.service).is_none())
    });
    let is_same = |a: &DataMember, b: &DataMember| {
        a.service == b.service && a.stack == b.stack && !a.slots.is_disjoint(&b.slots)
    };
    let mut all = Vec::new();
    while let Some(first) = rest.pop() {
        let (node, stack) = (Some(first.0.node.clone()), first.1[0].stack.clone());
        let group = take_group(first, &mut rest, |(a, own), (b, theirs)| {
            a.node == b.node
                && own
                    .iter()
                    .any(|own| theirs.iter().any(|other| is_same(own, other)))
        });
        let users = || group.iter().flat_map(|(_, users)| users);
        let mut set = DataSet {
            members: sorted(
                users().flat_map(|user| user.slots.iter().map(|slot| (user.service.clone(), *slot))),
            ),
            policies: users().map(DataPolicy::of_removed).collect(),
            removed: true,
            node,
            stack,
            ..DataSet::default()
        };
        set.fill(state, group.iter().map(|(copy, _)| *copy).collect());
        all.push(set);
    }
    all
}

/// The record of an earlier release has only its last user.
fn users(copy: &Volume) -> Vec<DataMember> {
    let last = copy.last_user.iter().filter(|_| copy.members.is_empty());
    let last = last.map(|user| DataMember {
        service: user.service.clone(),
        stack: user.stack.clone(),
        slots: [user.slot].into(),
        ..DataMember::default()
    });
    copy.members.iter().cloned().chain(last).collect()
}

fn slots(state: &State, service: &Service) -> BTreeSet<u64> {
    let tasks = || state.tasks_of_service(&service.id);
    let kept = tasks().filter(|task| task.desired < TaskState::Remove);
    let mut slots: BTreeSet<u64> = kept.map(|task| task.slot).collect();
    if !tasks().any(|task| is_wanted(task) && !is_over(task)) {
        let users = members::current(state).filter_map(|copy| copy.last_user.as_ref());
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
    let wanted = wanted_task(state, &service.id, slot);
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
            .filter(|node| !node.is_empty())
            .or_else(|| members::last_node(state, &next).cloned()),
        1 => nodes.pop_first(),
        _ => None,
    }
}

fn sorted<T: Ord>(items: impl Iterator<Item = T>) -> Vec<T> {
    items.collect::<BTreeSet<T>>().into_iter().collect()
}
