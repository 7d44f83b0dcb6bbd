//! Replicas that an update leaves for later, because the state of their node would keep the new task from starting, or
//! because they are returning to service.

use crate::node_loss;
use crate::orchestrator::Slot;
use crate::replacement::version;
use crate::volumes;
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{Service, Task};
use shoal_raft_store::State;

/// Returns the reason why the slot's turn has to wait.
pub(crate) fn postponement(state: &State, service: &Service, slot: &Slot) -> Option<String> {
    slot.wanted().find_map(|task| {
        if let Some(binding) = awaited_data(state, service, task) {
            return Some(binding.to_string());
        }
        if version::is_returning(state, service, task) {
            return Some("the version that it ran is starting again".into());
        }
        let node = state.node(&task.node_id)?;
        node_loss::delay(state, task).map(|_| format!("node {} is down", node.display_name()))
    })
}

/// A strict replica whose data is on a node that takes no task would hold its lane, and with it the other replicas.
fn awaited_data(state: &State, service: &Service, task: &Task) -> Option<volumes::Binding> {
    let is_scaled = matches!(service.spec.mode.kind(), ModeKind::Replicated { replicas: 2.. });
    if !is_scaled || !task.node_id.is_empty() || volumes::affinity(state, task) != volumes::Affinity::Strict {
        return None;
    }
    let next = Task {
        spec: service.spec.task_template.clone().into(),
        ..task.clone()
    };
    let binding = volumes::binding(state, &next)?;
    (binding.is_for_data() && !binding.nodes.iter().any(|node| node.is_schedulable())).then_some(binding)
}
