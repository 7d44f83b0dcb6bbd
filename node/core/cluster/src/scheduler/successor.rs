//! Places a task on the node of the one that it replaces, whose room counts as free.

use super::{assign, fit, is_impaired};
use crate::draft::Draft;
use crate::images::ahead::{self, Fetch};
use crate::memory::Memory;
use crate::replacement::{self, predecessor, starts_first};
use shoal_raft_objects::Task;
use shoal_raft_store::State;

/// Keeps a stop-first replica on the node that has fetched its new image. False if the task is to be placed like any other.
pub(super) fn place_with_image(draft: &mut Draft<'_>, memory: &mut Memory, task: &Task) -> bool {
    prefers_own_node(draft.state(), task) && place_instead(draft, memory, task)
}

/// False if it does not fit there, or should wait for room that lets it start first.
pub(super) fn place_instead(draft: &mut Draft<'_>, memory: &mut Memory, task: &Task) -> bool {
    let state = draft.state();
    let old = fit::in_place(state, task).filter(|old| {
        old.spec_version != task.spec_version && !(starts_first(state, old) && fit::after_others(state, task))
    });
    let Some((old, node)) = old.and_then(|old| Some((old.clone(), state.node(&old.node_id)?.clone()))) else {
        return false;
    };
    let is_placed = replacement::may_prepare_in_place(draft, &old, task);
    if is_placed {
        assign(draft, memory, task, &node, Some(&old));
    }
    is_placed
}

fn prefers_own_node(state: &State, new: &Task) -> bool {
    let Some((old, service)) = predecessor(state, new).zip(state.service(&new.service_id)) else {
        return false;
    };
    // New spread preferences ask for other nodes.
    let [before, after] =
        [&old.spec, &new.spec].map(|spec| spec.placement.iter().flat_map(|p| &p.preferences));
    new.by_update
        && before.eq(after)
        && !starts_first(state, old)
        && ahead::node(state, service, old).is_some_and(|node| {
            !is_impaired(node) && ahead::progress(state, service, old, node) == Fetch::Done
        })
}
