//! Tasks that may not stay on their node, and tasks whose end the managers record because their node cannot.

use crate::draft::Draft;
use crate::node_loss::Policy;
use crate::orchestrator::update;
use crate::replacement::{leaves_broken_path, leaves_faulty_disk, lost, version};
use crate::scheduler::filter::disk;
use crate::scheduler::fit;
use crate::step::earliest;
use crate::task::{is_assigned, is_desired, is_over, is_wanted, occupies};
use crate::{constraint, lease};
use shoal_raft_objects::{
    Availability, Node, NodeState, Service, ServiceId, StopReason, Task, TaskState, Time,
};
use shoal_raft_store::State;
use std::sync::Arc;
use std::time::Duration;

/// A node that has been down for so long is not waited for: its tasks release their addresses.
const ORPHANED_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

/// Whether a task may not stay on its node: drained, excluded by the constraints of the service as it is now, or unable to
/// start or serve there. The task runs until its node has stopped it, and holds its resources and ports so long.
pub(crate) fn must_leave(state: &State, service: &Service, task: &Task) -> Option<StopReason> {
    let node = state
        .node(&task.node_id)
        .filter(|_| is_desired(task) && !is_over(task))?;
    let is_unstarted =
        occupies(task) && task.status.state < TaskState::Running && task.status.container.is_none();
    // New constraints are an update, which can fail and be rolled back. Only a replica that waits for this node leaves at once,
    // if nothing else can help it.
    let awaits_update = || {
        task.slot != 0
            && task.job_iteration.is_none()
            && (update::is_paused(service) || (is_assigned(task) && node.status.state != NodeState::Down))
            && constraint::satisfies(node, &task.spec)
    };
    if crate::standby::tasks::evicts(state, task) {
        Some(StopReason::Promoted)
    } else if crate::standby::tasks::is_behind(state, task) {
        Some(StopReason::DataBehind)
    } else if node.spec.availability == Availability::Drain {
        Some(StopReason::NodeDrained)
    } else if !constraint::satisfies(node, &service.spec.task_template)
        && !awaits_update()
        && !version::stays_for_successor(state, service, task, state.clock())
        && !is_spared(state, service, task)
    {
        Some(StopReason::Constraints)
    } else if is_off_its_data(state, task) {
        Some(StopReason::Moved)
    } else if task.slot != 0
        && node.status.state == NodeState::Ready
        && ((is_unstarted && should_avoid_disk(state, task))
            || leaves_faulty_disk(state, task)
            || leaves_broken_path(state, task))
    {
        Some(StopReason::NodeCondition)
    } else if !is_assigned(task)
        && task.slot != 0
        && node.status.state == NodeState::Down
        && Policy::of(&service.spec) != Policy::Wait
    {
        // It was bound to the node by a policy that no longer applies.
        Some(StopReason::NodeDown)
    } else if has_outdated_pin(service, task) {
        Some(StopReason::Updated)
    } else {
        None
    }
}

/// Whether the constraints exclude the task from its node, which is down, but it is treated like any other task there: it may
/// still run, can continue elsewhere with its own version, or has nowhere to go.
pub(crate) fn is_spared(state: &State, service: &Service, task: &Task) -> bool {
    let is_excluded = |node: &&Arc<Node>| {
        node.status.state == NodeState::Down && !constraint::satisfies(node, &service.spec.task_template)
    };
    let next = || Task {
        spec: service.spec.task_template.clone().into(),
        ..task.clone()
    };
    task.slot != 0
        && task.job_iteration.is_none()
        && is_desired(task)
        && state.node(&task.node_id).filter(is_excluded).is_some_and(|node| {
            (node.hold().is_some() && is_assigned(task))
                || (constraint::satisfies(node, &task.spec) && fit::elsewhere(state, task))
                || !fit::elsewhere(state, &next())
        })
}

