//! An epoch that the managers have forgotten, as after a revert of their disks. Its owner and its standby still have their
//! orders, and report them.

use super::{
    is_lost, is_source_broken, node_name, promotion, replace_in_place, set_owner, status, tasks, update,
};
use crate::keys::{Key, may_receive};
use crate::moves;
use shoal_api_types::swarm::{StandbyProblem, StandbyProblemKind};
use shoal_raft_objects::standby::{Phase, Retirement, Rival, StandbyCopy};
use shoal_raft_objects::{Duty, NodeId, Now, Standby, StandbyId, StandbyReport, TaskState, Write};
use shoal_raft_store::State;
use std::time::Duration;

/// The most epochs or generations that a report can add, so that none exhausts the numbers.
const FORGOTTEN_MAX: u64 = 1 << 16;
/// Of a node's id in a report.
const ID_BYTES_MAX: usize = 64;
/// Nodes that reconnect or boot together report within this time. The former owner must not prevail by being the first.
const HEAD_START: Duration = Duration::from_secs(30);

/// The owner that the report of `node` names, if the record has yet to learn of it.
pub(super) fn claim(record: &Standby, node: &NodeId, report: &StandbyReport) -> Option<Rival> {
    let owner = match report.duty {
        Duty::Send => node,
        Duty::Receive { .. } if (1..=ID_BYTES_MAX).contains(&report.peer.as_str().len()) => &report.peer,
        _ => return None,
    };
    // Nodes get these two orders only after the activation.
    let is_activated = matches!(record.phase, Phase::Activating { .. })
        && (owner, report.epoch) == (&record.owner, record.epoch);
    let is_later = (1..=FORGOTTEN_MAX).contains(&report.epoch.saturating_sub(record.epoch))
        && (owner == node || *owner != record.owner);
    (is_activated || is_later).then(|| Rival {
        node: owner.clone(),
        epoch: report.epoch,
    })
}

/// Believes the claim of `node`, leaves it to a user, or rejects it. `owner_heard` is that of [`super::report()`].
pub(super) fn settle(
    state: &State,
    stored: &Standby,
    node: &NodeId,
    (claim, generation): (Rival, u64),
    now: Now,
    owner_heard: Duration,
) -> Vec<Write> {
    let (mut record, mut writes) = (stored.clone(), Vec::new());
    record.generation = generation.clamp(stored.generation, stored.generation + FORGOTTEN_MAX);
    // A restricted worker cannot take a replica and its secrets by its own word, nor give them to any node that it likes.
    let is_believed = may_receive(state, node, Key::Control)
        || (*node == stored.owner && (claim.node == *node || was_standby(stored, &claim.node)));
    // An owner that names another one was retired, so its data has not continued.
    let has_diverged = ![node, &claim.node].contains(&&stored.owner) && serves(state, stored, owner_heard);
    match stored.phase {
        Phase::Removing => record.epoch = claim.epoch,
        Phase::Copying if has_diverged && (is_believed || was_standby(stored, node)) => {
            reject(&mut record, &claim);
            record.rival = Some(claim);
        }
        _ if is_believed => {
            writes = accept(state, &mut record, &claim, now);
            if claim.node != *node && record.copy.as_ref().is_none_or(|copy| copy.node == *node) {
                // Its copy is the newest one within reach.
                record.former.take_if(|former| former.node == *node);
                record.copy = Some(StandbyCopy {
                    node: node.clone(),
                    generation: generation.min(record.generation),
                    ..StandbyCopy::default()
                });
            }
        }
        // The node reports again with its next orders.
        Phase::Activating { .. } => return writes,
        _ if *node == stored.owner || was_standby(stored, node) => dispute(state, &mut record, claim),
        // Any other node must neither stop the replica, nor end a dispute.
        _ if claim.node == *node && disputed(stored).is_none() => keep_as_version(&mut record, &claim),
        _ => return writes,
    }
    writes.extend((record != *stored).then(|| update(record)));
    writes
}

