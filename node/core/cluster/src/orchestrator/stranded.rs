//! Tasks on a lost node: set aside while a replacement is sought, then stopped or taken back.
//!
//! To the rest of the orchestrator a stranded task is not wanted, so its replica gets another one. Its desired state is
//! unchanged, so its node keeps it running.

use super::{replica_tasks, restart};
use crate::draft::Draft;
use crate::replacement::shut_down;
use crate::task::{by_age, ended_by_itself, is_desired, is_on_lost_node, is_over, is_wanted, occupies};
use crate::{enforcer, node_loss};
use shoal_raft_objects::{Service, StopReason, Task, TaskState};
use shoal_raft_store::State;
use std::sync::Arc;

/// Handles a wanted task on a lost node. Returns false if its replica waits for it.
pub(super) fn set_aside(draft: &mut Draft<'_>, task: &Task) -> bool {
    if node_loss::delay(draft.state(), task).is_some() {
        return false;
    }
    match draft.state().node(&task.node_id) {
        Some(node) if node.status.absence.is_some() && occupies(task) => set_stranded(draft, task, true),
        Some(_) => shut_down(draft, task, TaskState::Shutdown, StopReason::NodeDown),
        None => shut_down(draft, task, TaskState::Shutdown, StopReason::NodeRemoved),
    }
    true
}

/// Stops each stranded task whose replacement runs, and takes back the others whose node has returned.
pub(super) fn settle(draft: &mut Draft<'_>, service: &Service) {
    let tasks = draft.state().tasks_of_service(&service.id);
    let mut stranded: Vec<_> = tasks
        .filter(|task| task.stranded && is_desired(task))
        .cloned()
        .collect();
    // If several tasks of a replica return together, the most advanced one stays.
    stranded.sort_by(|a, b| b.status.state.cmp(&a.status.state).then_with(|| by_age(a, b)));
    for task in stranded {
        if draft.is_full() {
            break;
        }
        let state = draft.state();
        let others: Vec<_> = replacements(state, &task).cloned().collect();
        let is_replaced = others.iter().any(|other| has_taken_over(state, other));
        let is_final = ended_by_itself(&task) && !task.status.node_fault && !restart::allowed(&task);
        if let Some(reason) = enforcer::must_leave(state, service, &task) {
            shut_down(draft, &task, TaskState::Shutdown, reason);
        } else if is_replaced || (is_over(&task) && !is_final) {
            shut_down(draft, &task, TaskState::Shutdown, StopReason::NodeDown);
        } else if is_final || !is_on_lost_node(state, &task) {
            set_stranded(draft, &task, false);
            for other in &others {
                // Removed, since a replica's newest task must be the one that shows its outcome and its volumes.
                shut_down(draft, other, TaskState::Remove, StopReason::NodeReturned);
            }
        }
    }
}

/// The wanted tasks of the same replica. One that runs on the same node is the other half of a start-first update.
fn replacements<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a Arc<Task>> {
    replica_tasks(state, task).filter(|other| {
        let is_pair =
            other.node_id == task.node_id && occupies(other) && other.spec_version != task.spec_version;
        is_wanted(other) && other.job_iteration == task.job_iteration && !is_pair
    })
}

fn has_taken_over(state: &State, task: &Task) -> bool {
    match task.status.state {
        TaskState::Running => !is_on_lost_node(state, task),
        TaskState::Complete => task.job_iteration.is_some(),
        _ => false,
    }
}

fn set_stranded(draft: &mut Draft<'_>, task: &Task, stranded: bool) {
    let mut task = task.clone();
    task.stranded = stranded;
    task.mark_changed();
    draft.update_task(task);
}
