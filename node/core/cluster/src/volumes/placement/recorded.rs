//! The bindings that only the records show: to a host folder outside a group, and to data from before a recovery.

use super::{Binding, Cause};
use crate::volumes::{Replica, VolumeName, records};
use shoal_raft_objects::CopyState;

impl Replica<'_> {
    /// A single strict replica that has neither a volume nor a group stays with the host folder that it used last.
    pub(super) fn locate_folder(&self) -> Option<Binding> {
        if !self.is_strict() || !self.has_one_copy() {
            return None;
        }
        self.paths(&self.task.spec).find_map(|name| {
            let own = records::named(self.state, name.fixed()?).filter(|copy| {
                copy.state == CopyState::Current
                    && copy
                        .members
                        .iter()
                        .any(|member| member.service == self.task.service.name)
            });
            let last = own.max_by_key(|copy| copy.last_user.as_ref().map(|user| user.index))?;
            Some(Binding::new(
                self.state,
                &name,
                std::slice::from_ref(&last.node),
                Cause::Data,
            ))
        })
    }

    /// A sticky replica leaves its data when an operator removes its node. A recovery removes all nodes without that decision,
    /// so the replica is bound until it has run with its data again.
    pub(super) fn locate_recovered(&self, names: &[VolumeName]) -> Option<Binding> {
        let state = self.state;
        if self.is_strict() {
            return None;
        }
        let created = state.cluster()?.meta.created_at;
        let (name, nodes) = names.iter().find_map(|name| {
            let inherited = records::named(state, name.fixed()?).filter(|copy| {
                copy.state == CopyState::Current
                    && copy.last_user.as_ref().is_some_and(|user| user.at < created)
            });
            let nodes: Vec<_> = inherited.map(|copy| copy.node.clone()).collect();
            let has_run_here = || self.last_node(name).is_some_and(|node| !nodes.contains(node));
            (!nodes.is_empty() && !has_run_here()).then_some((name, nodes))
        })?;
        let places: Vec<_> = names.iter().map(|name| (name, self.place(name))).collect();
        // A copy names only one of the replicas that shared it.
        self.locate_all(&places)
            .or_else(|| Some(Binding::new(state, name, &nodes, Cause::Data)))
    }
}
