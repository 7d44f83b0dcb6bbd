//! The copies of one volume, and which of them has a replica's data.

use super::placement::is_ruled_out;
use super::{Replica, VolumeName, records};
use crate::task::{by_age, is_lost, occupies};
use shoal_raft_objects::{CopyState, DataMember, NodeId, TaskState, Volume, VolumeStorage};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) enum Place {
    /// The replica has no data under this name.
    Anywhere,
    /// The node where the replica last ran with the volume, or the one to which that copy has moved.
    Known(NodeId),
    /// Any of these nodes has a copy that is right.
    Among(Vec<NodeId>),
    /// Like `Among`, for files on shared storage.
    External(Vec<NodeId>),
    /// A node was chosen, and there is no data yet.
    Reserved(NodeId),
    /// Only the user knows which of these copies is right.
    Unclear(Vec<Arc<Volume>>),
}

/// The records of `name`. A node without one has a copy if its last report says so.
pub(super) fn copies(state: &State, name: &VolumeName) -> Vec<Arc<Volume>> {
    let mut all: Vec<Arc<Volume>> = match name.fixed() {
        Some(text) => records::named(state, text).cloned().collect(),
        None => {
            let nodes = state.nodes().iter();
            nodes
                .filter_map(|node| records::get(state, &name.on(node), &node.id))
                .cloned()
                .collect()
        }
    };
    for node in state.nodes().iter().filter(|_| !name.is_path()) {
        let text = name.on(node);
        let state_there = match [VolumeStorage::Local, VolumeStorage::External]
            .map(|storage| node.holds_volume(&text, storage))
        {
            [true, _] => CopyState::Found,
            [_, true] => CopyState::External,
            _ => continue,
        };
        if records::get(state, &text, &node.id).is_none() {
            all.push(Volume::new(&text, &node.id, state_there).into());
        }
    }
    // The removal of a node gives up its copies, except one that has been in use.
    all.retain(|copy| match copy.state {
        CopyState::Removed | CopyState::Released => false,
        CopyState::Current | CopyState::Reserved => true,
        _ => state.node(&copy.node).is_some(),
    });
    all
}

/// A spec does not show that a volume was made beforehand, on NFS or by a plugin. Its node does.
pub(crate) fn is_external(state: &State, name: &VolumeName, node: &NodeId) -> bool {
    let text = name.at(state, node);
    records::get(state, &text, node).is_some_and(|record| record.state == CopyState::External)
        || state
            .node(node)
            .is_some_and(|node| node.holds_volume(&text, VolumeStorage::External))
}

/// Whether other nodes may see the same files. An external volume may instead bind a folder of its node, as only a survey shows.
pub(super) fn is_shared_storage(state: &State, name: &VolumeName, node: &NodeId) -> bool {
    use CopyState::*;
    is_external(state, name, node)
        && records::get(state, &name.at(state, node), node)
            .is_none_or(|record| !matches!(record.state, Current | Found | Reserved))
}

