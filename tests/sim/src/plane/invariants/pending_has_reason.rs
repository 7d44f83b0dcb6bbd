//! A task that is stored without a node says why, in a bounded text.

use super::{Verdict, changed};
use shoal_raft_objects::TaskState;
use shoal_raft_store::State;

const MESSAGE_BYTES_MAX: usize = 4096;

pub fn check(before: &State, after: &State) -> Verdict {
    for (_, task) in changed(before, after) {
        let status = &task.status;
        if status.state < TaskState::Assigned
            && (status.err.is_empty() || status.message.len() > MESSAGE_BYTES_MAX)
        {
            return Err(format!("{} waits with {status:?}", task.id));
        }
    }
    Ok(())
}
