//! A replicated service: so many slots, wherever they fit.

use super::slot::{self, Slot};
use super::{Scene, growth, restart, update};
use crate::moves::Reserved;
use crate::replacement::{Cause, order, retire, version};
use crate::step::earliest;
use crate::task::{self};
use shoal_raft_objects::{NodeId, Service, Task, TaskState, Time};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) fn reconcile(scene: &mut Scene<'_, '_>, service: &Service, replicas: u64) -> Option<Time> {
    let moving = Reserved::of(scene.draft.state(), &service.id);
    let (tasks, revision) = (moving.others(scene.tasks(&service.id)), scene.draft.revision());
    let slots = slot::group(tasks.clone());
    // A replica that is stopped for a move counts, but displaces none with a lower number.
    let stopped = moving.slots.range(..=replicas).count() as u64;
    let (kept, surplus) = keep(scene.draft.state(), slots, service, replicas - stopped);
    for slot in &surplus {
        if scene.draft.is_full() {
            break;
        }
        for task in slot.tasks.iter().filter(|t| t.desired < TaskState::Remove) {
            retire(scene.draft, task, TaskState::Remove, Cause::ScaledDown);
        }
    }
    let drain_at = kept
        .iter()
        .filter_map(|slot| restart::replace_ended(scene, service, slot))
        .min();
    let taken = kept
        .iter()
        .map(|slot| slot.number)
        .chain(moving.slots.iter().copied());
    scale_up(scene, service, &taken.collect(), replicas);
    // Most steps change nothing, and then the tasks need not be read and grouped again.
    let slots = match scene.draft.revision() == revision && surplus.is_empty() {
        true => kept,
        false => {
            let slots = slot::group(moving.others(scene.tasks(&service.id))).into_iter();
            slots.filter(|slot| slot.counts(service)).collect()
        }
    };
    let update_at = update::advance(scene, service, &slots, false);
    let tasks = match scene.draft.revision() == revision {
        true => tasks,
        false => moving.others(scene.tasks(&service.id)),
    };
    let restart_at = restart::promote(scene, &tasks);
    earliest(drain_at, earliest(update_at, restart_at))
}

/// The slots that stay and those that are too many. Slots that run nothing go first, then those that get no requests,
/// then those on nodes that have most replicas, so what stays is spread evenly.
fn keep(state: &State, slots: Vec<Slot>, service: &Service, replicas: u64) -> (Vec<Slot>, Vec<Slot>) {
    let mut counted: Vec<Slot> = slots.into_iter().filter(|slot| slot.counts(service)).collect();
    let replicas = usize::try_from(replicas).unwrap_or(usize::MAX);
    if counted.len() <= replicas {
        return (counted, Vec::new());
    }
    let is_old = |task: &Task| super::is_dirty(service, task, state.node(&task.node_id).map(|node| &**node));
    let is_updating = counted.iter().flat_map(Slot::wanted).any(|task| is_old(task));
    // A new version that has crashed may only be between two crashes.
    let is_unsafe = |task: &Task| {
        task::is_on_lost_node(state, task) || (is_updating && task.restarts > 0 && !is_old(task))
    };
    let is_idle = |slot: &Slot| !slot.is_running() || slot.wanted().all(|task| is_unsafe(task));
    let class = |slot: &Slot| (is_idle(slot), slot.is_avoided(state));
    counted.sort_by_key(|slot| (class(slot), slot.number));
    let mut on_node: BTreeMap<NodeId, usize> = BTreeMap::new();
    let mut ranked: Vec<_> = counted
        .into_iter()
        .map(|slot| {
            let node = slot
                .wanted()
                .next()
                .map(|t| t.node_id.clone())
                .unwrap_or_default();
            let nth = on_node.entry(node).or_default();
            *nth += 1;
            ((class(&slot), *nth, slot.number), slot)
        })
        .collect();
    ranked.sort_by_key(|(rank, _)| *rank);
    let mut slots: Vec<Slot> = ranked.into_iter().map(|(_, slot)| slot).collect();
    let surplus = slots.split_off(replicas);
    (slots, surplus)
}

/// New tasks in free slots: first in those with a history, which may have volumes somewhere, then in the lowest.
fn scale_up(scene: &mut Scene<'_, '_>, service: &Service, taken: &BTreeSet<u64>, replicas: u64) {
    let missing = growth::allowed(scene.draft.state(), service, taken.len() as u64, replicas);
    if missing == 0 {
        return;
    }
    let history = scene.draft.state().tasks_of_service(&service.id);
    let known: BTreeSet<u64> = history
        .filter(|task| task.desired < TaskState::Remove)
        .map(|task| task.slot)
        .collect();
    let unknown = (1..).filter(|number| !known.contains(number));
    let free = known
        .iter()
        .copied()
        .chain(unknown)
        .filter(|number| !taken.contains(number));
    let spec = Arc::new(service.spec.task_template.clone());
    for number in free.take(usize::try_from(missing).unwrap_or(usize::MAX)) {
        if scene.draft.is_full() {
            break;
        }
        let mut new = task::with_spec(
            service,
            spec.clone(),
            number,
            NodeId::default(),
            scene.wall(),
            scene.ids,
        );
        new.by_update = service.on_trial;
        if let Some(earlier) = version::of_replica(scene.draft.state(), service, &new) {
            new = task::new(&earlier, number, NodeId::default(), scene.wall(), scene.ids);
        }
        order::hold_back(scene.draft.state(), &mut new);
        scene.draft.create_task(new);
    }
}
