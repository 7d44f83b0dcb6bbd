//! The data that a stack's sticky replica has left behind, as after a drain. It then serves other data, or none.

use crate::volumes::{Affinity, records};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{ServiceOptions, is_disposable};
use shoal_node_core_host::data::unless_confirmed;
use shoal_raft_objects::{CopyState, Service, Volume};
use shoal_raft_store::State;

pub struct Left<'a> {
    pub service: &'a Service,
    /// The names of the node with the copy, and of the one where the replica has gone.
    pub from: &'a str,
    pub to: &'a str,
}

/// Set if the only replica that used `copy` has since started on another, and no user has confirmed that.
pub fn left<'a>(state: &'a State, copy: &'a Volume) -> Option<Left<'a>> {
    let user = copy
        .last_user
        .as_ref()
        .filter(|_| copy.state == CopyState::Current && !copy.empty)?;
    let service = state.service_named(&user.service)?;
    let labels = &service.spec.labels;
    if !labels.contains_key(STACK)
        || is_disposable(labels)
        || ServiceOptions::of(labels).affinity != Affinity::Sticky
    {
        return None;
    }
    let all = || records::named(state, &copy.name).filter(|other| other.state == CopyState::Current);
    let members = || {
        all()
            .flat_map(|other| &other.members)
            .filter(|member| member.service == user.service)
    };
    // Several replicas have a copy each.
    if !members().any(|member| member.writes)
        || members().any(|member| member.slots.iter().any(|slot| *slot > 1))
    {
        return None;
    }
    let is_later = |other: &&std::sync::Arc<Volume>| {
        let last = other.last_user.as_ref();
        last.is_some_and(|last| last.service == user.service && last.index > user.index)
    };
    let later = all()
        .filter(is_later)
        .max_by_key(|other| other.last_user.as_ref().map(|last| last.index))?;
    let (from, to) = (
        state.node(&copy.node)?.display_name(),
        state.node(&later.node)?.display_name(),
    );
    unless_confirmed(labels, &format!("{}@{from}", copy.name), "").map(|_| Left { service, from, to })
}
