//! Options that a rootless node cannot provide.

use super::{Filter, Load, on_nodes};
use shoal_node_core_host::restrictions::{Restrictions, TaskNeeds, message};
use shoal_raft_objects::{Node, Task};
use std::cell::OnceCell;

struct Rootless {
    task: Task,
    /// Computed at the first rootless node, which most clusters do not have.
    needs: OnceCell<TaskNeeds>,
}

pub fn filter(task: &Task) -> Box<dyn Filter> {
    let task = Task {
        spec: task.spec.clone(),
        ports: task.ports.clone(),
        node_networks: task.node_networks.clone(),
        ..Task::default()
    };
    Box::new(Rootless {
        task,
        needs: OnceCell::new(),
    })
}

impl Rootless {
    fn refusal(&self, node: &Node) -> Option<String> {
        let restrictions = Restrictions::of(&node.description)?;
        message(restrictions.against_task(self.needs.get_or_init(|| TaskNeeds::of(&self.task))))
    }
}

impl Filter for Rootless {
    fn admits(&self, node: &Node, _: &Load) -> bool {
        self.refusal(node).is_none()
    }

    fn explain(&self, nodes: u64) -> String {
        on_nodes("unsupported in rootless mode", nodes)
    }

    fn reason(&self, node: &Node, _: &Load) -> String {
        self.refusal(node).unwrap_or_default()
    }
}
