//! Standby copies of replicas' volumes, and their promotion. `docs/internals/failover.md` explains why it is safe.
//!
//! ```text
//! Copying ──▶ Fencing ──▶ Activating ──▶ Copying, with a new owner and epoch
//!  │  ▲──────────┴────────────┘ refused, or the owner has returned
//!  └▶ Removing
//! ```
//!
//! The leader's step derives the records from labels, chooses the standbys and promotes them. Any manager derives a node's
//! [`orders()`] and stores its [`report()`]. Nodes follow the [`rules`], also while they reach no manager.

mod choice;
mod forgotten;
mod labels;
pub mod layout;
mod leader;
mod orders;
mod predecessors;
mod promotion;
mod refusal;
mod report;
mod requests;
pub mod rules;
mod status;
pub(crate) mod take_over;
pub(crate) mod tasks;

pub use forgotten::diverged_on;
pub(crate) use leader::{Memory, advance};
pub use orders::orders;
pub(crate) use orders::{concerned_nodes, templates};
pub use predecessors::{FormerData, former_data};
pub use report::report;
pub use requests::{Promotion, promote, reset};
pub(crate) use status::{advice, lacks_saved_writes, way_out};
pub use status::{ended, statuses};

use crate::data::{Member, has_data, reverted};
use crate::moves;
use shoal_api_types::swarm::StandbyProblemKind::{
    self, SourceBehind, SourceFailed, SourceMissing, SourceRecreated,
};
use shoal_raft_objects::standby::{Phase, StandbyCopy, Versions};
use shoal_raft_objects::{ConditionKind, FeatureLevel, Node, NodeId, ReplicaMove, Standby, Write};
use shoal_raft_store::State;
use std::sync::Arc;

/// The records whose volumes are on `node`.
pub(crate) fn owned_by<'a>(state: &'a State, node: &'a NodeId) -> impl Iterator<Item = &'a Arc<Standby>> {
    let all = state.standbys_of_node(node);
    all.filter(move |record| record.owner == *node && record.phase != Phase::Removing)
}

/// The record of this copy of a volume.
pub(crate) fn of_volume<'a>(state: &'a State, name: &str, node: &'a NodeId) -> Option<&'a Arc<Standby>> {
    owned_by(state, node).find(|record| record.volumes.iter().any(|own| own == name))
}

/// Whether `node` is the standby of this volume of `owner`, and sets a volume aside that is in the way of a move.
pub(crate) fn is_held_by(state: &State, name: &str, owner: &NodeId, node: &Node) -> bool {
    let copy = of_volume(state, name, owner).and_then(|record| record.copy.as_ref());
    copy.is_some_and(|copy| copy.node == node.id) && node.description.feature_level() >= FeatureLevel::V8
}

/// Whether a promotion has recorded the volume on `node`, which may not have published it yet.
pub(crate) fn is_activating(state: &State, name: &str, node: &NodeId) -> bool {
    of_volume(state, name, node).is_some_and(|record| matches!(record.phase, Phase::Activating { .. }))
}

/// Refuses to replace a volume that a promotion is about to publish. One that is stuck must not block the remedy.
pub(crate) fn check_settled(state: &State, name: &str) -> Result<(), String> {
    let mut records =
        crate::volumes::records::named(state, name).filter_map(|copy| of_volume(state, name, &copy.node));
    let found = records.find(|record| {
        let is_stuck =
            is_lost(state, &record.owner) || record.copy.as_ref().is_none_or(|copy| copy.problem.is_some());
        matches!(record.phase, Phase::Activating { .. }) && !is_stuck
    });
    found.map_or(Ok(()), |record| {
        Err(format!(
            "the standby copy of {} is being promoted: wait for that",
            record.name
        ))
    })
}

/// The members whose services exist.
fn members(state: &State, record: &Standby) -> Vec<Member> {
    let owner = crate::data::node_or_removed(state, &record.owner);
    let all = record.members.iter();
    all.filter_map(|(name, slot)| {
        let service = state.service_named(name)?;
        let next = tasks::after_promotion(state, service, *slot);
        Some(Member::with_next(state, service, next, &owner))
    })
    .collect()
}

/// Whether the move is in progress, and takes one of the record's volumes from or to its owner.
fn is_moved_by(record: &Standby, moving: &ReplicaMove) -> bool {
    !moving.phase.is_over()
        && (moving.source == record.owner || moving.target == record.owner)
        && moving
            .volumes
            .iter()
            .any(|volume| record.volumes.contains(&volume.source))
}

fn moves_of<'a>(state: &'a State, record: &'a Standby) -> impl Iterator<Item = &'a ReplicaMove> {
    moves::all(state)
        .iter()
        .filter(|moving| is_moved_by(record, moving))
}

/// False once a move, a restore or a user has replaced or given up all volumes of the owner.
fn owner_has_data(state: &State, record: &Standby) -> bool {
    record
        .volumes
        .iter()
        .any(|name| has_data(state, name, &record.owner))
}

fn owner_reports(record: &Standby, kinds: &[StandbyProblemKind]) -> bool {
    record
        .owner_problem
        .as_ref()
        .is_some_and(|problem| kinds.contains(&problem.kind))
}

