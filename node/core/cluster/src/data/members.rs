//! The members in the record of a current copy: each service that has it, with its path and policy.
//!
//! The entry of an existing service follows its spec, once no task of an earlier one writes. That of a removed one stays until a successor replaces it.

use super::protection;
use crate::draft::Draft;
use crate::task::{is_wanted, occupies};
use crate::volumes::{self, records};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{BACKUP, DATA, ServiceOptions};
use shoal_api_types::swarm::ModeKind;
use shoal_node_core_host::data::repository;
use shoal_raft_objects::{
    CopyState, DataMember, NodeId, Service, ServiceId, ServiceSpec, Task, TaskSpec, TaskState, Volume,
    VolumeId, image_of,
};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

/// Removed services in one record.
const REMOVED_MAX: usize = 64;

/// Updates the records of the data that the service has or had.
pub(crate) fn record(draft: &mut Draft<'_>, id: &ServiceId) {
    let state = draft.state();
    let Some(service) = state.service(id).filter(|service| may_have_data(service)) else {
        return;
    };
    let name = &service.spec.name;
    let mut used: BTreeMap<VolumeId, BTreeSet<u64>> = BTreeMap::new();
    for copy in current(state) {
        let last = copy.last_user.as_ref().filter(|user| user.service == *name);
        if last.is_some() || entry(copy, name).is_some() {
            used.insert(copy.id.clone(), last.map(|user| user.slot).into_iter().collect());
        }
    }
    for task in state
        .tasks_of_service(id)
        .filter(|task| task.slot != 0 && occupies(task))
    {
        for name in volumes::names_and_paths(state, task) {
            let id = Volume::id_of(&name.at(state, &task.node_id), &task.node_id);
            used.entry(id).or_default().insert(task.slot);
        }
    }
    let changed = used.into_iter().filter_map(|(id, slots)| {
        let copy = state
            .volume(&id)
            .filter(|copy| copy.state == CopyState::Current)?;
        Some(next(state, copy, &service.spec, slots))
    });
    for copy in changed.collect::<Vec<_>>() {
        draft.put_volume(copy);
    }
}

pub(super) fn may_have_data(service: &Service) -> bool {
    service.previous_spec.iter().chain([&service.spec]).any(|spec| {
        let options = ServiceOptions::of(&spec.labels);
        options.compose || options.follow.is_some() || spec.task_template.mounts().next().is_some()
    })
}

/// A record without members is new, or was written by an earlier release. It gets those that the tasks' history shows.
fn next(state: &State, previous: &Volume, spec: &ServiceSpec, slots: BTreeSet<u64>) -> Volume {
    let mut copy = previous.clone();
    if previous.members.is_empty() {
        for task in records::users(state, previous).filter(|task| task.slot != 0) {
            if let Some(service) = state.service(&task.service_id) {
                update(state, &mut copy, &service.spec, [task.slot].into());
            }
        }
    }
    update(state, &mut copy, spec, slots);
    copy
}

fn update(state: &State, copy: &mut Volume, spec: &ServiceSpec, mut slots: BTreeSet<u64>) {
    // It only visits the data, and its entry would outlast it.
    if crate::one_off::is_one_off(spec) {
        return;
    }
    let is_removed = |member: &DataMember| state.service_named(&member.service).is_none();
    let old = entry(copy, &spec.name);
    slots.extend(old.iter().flat_map(|old| &old.slots));
    let mut new = member(state, copy, spec, slots.clone());
    if !new.as_ref().is_some_and(|new| new.writes) {
        new = unreached_writer(state, copy, spec, &slots).or(new);
    }
    let earlier = old.or_else(|| predecessor(state, copy, spec, new.as_ref()?));
    let replaced = earlier.filter(|earlier| old.is_some() || is_removed(earlier));
    let replaced = replaced.map(|old| old.service.clone());
    let (is_known, earlier) = (old.is_some(), earlier.cloned());
    match (&mut new, earlier) {
        (Some(new), Some(old)) if is_known && old.policy == new.policy => new.successor = old.successor,
        (Some(new), Some(earlier)) => {
            copy.members
                .retain(|member| !(is_known && is_removed(member) && outdates(new, member)));
            let former_names = copy.members.iter_mut().filter(|member| {
                newest_name(member) == newest_name(&earlier) && member.program == new.program
            });
            former_names.for_each(|member| member.successor.clone_from(&new.service));
        }
        _ => {}
    }
    let mut removed = 0;
    copy.members.retain(|member| {
        removed += usize::from(is_removed(member));
        Some(&member.service) != replaced.as_ref() && (removed <= REMOVED_MAX || !is_removed(member))
    });
    copy.members.extend(new);
    copy.members.sort_by(|a, b| a.service.cmp(&b.service));
}

/// The member of a task that still writes to the copy, because an update has not replaced it.
fn unreached_writer(
    state: &State,
    copy: &Volume,
    spec: &ServiceSpec,
    slots: &BTreeSet<u64>,
) -> Option<DataMember> {
    let service = state.service_named(&spec.name)?;
    let tasks = slots
        .iter()
        .flat_map(|slot| running(state, &service.id, *slot, &copy.node));
    let members = tasks.filter_map(|task| {
        let earlier = ServiceSpec {
            task_template: TaskSpec::clone(&task.spec),
            ..spec.clone()
        };
        member(state, copy, &earlier, [task.slot].into()).filter(|member| member.writes)
    });
    members.reduce(|mut all, other| {
        all.slots.extend(other.slots);
        all
    })
}

