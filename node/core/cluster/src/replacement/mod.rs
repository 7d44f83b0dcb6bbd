//! Replaces a serving task without stopping it for a successor that cannot start.
//!
//! ```text
//! request ─▶ place ─▶ prepare ─▶ switch: the old task stops, then the new one starts
//!    the old task serves      └▶ or the new one starts beside it ─▶ confirm: the old task stops
//! ```
//!
//! Updates, evictions, rebalancing and moves [`request`] a successor. It is *staged*: its desired state is `Ready`, so its node fetches the image,
//! checks the mounts and creates the container, and does not start it. No phase is stored. The replica's two tasks show it, also to a new leader.
//! A task on a [`lost`] node is set aside instead, because nothing can stop it for its successor.
//! A move calls [`confirm`] once its data is copied. A promotion fences the old task, which then has to [`depart`].

pub(crate) mod daemonless;
mod eviction;
pub(crate) mod lost;
pub(crate) mod order;
pub(crate) mod overlap;
mod pair;
mod ports;
mod stop;
pub(crate) mod version;

pub(crate) use eviction::{
    Departure, Drains, awaits_successor, depart, evict, leaves_broken_path, leaves_faulty_disk,
};
pub(crate) use overlap::starts_first;
pub(crate) use pair::{is_serving, is_staged, outgoing, predecessor};
pub use ports::unchecked_ports;
pub(crate) use ports::{awaited_ports, probed_predecessor, serving_address};
pub(crate) use stop::{Cause, retire};

use crate::draft::Draft;
use crate::orchestrator::{Scene, Slot, rebalance, update};
use crate::scheduler::fit;
use crate::step::earliest;
use crate::task::is_wanted;
use crate::{allocator, enforcer};
use pair::{can_stage, is_prepared};
use shoal_raft_objects::{Service, StopReason, Task, TaskId, TaskState, Time};
use shoal_raft_store::State;
use std::sync::Arc;
use stop::shut_down;

/// Creates `new` as the replica's next task. Only one serving task stays until then: the others lose nothing by stopping now.
pub(crate) fn request(draft: &mut Draft<'_>, slot: &Slot, mut new: Task, reason: StopReason) {
    let state = draft.state();
    let kept = slot.wanted().find(|old| is_serving(old));
    let kept = kept.filter(|old| starts_first(state, old) || can_stage(state, old, &new));
    // A move stops nothing before its data is copied.
    let ends = |old: &Task| new.move_id.is_empty() && kept.is_none_or(|kept| kept.id != old.id);
    for old in slot.wanted().filter(|old| ends(old)) {
        shut_down(draft, old, TaskState::Shutdown, reason);
    }
    order::hold_back(draft.state(), &mut new);
    draft.create_task(new);
}

/// Stops the replica's other tasks, now that `new` has taken over or is about to.
pub(crate) fn confirm(draft: &mut Draft<'_>, slot: &Slot, new: &TaskId, reason: StopReason) {
    for old in slot.wanted().filter(|task| task.id != *new) {
        shut_down(draft, old, TaskState::Shutdown, reason);
    }
}

/// Switches to the staged tasks whose time has come, and withdraws those that are no longer needed. Returns when to look again.
pub(crate) fn advance(scene: &mut Scene<'_, '_>, service: &Service) -> Option<Time> {
    let state = scene.draft.state();
    let tasks = state.tasks_of_service(&service.id).filter(|new| is_wanted(new));
    let pairs = tasks.filter_map(|new| Some((predecessor(state, new)?.clone(), new.clone())));
    let mut pairs: Vec<_> = pairs.collect();
    pairs.sort_by_key(|(old, _)| old.slot);
    let (mut wake_at, mut lanes, mut is_limited) = (None, None, false);
    for (old, new) in pairs {
        if scene.draft.is_full() {
            break;
        }
        let Some(reason) = purpose(scene, service, &old, &new) else {
            withdraw(scene.draft, &new, StopReason::Updated);
            continue;
        };
        let state = scene.draft.state();
        if let Some(at) = new.start_after.filter(|at| *at > scene.now()) {
            wake_at = earliest(wake_at, Some(at));
        } else if is_due(state, &old, &new) {
            // An update limits its own requests.
            if reason != StopReason::Updated {
                let free = lanes.get_or_insert_with(|| eviction::free_lanes(state, service, scene.now()));
                let Some(left) = free.checked_sub(1) else {
                    is_limited = true;
                    continue;
                };
                *free = left;
            }
            shut_down(scene.draft, &old, TaskState::Shutdown, reason);
        }
    }
    let proven_at = is_limited.then(|| eviction::proven_at(scene.draft.state(), service));
    earliest(wake_at, proven_at.flatten())
}

/// The reason for which `new` is still to replace `old`.
fn purpose(scene: &Scene<'_, '_>, service: &Service, old: &Task, new: &Task) -> Option<StopReason> {
    let leaves = enforcer::must_leave(scene.draft.state(), service, old);
    match (scene.is_dirty(service, old), update::is_paused(service)) {
        (true, _) if new.spec_version == old.spec_version => leaves,
        (true, true) => None,
        _ if scene.is_dirty(service, new) => None,
        (true, false) => leaves.or(Some(StopReason::Updated)),
        (false, _) => leaves.or_else(|| {
            let handover = rebalance::handover(service)?;
            (handover.new == new.id).then_some(StopReason::Rebalanced)
        }),
    }
}

/// A successor that was rejected or has been started stays in the history, with its error and logs. Any other leaves no trace,
/// and neither does that of a move, since the history shows where the data is.
pub(crate) fn withdraw(draft: &mut Draft<'_>, new: &Task, reason: StopReason) {
    let desired = match new.status.state >= TaskState::Starting && reason != StopReason::Moved {
        true => TaskState::Shutdown,
        false => TaskState::Remove,
    };
    shut_down(draft, new, desired, reason);
}

/// Whether `old` has to stop now for `new`.
fn is_due(state: &State, old: &Task, new: &Task) -> bool {
    match new.status.state {
        _ if !is_serving(old) => {
            let is_returning = |service: &Arc<Service>| version::is_returning(state, service, old);
            is_prepared(state, new)
                && !(starts_first(state, old) && state.service(&old.service_id).is_some_and(is_returning))
        }
        _ if lost::delays_successor(state, old) => false,
        TaskState::New => !starts_first(state, old) && allocator::needs_addresses_of(state, new, old),
        TaskState::Pending => fit::swaps_places(state, old, new),
        _ => is_prepared(state, new) && is_staged(state, new),
    }
}

/// Whether `new` is staged, and has no node or was rejected before.
pub(crate) fn is_stuck(state: &State, new: &Task) -> bool {
    is_wanted(new)
        && predecessor(state, new).is_some()
        && match new.status.state {
            TaskState::Pending => fit::nowhere(state, new),
            _ => new.restarts > 0 && !new.by_update && !is_prepared(state, new),
        }
}

/// `new` fits only in the place of `old`. Returns false, and stops `old`, if an older release could start it there too early.
pub(crate) fn may_prepare_in_place(draft: &mut Draft<'_>, old: &Task, new: &Task) -> bool {
    let may = new.desired == TaskState::Ready && can_stage(draft.state(), old, new);
    if !may {
        shut_down(draft, old, TaskState::Shutdown, StopReason::Updated);
    }
    may
}
