//! An epoch that the managers have forgotten, as after a revert of their disks. Its owner still has the order, and reports it.

use super::{promotion, set_owner, update};
use crate::keys::{Key, may_receive};
use crate::moves;
use shoal_raft_objects::standby::{Phase, Retirement};
use shoal_raft_objects::{Duty, NodeId, Now, Standby, StandbyReport, Write};
use shoal_raft_store::State;

/// The most epochs or generations that a report can add, so that none exhausts the numbers.
const FORGOTTEN_MAX: u64 = 1 << 16;

pub(super) fn is_claim(record: &Standby, node: &NodeId, report: &StandbyReport) -> bool {
    // An owner gets the order to send only after its activation.
    let is_activated = matches!(record.phase, Phase::Activating { .. })
        && (node, report.epoch) == (&record.owner, record.epoch);
    report.duty == Duty::Send
        && (is_activated || (1..=FORGOTTEN_MAX).contains(&report.epoch.saturating_sub(record.epoch)))
}

/// Continues with exactly the claimed epoch: the node follows no earlier one, and the owner of a later one still prevails.
pub(super) fn settle(
    state: &State,
    stored: &Standby,
    node: &NodeId,
    claim: &StandbyReport,
    now: Now,
) -> Vec<Write> {
    let (mut record, mut writes) = (stored.clone(), Vec::new());
    record.generation = claim
        .generation
        .clamp(stored.generation, stored.generation + FORGOTTEN_MAX);
    match stored.phase {
        Phase::Removing => record.epoch = claim.epoch,
        _ if *node == stored.owner || may_receive(state, node, Key::Control) => {
            record.epoch = claim.epoch - 1;
            writes = promotion::hand_over(state, &mut record, node.clone());
            writes.extend(moves::store(state, promotion::end_moves(state, stored, now)));
            // The history in between is unknown, so no earlier point counts as an ancestor.
            record.replaced = record.epoch;
            record.identities.clear();
            for copy in [&mut record.copy, &mut record.former] {
                copy.take_if(|copy| copy.node == *node);
            }
        }
        // The node reports again with its next orders.
        Phase::Activating { .. } => return writes,
        Phase::Copying | Phase::Fencing(_) => keep_as_version(&mut record, node, claim.epoch),
    }
    writes.push(update(record));
    writes
}

/// A restricted worker cannot take a replica and its secrets by its own word. A user can restore the kept version.
fn keep_as_version(record: &mut Standby, node: &NodeId, epoch: u64) {
    record.epoch = epoch - 1;
    set_owner(record, record.owner.clone());
    let earlier = record.retired.extract_if(.., |retired| retired.node == *node);
    let tasks = earlier.flat_map(|retired| retired.tasks).collect();
    record.retired.push(Retirement {
        node: node.clone(),
        epoch,
        volumes: record.volumes.clone(),
        tasks,
    });
}
