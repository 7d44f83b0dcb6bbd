//! Which nodes copy a stack's project files before a task needs them.

use super::resolve::COPIES;
use shoal_raft_objects::{Availability, ImageReport, NodeId, Role};
use shoal_raft_store::State;
use std::collections::BTreeMap;

/// `reports` say what the nodes that responded have under the image's id. Managers come first: they are always queried.
pub fn standby_nodes(state: &State, reports: &BTreeMap<NodeId, ImageReport>) -> Vec<NodeId> {
    let sharing = reports.iter().filter(|(_, report)| !report.private);
    let (others, holders): (Vec<_>, Vec<_>) = sharing.partition(|(_, report)| report.images.is_empty());
    let mut others: Vec<_> = others.iter().filter_map(|(id, _)| state.node(id)).collect();
    others.sort_by_key(|node| {
        (
            node.role != Role::Manager,
            node.spec.availability == Availability::Drain,
        )
    });
    let wanted = others.iter().take(COPIES.saturating_sub(holders.len()));
    wanted.map(|node| node.id.clone()).collect()
}
