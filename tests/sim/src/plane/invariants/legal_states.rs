//! Managers want one of five states, and a task reaches a state of its node's only after it was assigned.

use super::{Verdict, changed};
use shoal_raft_objects::TaskState::{Assigned, Complete, Orphaned, Ready, Remove, Running, Shutdown};
use shoal_raft_store::State;

pub fn check(before: &State, after: &State) -> Verdict {
    for (old, new) in changed(before, after).filter(|(_, task)| task.attached.is_none()) {
        let goal = if new.job_iteration.is_some() {
            Complete
        } else {
            Running
        };
        if ![Ready, goal, Shutdown, Remove].contains(&new.desired) {
            return Err(format!("{} is wanted {}", new.id, new.desired.name()));
        }
        let legal = match new.status.state {
            Remove => false,
            Shutdown | Orphaned => true,
            Assigned => !new.node_id.is_empty(),
            Running if new.desired == Ready => false,
            state => state < Assigned || old.is_some_and(|old| old.status.state >= Assigned),
        };
        if !legal {
            return Err(format!("{} skipped a writer: {old:?} then {new:?}", new.id));
        }
    }
    Ok(())
}
