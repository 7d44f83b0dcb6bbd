//! Where tasks are found: by service, by node, by slot, by network.

use super::Index;
use shoal_raft_objects::{NetworkId, NodeId, ServiceId, Task, TaskId};

/// Kept beside the task table and changed only together with it.
#[derive(Clone, Debug, Default)]
pub struct TaskIndex {
    pub by_service: Index<ServiceId, TaskId>,
    pub by_node: Index<NodeId, TaskId>,
    pub by_slot: Index<(ServiceId, u64), TaskId>,
    pub by_network: Index<NetworkId, TaskId>,
}

impl TaskIndex {
    /// `change` is the task before and after.
    pub fn update(&mut self, id: &TaskId, change: (Option<&Task>, Option<&Task>)) {
        self.by_service.update(id, change, |t| [t.service_id.clone()]);
        self.by_node
            .update(id, change, |t| (!t.node_id.is_empty()).then(|| t.node_id.clone()));
        self.by_slot.update(id, change, |t| {
            (t.slot != 0).then(|| (t.service_id.clone(), t.slot))
        });
        self.by_network
            .update(id, change, |t| t.networks.iter().map(|on| on.network.clone()));
    }
}
