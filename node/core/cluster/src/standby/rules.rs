//! A node's own decisions. Each takes the newest order that the node has stored.

use shoal_api_types::swarm::{StandbyProblem, StandbyProblemKind};
use shoal_api_types::transfer::VolumeIdentity;
use shoal_raft_objects::standby::Point;
use shoal_raft_objects::{Duty, NodeId, StandbyOrder, TaskId};
use std::collections::BTreeMap;

/// The other node of a round or renewal, and the order under which that began.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    pub node: NodeId,
    pub epoch: u64,
    pub generation: u64,
}

impl Peer {
    fn is_named_by(&self, order: &StandbyOrder) -> bool {
        (&self.node, self.epoch, self.generation) == (&order.peer, order.epoch, order.generation)
    }
}

/// Whether the standby may begin a round, and later commit it.
pub fn accepts_round(order: &StandbyOrder, owner: &Peer) -> bool {
    matches!(order.duty, Duty::Receive { .. }) && owner.is_named_by(order)
}

/// Only a standby whose point is recorded renews leases, so a promotion has to fence no other node than that one.
pub fn grants_renewal(order: &StandbyOrder, owner: &Peer) -> bool {
    order.duty == Duty::Receive { recorded: true } && owner.is_named_by(order)
}

/// The owner's tasks whose leases a grant extends. A replaced standby may never learn that it must stop granting.
pub fn renewed_tasks<'a>(order: &'a StandbyOrder, standby: &Peer) -> &'a [TaskId] {
    match order.duty == Duty::Send && standby.is_named_by(order) {
        true => &order.tasks,
        false => &[],
    }
}

/// Refuses a round whose volumes, `found`, are not those of the last point: it would overwrite the only copy of their data.
pub fn check_source(
    order: &StandbyOrder,
    last: Option<&Point>,
    found: &BTreeMap<String, VolumeIdentity>,
) -> Result<(), StandbyProblem> {
    let last = last.filter(|point| (point.epoch, point.generation) == (order.epoch, order.generation));
    let previous = last.map_or(&order.identities, |point| &point.identities);
    for name in &order.volumes {
        let (kind, what) = match (found.get(name), previous.get(name)) {
            (None, _) => (StandbyProblemKind::SourceMissing, "is missing"),
            (Some(now), Some(before)) if !now.continues(before) => {
                (StandbyProblemKind::SourceRecreated, "was recreated")
            }
            _ => continue,
        };
        let replica = &order.name;
        let message = format!(
            "volume {name} {what}, so the standby copy is no longer updated: return to the copy's data with \
             `shoal service promote {replica}`, or give that up with `shoal service standby --reset {replica}`"
        );
        return Err(StandbyProblem { kind, message });
    }
    Ok(())
}
