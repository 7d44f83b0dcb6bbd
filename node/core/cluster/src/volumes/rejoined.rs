//! The data of a host that joins again under a new id.
//!
//! A restored state may lack a failover or a restore. So its current copy continues by itself only once the hosts of its standby
//! copies have reported, and no node has a later copy. Otherwise the record stays with the removed node, and the replica waits.

use super::records;
use super::survey::Reports;
use crate::liveness;
use shoal_raft_objects::standby::Phase;
use shoal_raft_objects::{CopyState, FoundVolume, NodeId, NodeState, Volume, Write};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The `identity` of a record whose node had a standby copy when the state was saved.
const STANDBY: &str = "standby";
/// Copies that a message lists.
const LISTED_MAX: usize = 5;

/// Notes the hosts of the standby copies in the volumes' records, since a restore drops the standbys' own.
pub(crate) fn note_standbys(state: &State) -> Vec<Write> {
    let mut all = BTreeSet::new();
    for record in state.standbys().iter().filter(|own| own.phase != Phase::Removing) {
        let copies = record.copy.iter().chain(&record.former);
        for copy in copies.filter(|copy| state.node(&copy.node).is_some()) {
            all.extend(record.volumes.iter().map(|name| (name, &copy.node)));
        }
    }
    let note = |(name, node): (&String, &NodeId)| {
        let own = records::get(state, name, node).map_or(CopyState::Removed, |own| own.state);
        let mut record = records::changed(state, name, node, own);
        record.identity = STANDBY.into();
        records::store(state, record).filter(|_| own != CopyState::Current)
    };
    all.into_iter().filter_map(note).collect()
}

/// The records of the hosts that may have been promoted in the place of this copy.
fn standbys<'a>(state: &'a State, copy: &'a Volume) -> impl Iterator<Item = &'a Arc<Volume>> {
    records::named(state, &copy.name).filter(|other| other.identity == STANDBY && is_inherited(state, copy))
}

/// Whether the record names a host that has to report before a replica continues.
pub(super) fn is_awaited_standby(state: &State, record: &Volume) -> bool {
    record.identity == STANDBY && records::named(state, &record.name).any(|copy| is_inherited(state, copy))
}

/// Whether the volume is current only by a restored state. Any node may have unrelated files at a host path.
fn is_inherited(state: &State, copy: &Volume) -> bool {
    let times = copy.last_user.as_ref().zip(state.cluster());
    copy.state == CopyState::Current
        && !copy.name.starts_with('/')
        && state.node(&copy.node).is_none()
        && times.is_some_and(|(user, cluster)| user.at < cluster.meta.created_at)
}

/// The record of the same copy from before its host left the cluster and joined again, or before a restore of the cluster.
pub(super) fn former_record<'a>(
    state: &'a State,
    reports: &Reports,
    id: &NodeId,
    found: &'a FoundVolume,
) -> Option<&'a Arc<Volume>> {
    let node = state.node(id).filter(|_| has_files(found))?;
    // A survey may have come before the former node was marked down, or before the standby's host joined.
    let is_new = |old: &Volume| {
        records::get(state, &found.name, id).is_none_or(|own| {
            let former = state.node(&old.node);
            own.state == CopyState::Found
                && (former.is_some_and(|former| liveness::is_rejoined_as(former, node))
                    || standbys(state, old).next().is_some())
        })
    };
    let mut namesakes = state
        .nodes()
        .iter()
        .filter(|other| other.description.hostname == node.description.hostname);
    if namesakes.any(|other| other.id != *id && other.status.state != NodeState::Down) {
        return None;
    }
    records::named(state, &found.name).find(|old| {
        let used = old
            .last_user
            .as_ref()
            .map_or(old.meta.updated_at, |user| user.at.max(old.meta.created_at));
        old.state == CopyState::Current
            && is_new(old)
            && old.hostname == node.description.hostname
            && used < node.meta.created_at
            && (!is_inherited(state, old) || is_newest(state, reports, old, (id, found)))
    })
}

fn has_files(found: &FoundVolume) -> bool {
    !(found.empty || found.external || found.outgoing || found.removed)
}

/// Whether the reports prove that no other copy has succeeded `own`. A promotion, move or restore creates its volume.
fn is_newest(state: &State, reports: &Reports, old: &Volume, (id, own): (&NodeId, &FoundVolume)) -> bool {
    let has_reported = |standby: &Arc<Volume>| {
        let mut nodes = reports.keys().filter_map(|node| state.node(node));
        nodes.any(|node| node.description.hostname == standby.hostname)
    };
    let is_older = |other: &FoundVolume| created(other).is_some_and(|time| Some(time) < created(own));
    let is_rival = |(node, all): (&NodeId, &Vec<FoundVolume>)| {
        node != id
            && !is_claimed(state, &old.name, node)
            && all
                .iter()
                .any(|other| other.name == old.name && has_files(other) && !is_older(other))
    };
    standbys(state, old).all(has_reported)
        && records::unclaimed(state, &old.name).all(|copy| reports.contains_key(&copy.node))
        && !reports.iter().any(is_rival)
}

/// RFC 3339 in UTC.
fn created(found: &FoundVolume) -> Option<&str> {
    found.backups.as_ref()?.created_at.split('/').next()
}

/// Whether the volume on this node is the data of some replica: several may use one name.
fn is_claimed(state: &State, name: &str, id: &NodeId) -> bool {
    let hostname = state.node(id).map(|node| &node.description.hostname);
    records::named(state, name).any(|copy| {
        matches!(copy.state, CopyState::Current | CopyState::Reserved) && Some(&copy.hostname) == hostname
    })
}

/// If the host of this copy is back with its files: why they may be outdated, and how to continue.
pub(crate) fn question(state: &State, copy: &Volume) -> Option<String> {
    let name = &copy.name;
    let found = records::unclaimed(state, name).filter(|_| is_inherited(state, copy));
    let (own, mut others): (Vec<_>, Vec<_>) = found
        .filter_map(|other| state.node(&other.node))
        .partition(|node| node.description.hostname == copy.hostname);
    let command = |node: &str| format!("`shoal volume use {node}/{name}`");
    let own = command(own.first()?.display_name());
    others.retain(|node| !is_claimed(state, name, &node.id));
    if !others.is_empty() {
        let others = others.iter().take(LISTED_MAX);
        let commands = Vec::from_iter(others.map(|node| command(node.display_name()))).join(" or ");
        return Some(format!(
            "another node has a copy too, as after a failover since the cluster's state was saved: continue with that by \
             {commands}, or with the former by {own}. The other is kept"
        ));
    }
    let hosts = Vec::from_iter(standbys(state, copy).map(|standby| standby.hostname.as_str())).join(" or ");
    (!hosts.is_empty()).then(|| {
        format!(
            "its standby copy on {hosts} may have been promoted since the cluster's state was saved: join that host, or if it \
             is lost, continue with {own}"
        )
    })
}
