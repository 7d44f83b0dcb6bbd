//! Start-first and staged replacements that wait for their own old task.
//!
//! The old task holds a host port, a reservation or one of the places that `--replicas-max-per-node` allows, and no other node
//! can take the new one. Such a slot is updated stop-first.

use crate::orchestrator::Slot;
use crate::scheduler::filter::Pipeline;
use crate::scheduler::{load_of, load_without};
use crate::task::{is_lost, is_wanted, occupies};
use crate::volumes;
use shoal_raft_objects::{Node, NodeId, Task, TaskId, TaskState};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A slot and its new task.
pub(super) type Replacement<'a> = (&'a Slot, Arc<Task>);

/// Whether the scheduler has found no node for `new` while an old task runs in its slot.
pub(super) fn is_refused(slot: &Slot, new: &Task) -> bool {
    new.status.state == TaskState::Pending && !new.status.err.is_empty() && old_tasks(slot).next().is_some()
}

/// Those of the `refused` that can start if their old tasks stop, and only then.
pub(super) fn by_old_tasks<'a>(
    state: &State,
    slots: &[Slot],
    refused: Vec<Replacement<'a>>,
) -> Vec<Replacement<'a>> {
    if refused.is_empty() {
        return refused;
    }
    let freeing = nodes_being_freed(state, slots);
    let olds = refused.iter().flat_map(|(slot, _)| old_tasks(slot));
    let olds: BTreeSet<&TaskId> = olds.map(|old| &old.id).collect();
    let mut loads_after = BTreeMap::new();
    // The same for all tasks that may go to any node.
    let mut has_room_anywhere = None;
    let mut is_blocked = |slot: &Slot, new: &Task| {
        let mut pipeline = Pipeline::new(new);
        let only = only_nodes(state, new);
        let is_allowed = |node: &&Arc<Node>| only.as_ref().is_none_or(|only| only.contains(node));
        let mut vacated = old_tasks(slot)
            .filter_map(|old| state.node(&old.node_id))
            .filter(is_allowed);
        let fits_after = vacated.any(|node| {
            let load = loads_after.entry(node.id.clone());
            pipeline.admits(node, load.or_insert_with(|| load_without(state, &node.id, &olds)))
        });
        let mut has_room =
            |node: &Arc<Node>| freeing.contains(&node.id) || pipeline.admits(node, &load_of(state, &node.id));
        fits_after
            && !match &only {
                Some(only) => only.iter().any(has_room),
                None => *has_room_anywhere.get_or_insert_with(|| state.nodes().iter().any(&mut has_room)),
            }
    };
    refused
        .into_iter()
        .filter(|(slot, new)| is_blocked(slot, new))
        .collect()
}

fn old_tasks(slot: &Slot) -> impl Iterator<Item = &Arc<Task>> {
    slot.wanted().filter(|task| occupies(task))
}

/// `None` if the task may go to any node.
fn only_nodes(state: &State, task: &Task) -> Option<Vec<Arc<Node>>> {
    match task.node_id.is_empty() {
        true => volumes::binding(state, task).map(|binding| binding.nodes),
        false => Some(state.node(&task.node_id).into_iter().cloned().collect()),
    }
}

/// Nodes on which a task of the service is about to end. Waiting for that room keeps the update start-first.
fn nodes_being_freed<'a>(state: &State, slots: &'a [Slot]) -> BTreeSet<&'a NodeId> {
    let mut nodes = BTreeSet::new();
    for slot in slots {
        let is_live =
            |task: &&Arc<Task>| occupies(task) && !is_lost(state.node(&task.node_id).map(|node| &**node));
        let live: Vec<_> = slot.tasks.iter().filter(is_live).collect();
        // Oldest first: all but the last have a successor.
        let ending = live
            .iter()
            .enumerate()
            .filter(|(at, task)| at + 1 < live.len() || !is_wanted(task));
        nodes.extend(ending.map(|(_, task)| &task.node_id));
    }
    nodes
}
