//! Each task that the managers stop has a reason, and silence is one only if another task of the replica has taken over.

use super::{Verdict, changed};
use shoal_node_core_cluster::{is_desired, is_over};
use shoal_raft_objects::{StopReason, TaskState};
use shoal_raft_store::State;

pub fn check(before: &State, after: &State) -> Verdict {
    for (old, new) in changed(before, after) {
        if !old.is_some_and(is_desired) || is_desired(new) || is_over(new) {
            continue;
        }
        let is_silent = after
            .node(&new.node_id)
            .is_some_and(|node| node.status.absence.is_some());
        // The replacement may have ended since the decision.
        let mut slot = before.tasks_of_slot(&new.service_id, new.slot);
        let is_replaced =
            slot.any(|task| task.id != new.id && is_desired(task) && task.status.state >= TaskState::Running);
        match new.stop_reason {
            None => return Err(format!("{} was stopped without a reason", new.id)),
            Some(StopReason::NodeDown) if is_silent && !is_replaced => {
                return Err(format!("{} was stopped before its replacement ran", new.id));
            }
            Some(_) => {}
        }
    }
    Ok(())
}
