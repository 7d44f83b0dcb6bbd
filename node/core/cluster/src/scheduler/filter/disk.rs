//! A node whose disk is hung gets no task, and one whose disk is full only as a last resort.

use super::{Filter, Load, on_nodes};
use shoal_raft_objects::{Condition, ConditionKind, Node};

pub struct Disk {
    pub may_be_full: bool,
}

pub fn is_hung(node: &Node) -> bool {
    node.has_condition(ConditionKind::DiskHung)
}

/// The condition that keeps the node from creating containers.
pub fn fault(node: &Node) -> Option<&Condition> {
    let mut conditions = node.description.conditions.iter();
    conditions.find(|condition| matches!(condition.kind, ConditionKind::DiskFull | ConditionKind::DiskHung))
}

impl Filter for Disk {
    fn admits(&self, node: &Node, _: &Load) -> bool {
        fault(node).is_none() || (self.may_be_full && !is_hung(node))
    }

    fn explain(&self, nodes: u64) -> String {
        on_nodes("disk full or hung", nodes)
    }

    fn reason(&self, node: &Node, _: &Load) -> String {
        format!(
            "node has the condition {}",
            fault(node).map_or("", |fault| fault.kind.name())
        )
    }
}
