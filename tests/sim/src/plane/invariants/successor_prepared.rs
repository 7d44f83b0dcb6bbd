//! An update, a constraint or a rebalance stops a serving task only when its successor is prepared, or needs its place.
//! A drain has a deadline, but must have requested one.

use super::{Verdict, changed};
use shoal_node_core_cluster::{is_desired, is_wanted};
use shoal_raft_objects::{FeatureLevel, NodeState, StopReason, Task, TaskState};
use shoal_raft_store::State;
use std::time::Duration;

pub fn check(before: &State, after: &State) -> Verdict {
    for (old, new) in changed(before, after) {
        // A report that was still being replicated was not in the view of the decision.
        let served = old.is_some_and(|old| {
            is_wanted(old)
                && old.status.state == TaskState::Running
                && after.clock().since(old.meta.entered) > Duration::from_secs(1)
        });
        let is_replaced = match new.stop_reason {
            Some(StopReason::Updated | StopReason::Rebalanced) => true,
            // These are how a global service is scaled down.
            Some(StopReason::Constraints | StopReason::NodeDrained) => {
                new.slot != 0 && new.job_iteration.is_none()
            }
            _ => false,
        };
        let is_up = after
            .node(&new.node_id)
            .is_some_and(|node| node.status.state != NodeState::Down);
        if !served || is_desired(new) || !is_replaced || !is_up || !before.managers_support(FeatureLevel::V8)
        {
            continue;
        }
        let mut others = before.tasks_of_service(&new.service_id).filter(|other| {
            other.id != new.id && other.slot == new.slot && (new.slot != 0 || other.node_id == new.node_id)
        });
        let is_drained = new.stop_reason == Some(StopReason::NodeDrained);
        let suffices =
            |other: &Task| is_drained || other.status.state >= TaskState::Ready || needs_place(other);
        if !others.any(|other| is_desired(other) && suffices(other)) {
            return Err(format!(
                "{} was stopped before its successor was prepared",
                new.name()
            ));
        }
    }
    Ok(())
}

/// Addresses are given before the placement, and the ports of other services are not counted as free.
fn needs_place(task: &Task) -> bool {
    (task.status.state == TaskState::New && !task.status.err.is_empty())
        || task.status.err.contains("port already in use")
}
