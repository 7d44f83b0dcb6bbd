//! Replicas that an update leaves for later, because a fault of their node would keep the new task from starting.

use crate::node_loss;
use crate::orchestrator::Slot;
use crate::scheduler::filter::{Pipeline, disk};
use crate::scheduler::load_of;
use crate::task::prototype;
use crate::volumes;
use shoal_raft_objects::{Service, Task, TaskState};
use shoal_raft_store::State;

/// Returns the reason why the slot's turn has to wait.
pub(crate) fn postponement(state: &State, service: &Service, slot: &Slot) -> Option<String> {
    slot.wanted().find_map(|task| {
        let node = state.node(&task.node_id)?;
        if node_loss::delay(state, task).is_some() {
            return Some(format!("node {} is down", node.display_name()));
        }
        let fault = disk::fault(node)?;
        (task.status.state == TaskState::Running && !fits_elsewhere(state, service, slot)).then(|| {
            format!(
                "node {} has the condition {}",
                node.display_name(),
                fault.kind.name()
            )
        })
    })
}

fn fits_elsewhere(state: &State, service: &Service, slot: &Slot) -> bool {
    let mut next = Task {
        slot: slot.number,
        ..prototype(state, service)
    };
    // For the names of volumes.
    next.service.name.clone_from(&service.spec.name);
    next.service.labels.clone_from(&service.spec.labels);
    let mut pipeline = Pipeline::new(&next);
    slot.number != 0
        && volumes::binding(state, &next).is_none()
        && node_loss::home(state, &next).is_none()
        && state
            .nodes()
            .iter()
            .any(|node| pipeline.admits(node, &load_of(state, &node.id)))
}
