//! A task that an update stopped is followed on the node that has fetched the new image for it. Anywhere else the replica
//! could be down for a whole download.

use super::filter::Pipeline;
use super::{Reasons, assign, is_impaired, is_postponed, load_without, refuse};
use crate::draft::Draft;
use crate::images::ahead::{self, Fetch};
use crate::memory::Memory;
use crate::task::{by_age, is_assigned, is_wanted};
use shoal_raft_objects::{Node, StopReason, Task, TaskState};
use shoal_raft_store::State;
use std::sync::Arc;

/// Assigns the task to that node, or lets it wait for the old task's room there. False if it is to be placed like any other.
pub(super) fn place(
    draft: &mut Draft<'_>,
    memory: &mut Memory,
    task: &Task,
    allows: impl Fn(&Node) -> bool,
) -> bool {
    let state = draft.state();
    let Some(node) = prepared_node(state, task).filter(|node| allows(node) && !is_impaired(node)) else {
        return false;
    };
    if is_postponed(draft, task) {
        return true;
    }
    let mut pipeline = Pipeline::new(task);
    if pipeline.admits(&node, memory.fleet.load(&node.id)) {
        assign(draft, memory, task, &node);
        return true;
    }
    let stopping = state
        .tasks_of_node(&node.id)
        .filter(|old| old.service_id == task.service_id && !is_wanted(old))
        .map(|old| &old.id)
        .collect();
    // Only while it could not start elsewhere either.
    let waits =
        task.desired == TaskState::Ready && pipeline.admits(&node, &load_without(state, &node.id, &stopping));
    if waits {
        refuse(draft, task, &Reasons::of(&pipeline));
    }
    waits
}

fn prepared_node(state: &State, task: &Task) -> Option<Arc<Node>> {
    if !task.by_update {
        return None;
    }
    let service = state.service(&task.service_id)?;
    let earlier = state
        .tasks_of_slot(&task.service_id, task.slot)
        .filter(|old| is_assigned(old));
    let old = earlier.max_by(|a, b| by_age(a, b))?;
    let node = ahead::node(state, service, old)?;
    let is_prepared = old.stop_reason == Some(StopReason::Updated)
        && ahead::progress(state, service, old, node) == Fetch::Done;
    // New spread preferences ask for other nodes.
    let [before, after] =
        [&old.spec, &task.spec].map(|spec| spec.placement.iter().flat_map(|p| &p.preferences));
    (is_prepared && before.eq(after)).then(|| node.clone())
}
