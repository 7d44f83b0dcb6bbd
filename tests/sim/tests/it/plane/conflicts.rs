//! The only wait that a healthy cluster may end in: a strict replica whose volume another replica has. This is worked out from
//! the tasks alone, without the scheduler's code, for clusters that keep no volume records.

use shoal_api_types::labels::VOLUME_AFFINITY;
use shoal_raft_objects::{NodeId, Service, Task, TaskState};
use shoal_raft_store::State;
use shoal_tests_sim::plane::disk::mounts;
use std::collections::BTreeSet;

pub(super) fn is_strict(service: &Service) -> bool {
    service
        .spec
        .labels
        .get(VOLUME_AFFINITY)
        .is_some_and(|value| value == "strict")
}

/// The slots whose task of the current spec waits because of a real conflict, and says so.
pub(super) fn waiting_slots(state: &State, service: &Service) -> BTreeSet<u64> {
    state
        .tasks_of_service(&service.id)
        .filter(|task| is_strict(service) && task.slot != 0 && *task.spec == service.spec.task_template)
        .filter(|task| task.status.state == TaskState::Pending && has_conflict(state, task, &[]))
        .map(|task| task.slot)
        .collect()
}

fn volume(task: &Task) -> Option<String> {
    mounts(task).pop().map(|(name, _)| name)
}

/// Whether another replica has the volume on every node that `task` may use, and the task's error names one of them.
/// `waiters` wait for `task`: a cycle is a deadlock.
fn has_conflict(state: &State, task: &Task, waiters: &[&Task]) -> bool {
    let Some(name) = volume(task).filter(|_| waiters.iter().all(|other| other.id != task.id)) else {
        return false;
    };
    let waiters = [waiters, &[task]].concat();
    let mut is_stated = false;
    let is_taken = usable_nodes(state, task).iter().all(|node| {
        let holders: Vec<_> = state
            .tasks_of_node(node)
            .filter(|other| (&other.service_id, other.slot) != (&task.service_id, task.slot))
            .filter(|other| volume(other) == volume(task) && holds(state, other, &waiters))
            .collect();
        is_stated |= holders.iter().any(|other| {
            let who = match other.service_id == task.service_id {
                true => format!("replica {}", other.slot),
                false => format!("service {}", other.service.name),
            };
            task.status
                .err
                .contains(&format!("{node}: {who} writes to volume {name}:"))
        });
        !holders.is_empty()
    });
    is_taken && is_stated
}

/// The node that the policy `wait` has chosen, or the one with the replica's data, or else all.
fn usable_nodes(state: &State, task: &Task) -> Vec<NodeId> {
    let last = state
        .tasks_of_slot(&task.service_id, task.slot)
        .filter(|old| old.status.container.is_some() && volume(old) == volume(task))
        .max_by_key(|old| old.meta.version);
    match last {
        _ if !task.node_id.is_empty() => vec![task.node_id.clone()],
        Some(last) => vec![last.node_id.clone()],
        None => state.nodes().iter().map(|node| node.id.clone()).collect(),
    }
}

/// Whether the task has its volume now, or may have written to it for a strict replica that still wants it.
fn holds(state: &State, task: &Task, waiters: &[&Task]) -> bool {
    let is_live = |task: &Task| (TaskState::Assigned..=TaskState::Running).contains(&task.status.state);
    if is_live(task) {
        return task.desired <= TaskState::Running;
    }
    let replica = || state.tasks_of_slot(&task.service_id, task.slot);
    let last = replica()
        .filter(|own| is_live(own) || own.status.container.is_some() || own.status.state == TaskState::Failed)
        .max_by_key(|own| own.meta.version);
    state
        .service(&task.service_id)
        .is_some_and(|service| is_strict(service))
        && last.is_some_and(|last| last.id == task.id)
        && replica().any(|next| {
            next.desired <= TaskState::Running
                && volume(next) == volume(task)
                && (!next.status.err.contains("writes to volume") || has_conflict(state, next, waiters))
        })
}
