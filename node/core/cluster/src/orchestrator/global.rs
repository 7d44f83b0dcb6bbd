//! A global service: one task on every node that qualifies.

use super::slot::{self, Slot};
use super::{Scene, depends, restart, update};
use crate::constraint;
use crate::replacement::{Cause, lost, order, overlap, retire, version};
use crate::scheduler::filter::platform;
use crate::step::earliest;
use crate::task::{self, is_lost, is_on_lost_node, occupies};
use shoal_raft_objects::{Availability, Membership, Node, Service, Task, TaskState, Time};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) fn reconcile(scene: &mut Scene<'_, '_>, service: &Service) -> Option<Time> {
    let nodes = scene.draft.state().nodes().clone();
    let slots = slot::group(scene.tasks(&service.id));
    let (mut occupied, mut is_moving) = (BTreeSet::new(), false);
    for slot in &slots {
        let node = nodes.get(&slot.node).map(|n| &**n);
        match node {
            Some(node) if qualifies(service, node) => {
                if slot.counts(service) {
                    occupied.insert(slot.node.clone());
                    restart::replace_ended(scene, service, slot);
                }
            }
            Some(node) if constraint::satisfies(node, &service.spec.task_template) => {
                // Down or drained, not unfit: what it ran stays visible as history.
                slot.wanted().for_each(|task| vacate(scene, service, task));
            }
            Some(node) if keep_excluded(scene, service, node, slot) => is_moving = true,
            None if depends::released_task(scene.draft.state(), service)
                .is_some_and(|task| task.node_id == slot.node) =>
            {
                let open = slot.tasks.iter().filter(|task| task::is_desired(task));
                open.for_each(|task| vacate(scene, service, task));
            }
            _ => remove(scene, slot),
        }
    }
    let is_blocked = slots
        .iter()
        .any(|slot| blocks_other_nodes(scene.draft.state(), service, slot));
    for node in nodes.iter() {
        if takes_new_task(service, node) && !occupied.contains(&node.id) && !scene.draft.is_full() {
            let mut new = task::new(service, 0, node.id.clone(), scene.wall(), scene.ids);
            new.by_update = is_moving || service.on_trial;
            if is_blocked {
                new.desired = TaskState::Ready;
            }
            if let Some(earlier) = version::on_entering_node(scene.draft.state(), service, &new) {
                new = task::new(&earlier, 0, node.id.clone(), scene.wall(), scene.ids);
            }
            order::hold_back(scene.draft.state(), &mut new);
            scene.draft.create_task(new);
        }
    }
    let slots: Vec<_> = slot::group(scene.tasks(&service.id))
        .into_iter()
        .filter(|slot| {
            // A paused node keeps what it has, outdated or not. A wanted task on a down node keeps the update open.
            let is_awaited = |node: &Node| is_lost(Some(node)) && slot.wanted().next().is_some();
            nodes.get(&slot.node).is_some_and(|node| {
                node.spec.availability == Availability::Active
                    && (qualifies(service, node) || is_awaited(node))
            }) && slot.counts(service)
        })
        .collect();
    let update_at = update::advance(scene, service, &slots, is_moving);
    let mut tasks = scene.tasks(&service.id);
    tasks.retain(|task| !is_blocked || scene.is_dirty(service, task));
    let restart_at = restart::promote(scene, &tasks);
    let proofs = slots.iter().filter(|_| is_moving).flat_map(Slot::wanted);
    let proofs = proofs.map(|task| task.meta.entered.after(update::monitor(service)));
    let proof_at = proofs.filter(|at| *at > scene.now()).min();
    earliest(proof_at, earliest(update_at, restart_at))
}

/// Whether the global service is about to get a task on some node.
pub fn lacks_task(state: &State, service: &Service) -> bool {
    let slots = slot::group(state.tasks_of_service(&service.id).cloned().collect());
    let occupied: BTreeSet<_> = slots
        .iter()
        .filter(|slot| slot.counts(service))
        .map(|slot| &slot.node)
        .collect();
    state
        .nodes()
        .iter()
        .any(|node| takes_new_task(service, node) && !occupied.contains(&node.id))
}

fn takes_new_task(service: &Service, node: &Node) -> bool {
    node.spec.availability == Availability::Active && qualifies(service, node)
}

/// Could run a task of the service, or keep the one that it has.
pub(crate) fn qualifies(service: &Service, node: &Node) -> bool {
    node.spec.availability != Availability::Drain
        && node.membership == Membership::Accepted
        && !is_lost(Some(node))
        && constraint::satisfies(node, &service.spec.task_template)
        && platform::supports(node, &service.spec.task_template)
}

/// Keeps the replica on a node that an update excludes running, unless the service works elsewhere.
fn keep_excluded(scene: &mut Scene<'_, '_>, service: &Service, node: &Node, slot: &Slot) -> bool {
    let stays =
        |task: &&Arc<Task>| version::stays_for_successor(scene.draft.state(), service, task, scene.now());
    let Some(last) = slot.tasks.last().filter(stays) else {
        return false;
    };
    if node.spec.availability == Availability::Drain {
        return false;
    }
    if is_lost(Some(node)) {
        slot.wanted()
            .for_each(|task| _ = lost::set_aside(scene.draft, service, task));
    } else if slot.counts(service) {
        restart::replace_ended(scene, &task::version_of(service, last), slot);
    } else if !scene.draft.is_full() {
        let own = task::version_of(service, last);
        let mut new = task::new(&own, 0, node.id.clone(), scene.wall(), scene.ids);
        order::hold_back(scene.draft.state(), &mut new);
        scene.draft.create_task(new);
    }
    true
}

/// Whether a task on a node that an update has excluded must end before the new version starts.
fn blocks_other_nodes(state: &State, service: &Service, slot: &Slot) -> bool {
    let blocks = |node: &Node, task: &Task| {
        occupies(task)
            && !is_on_lost_node(state, task)
            && constraint::satisfies(node, &task.spec)
            && !constraint::satisfies(node, &service.spec.task_template)
            && !overlap::may_leave_last(state, service, task)
    };
    state
        .node(&slot.node)
        .is_some_and(|node| slot.tasks.iter().any(|task| blocks(node, task)))
}

/// Ends a wanted task whose node does not qualify, unless the node is only down.
pub(super) fn vacate(scene: &mut Scene<'_, '_>, service: &Service, task: &Task) {
    if scene.draft.is_full() {
        return;
    }
    let is_only_down = scene.draft.state().node(&task.node_id).is_some_and(|node| {
        node.spec.availability != Availability::Drain
            && is_lost(Some(node))
            && constraint::satisfies(node, &service.spec.task_template)
    });
    if is_only_down {
        lost::set_aside(scene.draft, service, task);
    } else {
        retire(scene.draft, task, TaskState::Shutdown, Cause::NodeExcluded);
    }
}

fn remove(scene: &mut Scene<'_, '_>, slot: &Slot) {
    if scene.draft.is_full() {
        return;
    }
    for task in slot.tasks.iter().filter(|task| task.desired < TaskState::Remove) {
        retire(scene.draft, task, TaskState::Remove, Cause::NodeExcluded);
    }
}
