//! The data that a stack's replica has left behind under an earlier release, which let a drain move it.

use crate::volumes;
use shoal_raft_objects::{Service, Volume};
use shoal_raft_store::State;

pub struct Left<'a> {
    pub service: &'a Service,
    /// The names of the node with the copy, and of the one where the replica has gone.
    pub from: &'a str,
    pub to: &'a str,
}

/// Set if the only replica that used `copy` has since started on another, and no user has confirmed that.
pub fn left<'a>(state: &'a State, copy: &'a Volume) -> Option<Left<'a>> {
    let user = copy.last_user.as_ref()?;
    let service = state.service_named(&user.service)?;
    if !volumes::must_stay(state, &service.spec, copy) {
        return None;
    }
    let own = volumes::written(state, &service.spec, &copy.name, &[]);
    // Several replicas have a copy each.
    if !own.by_one_replica || own.copies.iter().all(|other| other.id != copy.id) {
        return None;
    }
    let used = |other: &Volume| {
        let last = other.last_user.as_ref();
        last.filter(|last| last.service == user.service)
            .map(|last| last.index)
    };
    let later = own.copies.iter().max_by_key(|other| used(other));
    let later = later.filter(|later| used(later) > Some(user.index))?;
    Some(Left {
        service,
        from: state.node(&copy.node)?.display_name(),
        to: state.node(&later.node)?.display_name(),
    })
}