const BROKEN: [StandbyProblemKind; 3] = [SourceMissing, SourceRecreated, SourceBehind];

/// The volumes may have a disk of their own, for which the node's conditions cover only I/O errors.
fn is_disk_dead(state: &State, record: &Standby) -> bool {
    owner_reports(record, &[SourceFailed])
        || state
            .node(&record.owner)
            .is_some_and(|node| node.has_condition(ConditionKind::DiskHung))
}

/// Whether the owner cannot serve the data at present.
fn has_failed(state: &State, record: &Standby) -> bool {
    is_lost(state, &record.owner) || is_disk_dead(state, record)
}

/// Whether a volume is missing, behind or recreated, so that only the copy may have its data.
fn is_source_broken(state: &State, record: &Standby) -> bool {
    owner_reports(record, &BROKEN)
        || !record
            .volumes
            .iter()
            .all(|name| has_data(state, name, &record.owner))
}

/// The copy that has a point. At most one does.
fn whole_copy(record: &Standby) -> Option<&StandbyCopy> {
    record
        .copy
        .iter()
        .chain(&record.former)
        .find(|copy| copy.point.is_some())
}

/// The versions that the owner's volumes must have reached.
fn newest_versions(record: &Standby) -> Versions {
    let point = whole_copy(record).and_then(|copy| copy.point.as_ref());
    rules::required_versions(point, record.epoch, record.replaced)
}

/// The epoch from which on the owner has all writes of `copy`. There is none once a user has given up one of its volumes.
fn replaced(state: &State, record: &Standby, copy: &StandbyCopy) -> u64 {
    let mut names = copy.point.iter().flat_map(|point| point.identities.keys());
    match names.any(|name| !record.volumes.contains(name) && !has_data(state, name, &record.owner)) {
        true => u64::MAX,
        false => record.replaced,
    }
}

fn discard(record: &mut Standby, copy: Option<StandbyCopy>) {
    let is_replaced = |copy: &&StandbyCopy| {
        copy.point
            .as_ref()
            .is_some_and(|point| point.epoch < record.replaced)
    };
    record
        .spared
        .extend(copy.as_ref().filter(is_replaced).map(|copy| copy.node.clone()));
    record
        .discarded
        .extend(copy.map(|copy| (copy.node, copy.generation)));
}

/// Orders the deletion of all copies.
fn remove(record: &mut Standby) {
    record.phase = Phase::Removing;
    for copy in [record.copy.take(), record.former.take()] {
        discard(record, copy);
    }
}

/// Begins an epoch, which voids the orders and the points of the last one.
fn set_owner(record: &mut Standby, node: NodeId) {
    (record.owner, record.phase, record.owner_problem) = (node, Phase::Copying, None);
    record.rival = None;
    record.plain_writers.clear();
    record.epoch += 1;
}

/// Begins an epoch on the node that has the volumes now. Only a move has brought all writes there.
fn follow_volumes(state: &State, record: &mut Standby, node: NodeId) {
    let is_moved = !owner_reports(record, &BROKEN)
        && moves_of(state, record).any(|moving| {
            moving.target == node || (moving.source == node && !moves::gives_up_target(state, moving))
        });
    set_owner(record, node);
    if !is_moved {
        record.replaced = record.epoch;
    }
}

/// Begins an epoch for volumes that were restored on their owner, so that a round follows, and no failover undoes the restore.
pub(crate) fn follow_restore(state: &State, names: &[String], node: &NodeId) -> Vec<Write> {
    let restored = owned_by(state, node).filter(|record| {
        record.phase == Phase::Copying && record.volumes.iter().any(|name| names.contains(name))
    });
    restored
        .map(|stored| {
            let mut record = Standby::clone(stored);
            replace_in_place(&mut record);
            update(record)
        })
        .collect()
}

/// Begins an epoch with other data on the same owner.
fn replace_in_place(record: &mut Standby) {
    set_owner(record, record.owner.clone());
    record.replaced = record.epoch;
}

/// Whether the whole copy has the data that a restore, a reset or a user has replaced.
fn is_copy_replaced(record: &Standby) -> bool {
    let point = whole_copy(record).and_then(|copy| copy.point.as_ref());
    point.is_some_and(|point| point.epoch < record.replaced)
}

/// Whether the whole copy lacks writes that a backup has, however late it was captured: a reverted volume continues it.
pub fn is_copy_behind_backup(state: &State, record: &Standby) -> bool {
    let point = whole_copy(record).and_then(|copy| copy.point.as_ref());
    // Without versions, the owner could not report that it is behind the copy.
    let mut compared = point.iter().flat_map(|point| point.versions.keys());
    !owner_reports(record, &BROKEN)
        && !is_disk_dead(state, record)
        && compared.any(|name| reverted::is_detected(state, name, &record.owner))
}

/// It is refused if the record has changed since it was read.
fn update(record: Standby) -> Write {
    Write::Update {
        touched: record.meta.touched,
        object: record.into(),
    }
}

fn is_lost(state: &State, node: &NodeId) -> bool {
    crate::task::is_lost(state.node(node).map(|node| &**node))
}

fn node_name<'a>(state: &'a State, node: &NodeId) -> &'a str {
    state
        .node(node)
        .map_or("a removed node", |node| node.display_name())
}
