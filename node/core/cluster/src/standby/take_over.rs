//! Keeps standbys from renewing the leases of an owner's former machine. [`crate::take_over`] has the whole sequence.

use super::{node_name, owned_by, promotion, set_owner, tasks, whole_copy};
use shoal_raft_objects::standby::{FenceCause, Phase};
use shoal_raft_objects::{NodeId, Standby};
use shoal_raft_store::State;
use std::time::Duration;

/// The leader's step for a record whose owner is being taken over. False if the usual step applies, as for a user's promotion.
pub(super) fn advance(state: &State, record: &mut Standby, managers_quiet: Duration) -> bool {
    let is_needed = renews(state, record);
    match record.phase {
        Phase::Copying if is_needed => promotion::fence(state, record, FenceCause::Automatic, managers_quiet),
        Phase::Fencing(fence) if fence.cause == FenceCause::Automatic && is_needed => {}
        Phase::Fencing(fence)
            if fence.cause == FenceCause::Automatic || !promotion::is_allowed(state, record, fence.cause) =>
        {
            set_owner(record, record.owner.clone());
        }
        _ => return false,
    }
    true
}

fn renews(state: &State, record: &Standby) -> bool {
    tasks::on_owner(state, record).any(|task| task.lease_freezes)
}

/// The name of a standby that may still grant leases to the owner. Only one with a whole copy does.
pub(crate) fn unanswered<'a>(state: &'a State, owner: &'a NodeId) -> Option<&'a str> {
    let mut open = owned_by(state, owner).filter(|record| {
        !matches!(record.phase, Phase::Fencing(fence) if fence.quiet.is_some()) && renews(state, record)
    });
    let copy = open.find_map(|record| whole_copy(record))?;
    Some(node_name(state, &copy.node))
}

/// Whether no standby grants leases to the owner, or can begin to.
pub(crate) fn is_cut_off(state: &State, owner: &NodeId) -> bool {
    crate::take_over::is_pending(state, owner)
        && unanswered(state, owner).is_none()
        && owned_by(state, owner).all(|record| has_fence(record) || !renews(state, record))
}

/// A returning owner would lift such a fence without a new epoch.
pub(crate) fn is_fenced(state: &State, owner: &NodeId) -> bool {
    owned_by(state, owner).any(|record| has_fence(record))
}

fn has_fence(record: &Standby) -> bool {
    matches!(record.phase, Phase::Fencing(_))
}
