//! Ready and active nodes only.

use super::{Filter, Load};
use shoal_raft_objects::{Availability, Node, NodeState};

pub struct Ready;

impl Filter for Ready {
    fn admits(&self, node: &Node, _: &Load) -> bool {
        node.is_schedulable()
    }

    fn explain(&self, nodes: u64) -> String {
        match nodes {
            1 => "1 node not available for new tasks".into(),
            n => format!("{n} nodes not available for new tasks"),
        }
    }

    fn reason(&self, node: &Node, _: &Load) -> String {
        let reason = match (node.status.state, node.spec.availability) {
            (NodeState::Down, _) => "node is down",
            (_, Availability::Drain) => "node is drained",
            (_, Availability::Pause) => "node is paused",
            _ => "node is not ready",
        };
        reason.into()
    }
}
