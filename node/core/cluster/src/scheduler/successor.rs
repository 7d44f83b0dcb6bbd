//! A task that an update stopped is followed on the node that has fetched the new image for it. Anywhere else the replica
//! could be down for a whole download.

use super::filter::Pipeline;
use super::{Reasons, assign, is_impaired, is_postponed, load_without, refuse};
use crate::draft::Draft;
use crate::images::ahead::{self, Fetch};
use crate::memory::Memory;
use crate::task::{by_age, is_assigned, is_wanted};
use crate::volumes;
use shoal_raft_objects::{Node, Service, StopReason, Task, TaskState};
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
    let is_usable = |node: &Arc<Node>| allows(node) && volumes::conflict(state, task, node).is_none();
    let Some(node) = prepared_node(state, task).filter(is_usable) else {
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
    let node = own_node(state, service, old, task)?;
    let is_prepared = old.stop_reason == Some(StopReason::Updated)
        && ahead::progress(state, service, old, node) == Fetch::Done;
    is_prepared.then(|| node.clone())
}

/// Whether `new` would follow `old` on its node, once that has stopped.
pub(crate) fn can_stay(state: &State, service: &Service, old: &Task, new: &Task) -> bool {
    own_node(state, service, old, new).is_some_and(|node| {
        volumes::binding(state, new).is_none_or(|binding| binding.allows(node))
            && volumes::conflict(state, new, node).is_none()
            && Pipeline::new(new).admits(node, &load_without(state, &node.id, &[&old.id].into()))
    })
}

/// The node of `old`, if it fetches ahead and is no worse a choice for `new` than any other.
fn own_node<'a>(state: &'a State, service: &Service, old: &Task, new: &Task) -> Option<&'a Arc<Node>> {
    // New spread preferences ask for other nodes.
    let [before, after] =
        [&old.spec, &new.spec].map(|spec| spec.placement.iter().flat_map(|p| &p.preferences));
    let is_spread_alike = before.eq(after);
    ahead::node(state, service, old).filter(|node| is_spread_alike && !is_impaired(node))
}
