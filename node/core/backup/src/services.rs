//! The data sets of services.

use crate::records::contents;
use crate::sets::{Mount, Owner, Set, subpaths};
use shoal_api_types::backup::{Source, SourceKind, Subject};
use shoal_api_types::event::STACK;
use shoal_node_core_cluster::data::{self, DataPolicy, DataSet};
use shoal_node_core_cluster::volumes::records;
use shoal_node_core_cluster::volumes::restore::Restore;
use shoal_raft_objects::{Task, TaskState};
use shoal_raft_store::State;
use std::sync::Arc;

/// Those that an existing service has.
pub fn sets(state: &State) -> Vec<Set> {
    let all = data::sets(state).into_iter().filter(|data| !data.removed);
    all.map(|data| set(state, &data)).collect()
}

pub fn set(state: &State, data: &DataSet) -> Set {
    let task = data
        .policies
        .iter()
        .find_map(|policy| running(state, data, policy));
    // A dump needs no volume.
    let node = data.node.as_ref().or(task.map(|task| &task.node_id));
    let node = node.and_then(|id| state.node(id));
    let mut members: Vec<String> = data.members.iter().map(|(service, _)| service.clone()).collect();
    members.dedup();
    let mut set = Set {
        name: data.name(),
        stack: data.stack.clone(),
        kind: SourceKind::Service,
        node_id: node.map(|node| node.id.to_string()).unwrap_or_default(),
        node: node.map_or("", |node| node.display_name()).to_owned(),
        members,
        volumes: data.volumes.clone(),
        folders: data.folders.clone(),
        uncovered: data.uncovered.clone(),
        absent: data.missing.clone(),
        lacks_data: false,
        owners: data
            .policies
            .iter()
            .map(|policy| owner(state, data, policy))
            .collect(),
    };
    if let Some((node, first)) = node.zip(data.policies.iter().find(|policy| !policy.removed)) {
        let subject = Subject {
            owner: first.service.clone(),
            slot: first.slot,
            ..set.valued()
        };
        let named = Restore::new(state, &subject, &[]).mounted(node).into_iter();
        set.absent
            .extend(named.filter(|name| !data.volumes.contains(name) && !data.folders.contains(name)));
        set.absent.sort();
        set.absent.dedup();
    }
    let is_empty = set.items().next().is_none();
    set.lacks_data = node.is_none() || (task.is_none() && is_empty && !set.absent.is_empty());
    set
}

/// The stacks that write to a volume or folder of the subject.
pub fn writers<'a>(state: &'a State, subject: &Subject, item: &str) -> Vec<&'a str> {
    let copy = records::get(state, item, &subject.node_id.as_str().into());
    let members = copy.into_iter().flat_map(|copy| &copy.members);
    members
        .filter(|member| member.writes && !member.stack.is_empty())
        .map(|member| member.stack.as_str())
        .collect()
}

/// The sources of other stacks that have the only backups of data that `stack` writes. A group is saved once, also if it spans stacks.
pub fn foreign_sources<'a>(state: &State, all: &'a [Source], stack: &str) -> Vec<&'a Source> {
    let (own, mut others): (Vec<_>, Vec<_>) = all
        .iter()
        .filter(|source| source.subject.kind == SourceKind::Service)
        .partition(|source| source.subject.stack == stack);
    others.retain(|other| {
        let is_saved = |item: &String| {
            own.iter()
                .any(|source| contents(&source.subject).any(|saved| saved == item))
        };
        other.active
            && !other.subject.dump
            && contents(&other.subject)
                .any(|item| !is_saved(item) && writers(state, &other.subject, item).contains(&stack))
    });
    others
}

fn running<'a>(state: &'a State, data: &DataSet, policy: &DataPolicy) -> Option<&'a Task> {
    let service = state.service_named(&policy.service)?;
    let is_own = |task: &&Arc<Task>| {
        task.status.state == TaskState::Running && (&task.service_id, task.slot) == (&service.id, policy.slot)
    };
    let found = match &data.node {
        Some(node) => state.tasks_of_node(node).find(is_own),
        None => state.tasks_of_slot(&service.id, policy.slot).find(is_own),
    };
    found.map(|task| &**task)
}

fn owner(state: &State, data: &DataSet, policy: &DataPolicy) -> Owner {
    let name = &policy.service;
    let service = state.service_named(name);
    let own = data.mounts.iter().filter(|mount| mount.service == *name);
    let mounts = own.map(|mount| Mount {
        item: mount.data.clone(),
        path: mount.path.clone(),
        writes: mount.writes,
    });
    let former = policy.removed.then_some(&data.stack);
    // The nodes of a global service do not wait for each other, and cannot read each other's backups.
    let (source, repository) = match data.host.is_empty() {
        true => (format!("{name}.{}", policy.slot), format!("services/{name}")),
        false => (data.name(), format!("services/{}", data.name())),
    };
    Owner {
        name: name.clone(),
        slot: policy.slot,
        stack: policy.labels.get(STACK).or(former).cloned().unwrap_or_default(),
        source,
        repository,
        labels: policy.labels.clone(),
        container: running(state, data, policy).map(Task::name),
        mounts: mounts.collect(),
        subpaths: subpaths(
            service
                .iter()
                .flat_map(|service| service.spec.task_template.mounts()),
        ),
    }
}
