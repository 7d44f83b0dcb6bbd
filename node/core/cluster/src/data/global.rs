//! The data of global services: one set on each node. It never moves, so it has no records, and follows from the tasks.

use super::protection;
use super::sets::{DataMount, DataPolicy, DataSet};
use crate::task::{by_age, is_wanted};
use crate::volumes::{VolumeName, data_folder, is_external, is_local, records};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::ServiceOptions;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::data::host_path;
use shoal_raft_objects::{CopyState, Node, NodeId, NodeState, Service, Task};
use shoal_raft_store::State;
use std::collections::BTreeMap;

pub(super) fn sets(state: &State) -> Vec<DataSet> {
    let services = state.services().iter().filter(|service| {
        let spec = &service.spec;
        spec.mode.global.is_some()
            && (protection::is_protected(&spec.labels)
                || spec.task_template.mounts().any(|mount| !mount.read_only))
    });
    services.flat_map(|service| of_service(state, service)).collect()
}

fn of_service(state: &State, service: &Service) -> Vec<DataSet> {
    let mut by_node: BTreeMap<&NodeId, Vec<&Task>> = BTreeMap::new();
    for task in state.tasks_of_service(&service.id) {
        by_node.entry(&task.node_id).or_default().push(task);
    }
    // The mounts of a task that has not started may not exist yet.
    let last = by_node.into_iter().filter_map(|(id, tasks)| {
        let is_in_use = service.stopped || tasks.iter().any(|task| is_wanted(task));
        let started = tasks
            .into_iter()
            .filter(|task| is_in_use && task.status.container.is_some());
        Some((state.node(id)?, started.max_by(|a, b| by_age(a, b))?))
    });
    let mut last = Vec::from_iter(last);
    last.sort_by_key(|(node, _)| (node.status.state == NodeState::Down, node.meta.created_at));
    let mut all: BTreeMap<String, DataSet> = BTreeMap::new();
    for (node, task) in last {
        // A set is named after its host, so that its backups continue when that joins again.
        let is_plain = |c: &char| c.is_ascii_alphanumeric() || "-_.".contains(*c);
        let mut host: String = node.display_name().chars().filter(is_plain).take(64).collect();
        if all.contains_key(&host) && node.status.state == NodeState::Down {
            continue;
        } else if all.contains_key(&host) || host.is_empty() {
            host = node.id.to_string();
        }
        all.insert(host.clone(), of_task(state, service, task, node, host));
    }
    let is_protected = protection::is_protected(&service.spec.labels);
    all.into_values()
        .filter(|set| is_protected || !set.mounts.is_empty() || !set.uncovered.is_empty())
        .collect()
}

fn of_task(state: &State, service: &Service, task: &Task, node: &Node, host: String) -> DataSet {
    let (name, labels) = (&service.spec.name, &service.spec.labels);
    let mut set = DataSet {
        members: vec![(name.clone(), 0)],
        host,
        stack: labels.get(STACK).cloned().unwrap_or_default(),
        node: Some(node.id.clone()),
        policies: vec![DataPolicy {
            service: name.clone(),
            labels: labels.clone(),
            ..DataPolicy::default()
        }],
        ..DataSet::default()
    };
    let (options, mut volumes) = (
        ServiceOptions::of(labels),
        VolumeName::all(task, &task.spec).into_iter(),
    );
    for mount in task.spec.mounts() {
        let volume = is_local(mount).then(|| volumes.next()).flatten();
        let volume = volume.filter(|volume| !is_external(state, volume, &node.id));
        let volume = volume.map(|volume| volume.on(node).into_owned());
        match volume.or_else(|| data_folder(mount, &options).map(str::to_owned)) {
            _ if mount.read_only => {}
            Some(data) if belongs_to_replica(state, &data, node) => {}
            Some(data) => {
                match data.starts_with('/') {
                    true => set.folders.push(data.clone()),
                    false => set.volumes.push(data.clone()),
                }
                set.mounts.push(DataMount {
                    data,
                    service: name.clone(),
                    path: mount.target.clone(),
                    writes: true,
                });
            }
            None if mount.kind != MountType::Volume || host_path(mount).is_some() => {}
            None if mount.source.is_empty() => set
                .uncovered
                .push(format!("anonymous volume at {}", mount.target)),
            None => set
                .uncovered
                .push(format!("volume {} at {}", mount.source, mount.target)),
        }
    }
    for list in [&mut set.volumes, &mut set.folders] {
        list.sort();
        list.dedup();
    }
    set
}

/// The replica's policy then decides, and a restore of the global service must not replace the data.
fn belongs_to_replica(state: &State, data: &str, node: &Node) -> bool {
    let copy = records::get(state, data, &node.id).filter(|copy| copy.state == CopyState::Current);
    copy.iter().flat_map(|copy| &copy.members).any(|member| {
        let service = state.service_named(&member.service);
        member.writes && service.is_some_and(|service| service.spec.mode.global.is_none())
    })
}
