//! The bindings that only the records show: to the rest of a data set, to a stack's files, to a host folder outside a group, and to data from
//! before a recovery.

use super::{Binding, Cause, is_ruled_out};
use crate::task::{is_assigned, is_lost};
use crate::volumes::{Replica, VolumeName, records};
use shoal_api_types::labels::{SHARED_PATHS, VOLUME_AFFINITY};
use shoal_raft_objects::CopyState;

impl Replica<'_> {
    /// A stack's member without data, as after `volume release`, creates it where the rest of its set is. A member that needs
    /// the data of both could not start otherwise.
    pub(super) fn locate_set(&self) -> Option<Binding> {
        let (state, task) = (self.state, self.task);
        let is_new = self.options.compose && self.is_strict() && task.slot != 0 && !is_assigned(task);
        let group = self.options.group.filter(|_| is_new)?;
        self.names().iter().find(|name| !name.per_replica)?;
        let (node, set) = crate::data::home(state, task, group)?;
        let node = state
            .node(&node)
            .filter(|node| node.is_schedulable() && !is_ruled_out(node, task))?;
        Some(Binding {
            text: format!("its data belongs with that of {set} on {}", node.display_name()),
            nodes: vec![node.clone()],
            cause: Cause::Reservation,
            remedy: None,
        })
    }

    /// A stack's replica waits for the files that only it writes to, whatever happens to their node.
    pub(super) fn locate_kept(&self) -> Option<Binding> {
        let (name, copy) = self.kept_copy()?;
        let mut remedy =
            format!("if the service can start without these files, label it {VOLUME_AFFINITY}=none");
        if name.is_path() {
            remedy += &format!("; if all nodes have them, list the folder in {SHARED_PATHS}");
        }
        if !is_lost(self.state.node(&copy.node).map(|node| &**node)) {
            remedy = format!("move it with `shoal service move`, or {remedy}");
        }
        Some(Binding {
            remedy: Some(remedy),
            ..Binding::new(self.state, &name, std::slice::from_ref(&copy.node), Cause::Data)
        })
    }

    /// A single replica that has neither a volume nor a group stays with the host folder that it used last, if it is strict or in
    /// a stack. As with a volume, an expressly sticky one leaves when an operator rules that node out.
    pub(super) fn locate_folder(&self) -> Option<Binding> {
        if (!self.is_strict() && self.stack().is_empty()) || !self.has_one_copy() {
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
            let node = self.state.node(&last.node);
            let stays =
                self.is_strict() || (!last.empty && node.is_some_and(|node| !is_ruled_out(node, self.task)));
            stays.then(|| Binding::new(self.state, &name, std::slice::from_ref(&last.node), Cause::Data))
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
