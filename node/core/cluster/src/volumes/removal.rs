//! What has to be stored before a node is removed.

use super::{Affinity, pins, records};
use crate::data::Site;
use shoal_api_types::event::STACK;
use shoal_raft_objects::{CopyState, Node, Service, VolumeStorage, Write};
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// The writes are independent of each other.
pub fn before_removal(state: &State, node: &Node) -> Vec<Write> {
    let awaited = awaited_copies(state, node).into_iter();
    let kept = awaited.filter_map(|name| records::mark(state, &name, &node.id, CopyState::Current));
    let released = pins::pinned_by_port(state, &node.id)
        .filter(|service| !follows_restore(state, service, node))
        .map(|service| pins::release(service, &node.id));
    kept.chain(released).collect()
}

/// The data of strict replicas that no task has used yet. Only a current copy's record outlives its node, and without one they
/// would start with empty volumes.
fn awaited_copies(state: &State, node: &Node) -> BTreeSet<String> {
    let is_unused = |name: &String| match records::get(state, name, &node.id) {
        Some(copy) => copy.state == CopyState::Found && !copy.empty,
        None => node.holds_volume(name, VolumeStorage::Local),
    };
    let members = Site::of(state, node).members;
    members
        .iter()
        .filter(|member| member.options().affinity == Affinity::Strict)
        .flat_map(|member| &member.data)
        .map(|name| name.on(node).into_owned())
        .filter(is_unused)
        .collect()
}

/// Whether its stack waits for data on `node`. The restore of that data takes the pin to the same host.
fn follows_restore(state: &State, service: &Service, node: &Node) -> bool {
    let stack = service.spec.labels.get(STACK);
    let copies = state.volumes().iter();
    copies
        .filter(|copy| copy.node == node.id && copy.state == CopyState::Current)
        .filter_map(|copy| copy.last_user.as_ref())
        .any(|user| user.strict && Some(&user.stack) == stack)
}