/// The tasks of a replica that have started on the node, and are to keep running.
pub(super) fn running<'a>(state: &'a State, service: &ServiceId, slot: u64, node: &NodeId) -> Vec<&'a Task> {
    let runs = |task: &&Task| {
        task.node_id == *node && is_wanted(task) && occupies(task) && task.status.state >= TaskState::Starting
    };
    let all = state.tasks_of_slot(service, slot).map(|task| &**task);
    all.filter(runs).collect()
}

/// The same for all names of a service.
fn newest_name(member: &DataMember) -> &str {
    match member.successor.as_str() {
        "" => &member.service,
        successor => successor,
    }
}

/// A service's former name must not bring its earlier policy back. Backups that the set inherits from it stay.
fn outdates(changed: &DataMember, removed: &DataMember) -> bool {
    (&changed.stack, &changed.path, &changed.program, changed.writes)
        == (&removed.stack, &removed.path, &removed.program, removed.writes)
        && (changed.policy.contains_key(BACKUP) || !removed.policy.contains_key(BACKUP))
}

/// `None` if `spec` does not give the copy to these replicas.
fn member(state: &State, copy: &Volume, spec: &ServiceSpec, slots: BTreeSet<u64>) -> Option<DataMember> {
    let (slot, (name, path)) = slots.iter().find_map(|slot| {
        let all = volumes::targets(state, spec, *slot).into_iter();
        all.filter(|(name, _)| name.at(state, &copy.node) == copy.name)
            .max_by_key(|(name, _)| name.writes)
            .map(|found| (*slot, found))
    })?;
    let mut policy = protection::policy(&spec.labels);
    policy.extend(
        spec.labels
            .get(DATA)
            .map(|value| (DATA.to_owned(), value.clone())),
    );
    Some(DataMember {
        service: spec.name.clone(),
        stack: spec.labels.get(STACK).cloned().unwrap_or_default(),
        slots,
        path,
        writes: name.writes,
        program: repository(image_of(&spec.task_template)),
        policy,
        successor: String::new(),
        layout: name.writes.then(|| volumes::layout(state, copy, spec, slot)),
    })
}

/// The writer whose place a new member takes, as after a rename. A job, such as a migration, takes no server's place.
fn predecessor<'a>(
    state: &State,
    copy: &'a Volume,
    spec: &ServiceSpec,
    new: &DataMember,
) -> Option<&'a DataMember> {
    let all = copy.members.iter().filter(|_| new.writes && !spec.mode.is_job());
    all.filter(|old| old.writes && old.stack == new.stack && gives_way(state, old, spec, new))
        .max_by_key(|old| {
            (
                !old.policy.is_empty(),
                old.path == new.path,
                old.successor.is_empty(),
            )
        })
}

fn gives_way(state: &State, old: &DataMember, spec: &ServiceSpec, new: &DataMember) -> bool {
    state.service_named(&old.service).is_none_or(|service| {
        old.path == new.path
            && (service.stopped
                || service.spec.mode.kind() == (ModeKind::Replicated { replicas: 0 })
                || volumes::is_copy(&service.spec, spec))
    })
}

/// The member that has a newer policy for the service, which returns to a former name in a stack.
pub(super) fn successor<'a>(state: &'a State, spec: &ServiceSpec) -> Option<&'a DataMember> {
    let stack = spec.labels.get(STACK).filter(|stack| !stack.is_empty())?;
    current(state).find_map(|copy| {
        let own = entry(copy, &spec.name).filter(|own| own.stack == *stack)?;
        entry(copy, &own.successor).filter(|newer| gives_way(state, newer, spec, own))
    })
}

/// The member whose policy a new service of a stack continues: its namesake, or else its predecessor.
pub(super) fn former<'a>(state: &'a State, spec: &ServiceSpec) -> Option<&'a DataMember> {
    let stack = spec.labels.get(STACK).filter(|stack| !stack.is_empty())?;
    let own = || current(state).filter(|copy| copy.members.iter().any(|member| member.stack == *stack));
    let namesake = own()
        .filter_map(|copy| entry(copy, &spec.name))
        .find(|old| old.stack == *stack);
    namesake.or_else(|| {
        let all =
            own().filter_map(|copy| predecessor(state, copy, spec, &member(state, copy, spec, [1].into())?));
        all.max_by_key(|old| !old.policy.is_empty())
    })
}

/// Whether the task's service has given up this copy. The tasks that showed it may have been deleted since.
pub(crate) fn has_left(state: &State, task: &Task, name: &str, node: &NodeId) -> bool {
    // A replica that the update has not reached restarts with its earlier mounts.
    let is_latest = state
        .service(&task.service_id)
        .is_some_and(|service| service.spec_version == task.spec_version);
    let copy = records::get(state, name, node)
        .filter(|copy| copy.state == CopyState::Current && !copy.members.is_empty());
    is_latest && task.slot != 0 && copy.is_some_and(|copy| entry(copy, &task.service.name).is_none())
}

/// The node of the host path that the task's replica has used last.
pub(crate) fn last_node<'a>(state: &'a State, task: &Task) -> Option<&'a NodeId> {
    let own = current(state).filter(|copy| {
        copy.name.starts_with('/')
            && entry(copy, &task.service.name).is_some_and(|own| own.slots.contains(&task.slot))
    });
    let last = own.max_by_key(|copy| {
        copy.last_user
            .as_ref()
            .map(|user| (user.slot == task.slot, user.index))
    })?;
    Some(&last.node)
}

pub(crate) fn current(state: &State) -> impl Iterator<Item = &Volume> {
    let all = state.volumes().iter().map(|copy| &**copy);
    all.filter(|copy| copy.state == CopyState::Current)
}

fn entry<'a>(copy: &'a Volume, service: &str) -> Option<&'a DataMember> {
    copy.members.iter().find(|member| member.service == service)
}