/// Whether the task waits for a node that only the policy `wait` chose, which the service no longer has.
fn has_outdated_pin(service: &Service, task: &Task) -> bool {
    let handover = service
        .rebalance
        .as_ref()
        .and_then(|rebalance| rebalance.handover.as_ref());
    !is_assigned(task)
        && task.slot != 0
        && task.move_id.is_empty()
        && handover.is_none_or(|handover| handover.new != task.id)
        && !task.status.err.is_empty()
        && Policy::of(&service.spec) != Policy::Wait
}

/// Whether the task's data is moving, or has moved, to another node.
pub(crate) fn is_off_its_data(state: &State, task: &Task) -> bool {
    crate::moves::evicts(state, task) || crate::volumes::is_misplaced(state, task)
}

/// Whether its node's disk is hung, or is full while the replica has another node to go to.
pub(crate) fn should_avoid_disk(state: &State, task: &Task) -> bool {
    let node = state
        .node(&task.node_id)
        .filter(|node| disk::fault(node).is_some());
    node.is_some_and(|node| disk::is_hung(node) || fit::elsewhere(state, task))
}

/// Attributes new failures on a node with a faulty disk to that node, before anything counts them against the service.
pub(crate) fn attribute_failures(draft: &mut Draft<'_>, service: &ServiceId) {
    let state = draft.state();
    let failed = state.tasks_of_service(service).filter(|task| {
        matches!(task.status.state, TaskState::Failed | TaskState::Rejected)
            && is_wanted(task)
            && !task.status.node_fault
            && state.node(&task.node_id).is_some_and(|node| disk::fault(node).is_some())
            // A task that is itself a retry there follows its restart policy, or it would be repeated without end.
            && (task.start_after.is_none() || should_avoid_disk(state, task))
    });
    for mut task in failed.map(|task| Task::clone(task)).collect::<Vec<_>>() {
        task.status.node_fault = true;
        task.mark_changed();
        draft.update_task(task);
    }
}

/// Ends the tasks whose report will never come: their lease has expired, their node is removed or down for a day, or
/// their addresses are needed.
pub(crate) fn abandon(
    draft: &mut Draft<'_>,
    service: &ServiceId,
    refusals: &mut lease::Refusals,
) -> Option<Time> {
    let (mut wake_at, mut has_expired) = (None, false);
    let tasks = draft.state().tasks_of_service(service);
    let placed = tasks.filter(|task| !task.node_id.is_empty() && !is_over(task));
    for task in placed.cloned().collect::<Vec<_>>() {
        let lease = task.lease.filter(|_| is_assigned(&task));
        let due = match lease {
            Some(lease) => refusals.expiry(draft, &task, lease),
            None => orphaned_at(draft, &task),
        };
        if due.is_none_or(|at| draft.now < at) {
            wake_at = earliest(wake_at, due);
            continue;
        }
        let mut task = Task::clone(&task);
        task.status.timestamp = draft.wall;
        if lease.is_some() {
            has_expired = true;
            task.status.state = TaskState::Failed;
            task.status.node_fault = true;
            let reason = match crate::standby::tasks::is_superseded(draft.state(), &task) {
                true => StopReason::Promoted,
                false => StopReason::LeaseExpired,
            };
            task.stop_reason.get_or_insert(reason);
        } else {
            task.status.state = TaskState::Orphaned;
            task.status.message = "node is gone".into();
        }
        draft.update_task(task);
    }
    // The task may have written to a new volume without reporting it, and its replacement is placed in this step.
    if has_expired {
        crate::volumes::records::observe(draft, service);
    }
    wake_at
}

fn orphaned_at(draft: &Draft<'_>, task: &Task) -> Option<Time> {
    let Some(node) = draft.state().node(&task.node_id) else {
        return Some(draft.now);
    };
    if is_assigned(task) && lost::yields_addresses(draft.state(), task) {
        return Some(draft.now);
    }
    // A replica waits for ever. Global services would collect the tasks of every host that was ever discarded.
    let is_kept = task.attached.is_none() && is_desired(task) && (task.slot != 0 || !task.stranded);
    (node.status.state == NodeState::Down && is_assigned(task) && !is_kept)
        .then(|| node.status.since.after(ORPHANED_AFTER))
}