/// Whether the owner takes writes. Reverted managers list tasks as running that ended long ago, until they hear from the node.
fn serves(state: &State, record: &Standby, owner_heard: Duration) -> bool {
    owner_heard >= HEAD_START
        && !is_lost(state, &record.owner)
        && !is_source_broken(state, record)
        && tasks::on_owner(state, record).any(|task| {
            task.status.state == TaskState::Running && tasks::mounts(state, record, task).contains(&true)
        })
}

/// The claim for which the replica waits. A rival of an epoch that the record has passed has only left its data.
pub(super) fn disputed(record: &Standby) -> Option<&Rival> {
    record.rival.as_ref().filter(|rival| rival.epoch > record.epoch)
}

/// The node that keeps the data of a forgotten failover, which the serving data does not continue.
pub fn diverged_on<'a>(state: &'a State, id: &StandbyId) -> Option<&'a str> {
    let record = state.standby(id)?;
    let rival = record.rival.as_ref().filter(|_| disputed(record).is_none())?;
    let name = state.node(&rival.node)?.display_name();
    let (mut retired, mut kept) = (record.retired.iter(), record.kept.iter());
    (retired.any(|retired| retired.node == rival.node && !retired.volumes.is_empty())
        || kept.any(|kept| kept.node == name && status::exists(state, kept)))
    .then_some(name)
}

fn was_standby(record: &Standby, node: &NodeId) -> bool {
    let mut copies = record.copy.iter().chain(&record.former);
    copies.any(|copy| copy.node == *node) || record.discarded.contains_key(node)
}

/// Continues with exactly the claimed epoch: its owner follows no earlier one, and the owner of a later one still prevails.
pub(super) fn accept(state: &State, record: &mut Standby, claim: &Rival, now: Now) -> Vec<Write> {
    let moves = moves::store(state, promotion::end_moves(state, record, now));
    record.epoch = claim.epoch - 1;
    let mut writes = promotion::hand_over(state, record, claim.node.clone());
    writes.extend(moves);
    // The history in between is unknown, so no earlier point counts as an ancestor.
    record.replaced = record.epoch;
    record.identities.clear();
    for copy in [&mut record.copy, &mut record.former] {
        copy.take_if(|copy| copy.node == claim.node);
    }
    writes
}

/// Stops the replica until a user calls [`accept`] or [`reject`].
fn dispute(state: &State, record: &mut Standby, claim: Rival) {
    if record
        .rival
        .as_ref()
        .is_some_and(|rival| rival.epoch >= claim.epoch)
    {
        return;
    }
    let (name, epoch) = (&record.name, claim.epoch);
    let (owner, rival) = (node_name(state, &record.owner), node_name(state, &claim.node));
    record.owner_problem = Some(StandbyProblem {
        kind: StandbyProblemKind::SourceBehind,
        message: format!(
            "a restricted worker reports that {rival} has taken the data over in epoch {epoch}, which the managers lack, as if \
             they were reverted: continue there by `shoal service promote {name}`, or on {owner} by \
             `shoal service standby --reset {name}`. The other data is kept"
        ),
    });
    (record.phase, record.rival) = (Phase::Copying, Some(claim));
}

/// Continues on the record's owner, in an epoch that no point of the claimed one belongs to.
pub(super) fn reject(record: &mut Standby, claim: &Rival) {
    keep_as_version(record, claim);
    replace_in_place(record);
}

/// Retires the claimed owner. A user can restore the kept version.
fn keep_as_version(record: &mut Standby, claim: &Rival) {
    record.epoch = claim.epoch - 1;
    set_owner(record, record.owner.clone());
    let earlier = record
        .retired
        .extract_if(.., |retired| retired.node == claim.node);
    let tasks = earlier.flat_map(|retired| retired.tasks).collect();
    record.retired.push(Retirement {
        node: claim.node.clone(),
        epoch: claim.epoch,
        volumes: record.volumes.clone(),
        tasks,
    });
}
