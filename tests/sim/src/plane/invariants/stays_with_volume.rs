//! A replica with a volume is assigned to the node where it last ran, unless an operator has released it.

use super::{Verdict, changed};
use crate::plane::disk::mounts;
use shoal_node_core_cluster::volumes::records;
use shoal_node_core_cluster::{constraint, moves};
use shoal_raft_objects::{Availability, CopyState, Node, Task, TaskState, VolumeStorage};
use shoal_raft_store::State;

pub fn check(before: &State, after: &State) -> Verdict {
    for (old, new) in changed(before, after) {
        let given = new.status.state == TaskState::Assigned && old.is_none_or(|old| old.node_id.is_empty());
        let Some(volume) = new.spec.mounts().next().filter(|_| given) else {
            continue;
        };
        // The test of moves checks these against a model of the disks.
        if moves::all(before)
            .iter()
            .any(|m| (&m.service, m.slot) == (&new.service_id, new.slot) && !m.phase.is_over())
        {
            continue;
        }
        let (name, _) = mounts(new).into_iter().next().unwrap_or_default();
        let ran = before.tasks_of_slot(&new.service_id, new.slot).filter(|task| {
            task.status.container.is_some()
                && task.desired < TaskState::Remove
                && task.spec.mounts().any(|m| m == volume)
        });
        // A report of this very instant may have come between the decision and its entry.
        let last = ran
            .max_by_key(|task| task.meta.version)
            .filter(|last| last.status.state != TaskState::Running || last.meta.entered < after.clock());
        if let Some(node) = last.and_then(|last| after.node(&last.node_id))
            && node.id != new.node_id
            && !node.holds_volume(&name, VolumeStorage::External)
            && !is_given_up(before, &name, node)
            && !is_replaced(before, &name, node, new)
            && !is_released(after, new, node)
        {
            return Err(format!(
                "{} went to {}, and its volume is on {}",
                new.name(),
                new.node_id,
                node.id
            ));
        }
    }
    Ok(())
}

/// A move, a removal or a user's choice has ended the copy.
fn is_given_up(state: &State, name: &str, node: &Node) -> bool {
    let record = records::get(state, name, &node.id);
    record.is_some_and(|record| {
        matches!(
            record.state,
            CopyState::Outdated | CopyState::Released | CopyState::Removed
        )
    })
}

fn is_released(state: &State, task: &Task, node: &Node) -> bool {
    let service = state.service(&task.service_id);
    match service
        .and_then(|s| s.spec.labels.get("shoal.volumes.affinity"))
        .map(String::as_str)
    {
        Some("none") => true,
        Some("strict") => false,
        _ => node.spec.availability == Availability::Drain || !constraint::satisfies(node, &task.spec),
    }
}

/// The node has only a copy that no task has used, and the task goes to the current one.
fn is_replaced(state: &State, name: &str, node: &Node, task: &Task) -> bool {
    let found = [&node.id, &task.node_id].map(|id| records::get(state, name, id).map(|copy| copy.state));
    found == [Some(CopyState::Found), Some(CopyState::Current)]
}
