//! The effect of a replica's last failure on the placement of its next task.

use super::spread::Candidate;
use crate::task::{by_age, ended_by_itself};
use shoal_raft_objects::{NodeId, Task, TaskState};
use shoal_raft_store::State;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Retry {
    /// The node could not run the task: any other is better.
    Avoid(NodeId),
    /// The program failed there: another node is better if it spreads the service equally well.
    Vary(NodeId),
}

impl Retry {
    pub fn of(state: &State, task: &Task) -> Option<Self> {
        let earlier = state
            .tasks_of_slot(&task.service_id, task.slot)
            .filter(|other| other.id != task.id);
        let last = earlier
            .max_by(|a, b| by_age(a, b))
            .filter(|last| ended_by_itself(last))?;
        let node = last.node_id.clone();
        // A task that has run may have left data in its mounts.
        let has_mounts = task
            .spec
            .container_spec
            .as_ref()
            .is_some_and(|spec| !spec.mounts.is_empty());
        match last.status.state {
            _ if last.spec_version != task.spec_version => None,
            TaskState::Rejected => Some(Self::Avoid(node)),
            TaskState::Failed if last.status.container.is_none() => Some(Self::Avoid(node)),
            TaskState::Failed if !has_mounts && !last.status.node_fault => Some(Self::Vary(node)),
            _ => None,
        }
    }

    pub fn adjust(&self, node: &NodeId, candidate: &mut Candidate) {
        match self {
            Self::Avoid(last) => candidate.failures += usize::from(last == node),
            Self::Vary(last) => candidate.failed_last = last == node,
        }
    }
}
