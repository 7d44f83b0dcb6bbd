//! The members of a moving group other than the replica that leads it.
//!
//! A companion has no standby. It is evicted when the leading replica stops, and the orchestrator replaces its task as after a
//! drain. The new task is held until the records name the node that has the data.

use super::plan::takes;
use super::{all, outage};
use crate::draft::Draft;
use crate::replacement::{order, version, withdraw};
use crate::task::{self, by_age, ended_by_itself, is_assigned, is_desired, is_wanted, occupies};
use crate::volumes::{self, Affinity};
use shoal_api_types::labels::ServiceOptions;
use shoal_raft_objects::MovePhase::*;
use shoal_raft_objects::{IdSource, MoveOutcome, NodeId, ReplicaMove, StopReason, Task, TaskState};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Whether the task is a companion's. A job takes part with all its slots.
pub(super) fn includes(moving: &ReplicaMove, task: &Task) -> bool {
    let mut own = moving
        .companions
        .iter()
        .filter(|companion| companion.service == task.service_id);
    own.any(|companion| companion.slot == task.slot || task.job_iteration.is_some())
}

pub(super) fn tasks<'a>(state: &'a State, moving: &'a ReplicaMove) -> impl Iterator<Item = &'a Arc<Task>> {
    let services: BTreeSet<_> = moving
        .companions
        .iter()
        .map(|companion| &companion.service)
        .collect();
    let tasks = services.into_iter().flat_map(|id| state.tasks_of_service(id));
    tasks.filter(|task| includes(moving, task))
}

/// A task of one of the group's jobs that may be running on the source.
pub(super) fn running_job<'a>(state: &'a State, moving: &'a ReplicaMove) -> Option<&'a Arc<Task>> {
    tasks(state, moving)
        .find(|task| task.job_iteration.is_some() && task.node_id == moving.source && occupies(task))
}

/// Whether the task has to stop for the last pass of its group's move. A job is awaited before that.
pub(crate) fn evicts(state: &State, task: &Task) -> bool {
    let stops =
        |moving: &ReplicaMove| matches!(moving.phase, Stopping | Syncing) && moving.source == task.node_id;
    task.job_iteration.is_none()
        && all(state)
            .iter()
            .any(|moving| stops(moving) && includes(moving, task))
}

/// The reason why the task must not be assigned now: its data is between two nodes.
pub(crate) fn hold(state: &State, task: &Task) -> Option<String> {
    let moving = all(state).iter().find(|moving| {
        let succeeded = moving.outcome == Some(MoveOutcome::Succeeded);
        let is_closed = match moving.phase {
            Copying => succeeded && task.job_iteration.is_some(),
            Stopping | Syncing | Activating => true,
            Resuming => !succeeded,
            _ => false,
        };
        is_closed && task.move_id.is_empty() && (includes(moving, task) || is_newcomer(state, moving, task))
    })?;
    let target = state
        .node(&moving.target)
        .map_or("a removed node", |node| node.display_name());
    Some(format!("its data is being moved to {target}"))
}

/// Whether the task belongs to a service that began to need the moving data after the move was requested.
fn is_newcomer(state: &State, moving: &ReplicaMove, task: &Task) -> bool {
    let Some(service) = state.service(&task.service_id) else {
        return false;
    };
    let options = ServiceOptions::of(&service.spec.labels);
    let follows_data = match task.service_id == moving.service {
        true => task.slot != moving.slot && options.group.is_some(),
        false => options.group.is_some() || options.affinity == Affinity::Strict,
    };
    follows_data && task.slot != 0 && needs_moved_data(state, moving, task)
}

/// Whether a task on the source may still write: a companion's, or one that is stopping, such as that of a removed service.
pub(super) fn may_write(state: &State, moving: &ReplicaMove) -> bool {
    let mut tasks = state.tasks_of_node(&moving.source).filter(|task| occupies(task));
    tasks.any(|task| includes(moving, task) || (!is_desired(task) && needs_moved_data(state, moving, task)))
}

fn needs_moved_data(state: &State, moving: &ReplicaMove, task: &Task) -> bool {
    let mut names = volumes::names(state, task).into_iter();
    names.any(|name| takes(moving, &name.at(state, &moving.source), &moving.source))
}

/// Replaces the tasks that were lost with a target that was given up, whatever their restart policy says.
pub(super) fn bring_back(draft: &mut Draft<'_>, moving: &ReplicaMove, ids: &mut dyn IdSource) {
    if draft.state().node(&moving.target).is_some() && !outage::is_abandoned(moving) {
        return;
    }
    for companion in &moving.companions {
        let Some(service) = draft.state().service(&companion.service).cloned() else {
            continue;
        };
        let slot = draft.state().tasks_of_slot(&service.id, companion.slot).cloned();
        let (lost, others): (Vec<_>, Vec<_>) = slot
            .filter(|task| task.desired < TaskState::Remove && task.job_iteration.is_none())
            .partition(|task| is_assigned(task) && task.node_id == moving.target);
        let last = lost.iter().max_by(|a, b| by_age(a, b));
        let mut successor = None;
        if let Some(last) = last.filter(|last| !ended_by_itself(last))
            && !others.iter().any(|task| is_wanted(task))
        {
            let own = version::after(draft.state(), &service, last);
            successor = Some(task::new(
                own.as_ref().unwrap_or(&service),
                last.slot,
                NodeId::default(),
                draft.wall,
                ids,
            ));
        }
        for task in &lost {
            withdraw(draft, task, StopReason::Moved);
        }
        if let Some(mut new) = successor {
            order::hold_back(draft.state(), &mut new);
            draft.create_task(new);
        }
    }
}
