//! Another machine becomes a node while the former one may be only cut off, and still run tasks under their leases.
//!
//! The new boot is stored at once with `takes_over` set, so managers renew nothing for the former one. It gets no session yet,
//! so the node is down and its leased tasks expire as on any lost node. A standby cannot tell boots apart: it is fenced until
//! then, and afterwards grants only for a new epoch, which the former machine never receives.

use crate::standby;
use crate::task::occupies;
use shoal_api_types::durations;
use shoal_raft_objects::{Node, NodeId};
use shoal_raft_store::State;

/// Whether the node's boot waits for the leases of its former machine.
pub fn is_pending(state: &State, node: &NodeId) -> bool {
    let boot = state.node(node).and_then(|node| node.description.boot.as_ref());
    boot.is_some_and(|boot| boot.takes_over)
}

/// The reason why the new machine may not have a session yet.
pub fn delay(state: &State, node: &Node) -> Option<String> {
    if let Some(standby) = standby::take_over::unanswered(state, &node.id) {
        return Some(format!(
            "the former machine may still renew its leases at the standby {standby}, which has not responded yet; \
             if that node is off for good, run \"shoal node rm {standby}\" on a manager"
        ));
    }
    let running = state.tasks_of_node(&node.id).filter(|task| occupies(task));
    let leased = running.filter_map(|task| Some((task.lease?, task)));
    match leased.max_by_key(|(lease, _)| *lease) {
        Some((lease, task)) => Some(format!(
            "the former machine may still run task {}, so this one runs no tasks until that lease of {} has expired",
            task.name(),
            durations::format(lease)
        )),
        None => standby::take_over::is_fenced(state, &node.id)
            .then(|| "a standby copy of this node's data is still fenced".into()),
    }
}
