//! A task leaves the state only after it has stopped, or if it never had a node or its node is no longer a member.

use super::Verdict;
use shoal_raft_objects::{NodeState, TaskState};
use shoal_raft_store::State;

pub fn check(before: &State, after: &State) -> Verdict {
    if before.tasks().len() == after.tasks().len()
        && after.tasks().iter().all(|t| before.task(&t.id).is_some())
    {
        return Ok(());
    }
    for old in before.tasks().iter().filter(|old| after.task(&old.id).is_none()) {
        let assigned = old.status.state >= TaskState::Assigned;
        let member = after.node(&old.node_id).is_some();
        // One entry may both end a task whose lease has expired and delete it.
        let expired = old
            .lease
            .zip(after.node(&old.node_id))
            .is_some_and(|(lease, node)| {
                node.status.state == NodeState::Down && after.clock().since(node.status.since) > lease
            });
        let mut retired = before.standbys().iter().flat_map(|record| &record.retired);
        let expired =
            expired || (old.lease.is_some() && retired.any(|retired| retired.tasks.contains(&old.id)));
        // The same for a stopped task without data on an unreachable host, whose addresses are needed.
        let has_yielded = old.desired > TaskState::Complete
            && !old.networks.is_empty()
            && old.spec.mounts().next().is_none()
            && after.node(&old.node_id).is_some_and(|node| !node.is_in_service())
            && before
                .tasks_of_service(&old.service_id)
                .any(|task| task.status.state == TaskState::New);
        if assigned && member && !expired && !has_yielded && !old.status.state.is_terminal() {
            return Err(format!(
                "{} was forgotten while it was {}",
                old.id,
                old.status.state.name()
            ));
        }
    }
    Ok(())
}
