//! Jobs: tasks that run to their end and are not started again once they succeeded.

use super::slot;
use super::{Scene, growth, restart, runs};
use crate::node_loss;
use crate::orchestrator::global::{qualifies, vacate};
use crate::replacement::{self, Cause};
use crate::task::{self, is_desired, is_over};
use shoal_api_types::swarm::RunState;
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{Availability, NodeId, Service, Task, TaskState, Time};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) fn reconcile(scene: &mut Scene<'_, '_>, service: &Service) -> Option<Time> {
    let is_idle = service.schedule.is_some() && !runs::is_running(service);
    let is_stopping = retire(scene, service, is_idle);
    if is_idle || scene.held || (is_stopping && present(scene, service).is_empty()) {
        return None;
    }
    match service.spec.mode.kind() {
        ModeKind::ReplicatedJob {
            max_concurrent,
            total,
        } => replicated(scene, service, max_concurrent, total),
        _ => global(scene, service),
    }
}

/// `total` completions, at most `max_concurrent` at a time; every completion has a slot of its own.
fn replicated(scene: &mut Scene<'_, '_>, service: &Service, max_concurrent: u64, total: u64) -> Option<Time> {
    let slots = slot::group(present(scene, service));
    for slot in &slots {
        restart::replace_ended(scene, service, slot);
    }
    let slots = slot::group(present(scene, service));
    let completed = slots.iter().filter(|slot| has_completed(&slot.tasks)).count() as u64;
    let active = slots
        .iter()
        .filter(|slot| {
            slot.wanted()
                .any(|t| !is_over(t) || restart::waits(t, scene.now()))
        })
        .count() as u64;
    let room = max_concurrent.saturating_sub(active);
    let taken: BTreeSet<u64> = slots.iter().map(|slot| slot.number).collect();
    // A slot whose task failed for good is not a completion, but its number is used.
    let given_up = (taken.len() as u64).saturating_sub(completed + active);
    let missing =
        growth::allowed(scene.draft.state(), service, completed + active + given_up, total).min(room);
    for number in (1..)
        .filter(|n| !taken.contains(n))
        .take(usize::try_from(missing).unwrap_or(usize::MAX))
    {
        if scene.draft.is_full() {
            break;
        }
        let new = task::new(service, number, NodeId::default(), scene.wall(), scene.ids);
        scene.draft.create_task(new);
    }
    restart::promote(scene, &scene.tasks(&service.id))
}

/// Once on every node that qualifies.
fn global(scene: &mut Scene<'_, '_>, service: &Service) -> Option<Time> {
    let nodes = scene.draft.state().nodes().clone();
    let slots = slot::group(present(scene, service));
    for slot in &slots {
        match nodes.get(&slot.node) {
            Some(node) if qualifies(service, node) => {
                restart::replace_ended(scene, service, slot);
            }
            _ => {
                for task in slot.wanted().filter(|t| !is_over(t)) {
                    vacate(scene, service, task);
                }
            }
        }
    }
    let counted = slots.iter().filter(|slot| slot.counts(service));
    let occupied: BTreeSet<&NodeId> = counted.map(|slot| &slot.node).collect();
    for node in nodes
        .iter()
        .filter(|n| n.spec.availability == Availability::Active && qualifies(service, n))
    {
        if !occupied.contains(&node.id) && !scene.draft.is_full() {
            let new = task::new(service, 0, node.id.clone(), scene.wall(), scene.ids);
            scene.draft.create_task(new);
        }
    }
    restart::promote(scene, &scene.tasks(&service.id))
}

fn present(scene: &Scene<'_, '_>, service: &Service) -> Vec<Arc<Task>> {
    let mut tasks = scene.tasks(&service.id);
    tasks.retain(|task| task.job_iteration == Some(service.job_iteration));
    tasks
}

/// Stops the tasks of runs that are over. Those of recorded runs stay as history, for their logs. Returns whether one of
/// these may still be running.
fn retire(scene: &mut Scene<'_, '_>, service: &Service, is_idle: bool) -> bool {
    let mut is_stopping = false;
    // A run that failed by the loss of a node may still complete there, until the next one begins.
    let has_failed = service
        .runs
        .last()
        .is_some_and(|run| run.state == RunState::Failed);
    for task in scene.tasks(&service.id) {
        let is_present = task.job_iteration == Some(service.job_iteration);
        if is_present
            && (!is_idle || task.status.state == TaskState::Complete || (has_failed && !is_over(&task)))
        {
            continue;
        }
        let is_recorded = service
            .runs
            .iter()
            .any(|run| task.job_iteration == Some(run.iteration));
        let state = scene.draft.state();
        let is_awaited = !task::is_on_lost_node(state, &task) || node_loss::delay(state, &task).is_some();
        is_stopping |= is_recorded && task::occupies(&task) && is_awaited;
        let desired = match is_recorded {
            true => TaskState::Shutdown,
            false => TaskState::Remove,
        };
        if task.desired < desired && (is_desired(&task) || is_over(&task)) && !scene.draft.is_full() {
            replacement::retire(scene.draft, &task, desired, Cause::RunEnded);
        }
    }
    is_stopping
}

fn has_completed(tasks: &[Arc<Task>]) -> bool {
    tasks.iter().any(|task| task.status.state == TaskState::Complete)
}