impl<'a> Replica<'a> {
    pub(super) fn last_node(&self, name: &VolumeName) -> Option<&'a NodeId> {
        let history = self.history.get_or_init(|| {
            let tasks = self.state.tasks_of_slot(&self.task.service_id, self.task.slot);
            let mut tasks: Vec<_> = tasks.filter(|task| task.status.container.is_some()).collect();
            tasks.sort_by(|a, b| by_age(a, b));
            let mut nodes = BTreeMap::new();
            for task in tasks {
                nodes.extend(
                    self.mounted(task, &task.spec)
                        .iter()
                        .map(|name| (name.shown(None), &task.node_id)),
                );
            }
            nodes
        });
        history.get(&name.shown(None)).copied()
    }

    pub(super) fn place(&self, name: &VolumeName) -> Place {
        let state = self.state;
        let Some(last) = self.last_node(name) else {
            let all = copies(state, name);
            let is_empty = |copy: &Arc<Volume>| copy.state == CopyState::Found && copy.empty;
            return match self.adopted_on(name, &all) {
                Some(node) if all.iter().any(|copy| copy.node == *node && is_empty(copy)) => Place::Anywhere,
                Some(node) => Place::Known(node.clone()),
                None if name.generated && all.iter().all(is_empty) => Place::Anywhere,
                None => self.choose(all),
            };
        };
        let record = records::get(state, &name.at(state, last), last);
        let is_valid = record.is_none_or(|record| match record.state {
            CopyState::Found => !self.has_moved(name),
            other => matches!(other, CopyState::Current | CopyState::Reserved),
        });
        if is_shared_storage(state, name, last) {
            return external(&copies(state, name));
        } else if is_valid {
            return Place::Known(last.clone());
        }
        match self.choose(copies(state, name)) {
            Place::Among(mut nodes) if nodes.len() == 1 => Place::Known(nodes.remove(0)),
            other => other,
        }
    }

    /// A job or a stopped replica moves without a new task, and another copy may later appear where it last ran.
    pub(super) fn has_moved(&self, name: &VolumeName) -> bool {
        let is_own = |member: &DataMember| {
            member.service == self.task.service.name && member.slots.contains(&self.task.slot)
        };
        self.is_strict()
            && copies(self.state, name)
                .iter()
                .any(|copy| copy.state == CopyState::Current && copy.members.iter().any(is_own))
    }

    /// Each node names the anonymous volumes of its last task of a replica, so of new names the newest task's are right.
    fn adopted_on(&self, name: &VolumeName, all: &[Arc<Volume>]) -> Option<&NodeId> {
        if !name.generated || all.iter().any(|copy| copy.state != CopyState::Found) {
            return None;
        }
        let tasks = self.state.tasks_of_slot(&self.task.service_id, self.task.slot);
        let last = tasks
            .filter(|task| task.status.container.is_some())
            .max_by(|a, b| by_age(a, b))?;
        last.status
            .container
            .as_ref()?
            .writes_volume
            .then_some(&last.node_id)
    }

    fn choose(&self, mut all: Vec<Arc<Volume>>) -> Place {
        let one_copy = self.has_one_copy();
        all.retain(|copy| one_copy || !self.is_same_service(copy) || self.is_own(copy));
        let select = |wanted: &dyn Fn(&Volume) -> bool| -> Option<Vec<Arc<Volume>>> {
            let found: Vec<_> = all.iter().filter(|copy| wanted(copy)).cloned().collect();
            (!found.is_empty()).then_some(found)
        };
        let having = |state| select(&|copy| copy.state == state);
        if let Some(current) = select(&|copy| copy.state == CopyState::Current || self.may_be_written(copy)) {
            return self.choose_current(current);
        }
        if let Some(found) = select(&|copy| copy.state == CopyState::Found && !copy.empty) {
            let is_same =
                |copy: &Arc<Volume>| !copy.identity.is_empty() && copy.identity == found[0].identity;
            return match one_copy && found.len() > 1 && !found.iter().all(is_same) {
                true => Place::Unclear(found),
                false => Place::Among(nodes(found.iter())),
            };
        }
        if let Some(all) = having(CopyState::External) {
            return external(&all);
        }
        if let Some(outdated) = having(CopyState::Outdated).filter(|_| one_copy) {
            return Place::Unclear(outdated);
        }
        let mut reserved = having(CopyState::Reserved).into_iter().flatten();
        match (
            reserved.find(|copy| self.can_keep(&copy.node)),
            having(CopyState::Found),
        ) {
            (Some(copy), _) => Place::Reserved(copy.node.clone()),
            (None, Some(empty)) => Place::Among(nodes(empty.iter())),
            (None, None) => Place::Anywhere,
        }
    }

    /// Several copies are current if replicas have one each, or if a replica was allowed to leave its data behind.
    fn choose_current(&self, current: Vec<Arc<Volume>>) -> Place {
        let used = |copy: &Volume| copy.last_user.as_ref().map_or(0, |user| user.index);
        let own = current
            .iter()
            .filter(|copy| self.is_own(copy))
            .max_by_key(|copy| used(copy));
        let yields_to = |own: &Volume, other: &Volume| self.is_same_service(other) || used(other) < used(own);
        match own {
            Some(own) if !self.has_one_copy() || current.iter().all(|other| yields_to(own, other)) => {
                Place::Among(vec![own.node.clone()])
            }
            None if current.len() == 1
                || !self.has_one_copy()
                || current.iter().all(|copy| self.is_same_service(copy)) =>
            {
                Place::Among(nodes(current.iter()))
            }
            _ => Place::Unclear(current),
        }
    }

    fn is_same_service(&self, copy: &Volume) -> bool {
        copy.last_user
            .as_ref()
            .is_some_and(|user| user.service == self.task.service.name)
    }

    fn is_own(&self, copy: &Volume) -> bool {
        self.is_same_service(copy)
            && copy
                .last_user
                .as_ref()
                .is_some_and(|user| user.slot == self.task.slot)
    }

    /// A node that falls silent may have started its task without reporting it.
    fn may_be_written(&self, copy: &Volume) -> bool {
        copy.state == CopyState::Reserved && records::users(self.state, copy).any(|task| occupies(task))
    }

    /// Whether a reservation on `node` is of use. A single service may also try another node after a refusal.
    fn can_keep(&self, node: &NodeId) -> bool {
        let node = self.state.node(node).map(|node| &**node);
        let earlier = self.state.tasks_of_slot(&self.task.service_id, self.task.slot);
        let last = earlier
            .filter(|task| task.id != self.task.id)
            .max_by(|a, b| by_age(a, b));
        let was_rejected = last.is_some_and(|task| task.status.state == TaskState::Rejected);
        !is_lost(node)
            && node.is_some_and(|node| !is_ruled_out(node, self.task))
            && (self.options.group.is_some() || !was_rejected)
    }
}

/// The nodes that have the shared storage. If all have lost it, the replica waits for them.
fn external(all: &[Arc<Volume>]) -> Place {
    let all = || all.iter().filter(|copy| copy.state == CopyState::External);
    let is_lost = all().all(|copy| copy.missing);
    Place::External(nodes(all().filter(|copy| is_lost || !copy.missing)))
}

fn nodes<'a>(copies: impl Iterator<Item = &'a Arc<Volume>>) -> Vec<NodeId> {
    copies.map(|copy| copy.node.clone()).collect()
}
