//! A task that could not be prepared is rejected. Once it was started, it fails instead.
//!
//! The log skips states that a task only passes through, so a failure before the start cannot be told from it.

use super::{Verdict, changed};
use shoal_raft_objects::TaskState;
use shoal_raft_store::State;

pub fn check(before: &State, after: &State) -> Verdict {
    for (old, new) in changed(before, after) {
        let started =
            old.is_some_and(|old| (TaskState::Starting..TaskState::Rejected).contains(&old.status.state));
        if started && new.status.state == TaskState::Rejected {
            return Err(format!("{} was rejected after its start", new.id));
        }
    }
    Ok(())
}
