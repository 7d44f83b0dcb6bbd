//! Where a task fits, with or without the task that it replaces.

use super::filter::Pipeline;
use super::{Load, load_without};
use crate::orchestrator::replica_tasks;
use crate::replacement::{outgoing, predecessor};
use crate::task::{by_age, is_assigned, is_on_lost_node, is_wanted, occupies};
use crate::{node_loss, volumes};
use shoal_raft_objects::node::GenericResource;
use shoal_raft_objects::{Node, NodeId, Task, TaskId, TaskState};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Every reason why `node` cannot take `task` beside `load`; none if it fits. Callers that plan where data goes add its ties.
pub fn objections(task: &Task, node: &Node, load: &Load) -> Vec<String> {
    Pipeline::new(task).reasons(node, load).collect()
}

/// All that decides whether a node can take one unassigned task: its spec, its data and its policy.
pub(crate) struct Fit<'a> {
    state: &'a State,
    task: &'a Task,
    pipeline: Pipeline,
    /// `None` if it is bound to no node.
    only: Option<Vec<NodeId>>,
    excluded: BTreeMap<NodeId, String>,
}

impl<'a> Fit<'a> {
    pub fn new(state: &'a State, task: &'a Task) -> Self {
        let by_data = volumes::binding(state, task)
            .map(|bound| bound.nodes.iter().map(|node| node.id.clone()).collect());
        let chosen = Some(task.node_id.clone()).filter(|id| !id.is_empty());
        let only: Option<Vec<_>> =
            by_data.or_else(|| Some(vec![chosen.or_else(|| node_loss::home(state, task))?]));
        Self {
            state,
            task,
            pipeline: Pipeline::new(task),
            excluded: match only {
                Some(_) => BTreeMap::new(),
                None => volumes::excluded(state, task),
            },
            only,
        }
    }

    pub fn despite_full_disks(mut self) -> Self {
        self.pipeline = Pipeline::despite_full_disks(self.task);
        self
    }

    /// Whether it fits on `node` once the tasks `gone` have ended.
    pub fn on(&mut self, node: &Node, gone: &BTreeSet<&TaskId>) -> bool {
        self.only.as_ref().is_none_or(|only| only.contains(&node.id))
            && !self.excluded.contains_key(&node.id)
            && volumes::conflict(self.state, self.task, node).is_none()
            && self
                .pipeline
                .admits(node, &load_without(self.state, &node.id, gone))
    }
}

/// Whether another node could take the next task of this assigned one's replica.
pub(crate) fn elsewhere(state: &State, task: &Task) -> bool {
    elsewhere_among(state, task, |_| true)
}

pub(crate) fn elsewhere_among(state: &State, task: &Task, is_target: impl Fn(&Node) -> bool) -> bool {
    let next = Task {
        node_id: NodeId::default(),
        status: Default::default(),
        ..task.clone()
    };
    let mut fit = Fit::new(state, &next);
    let mut others = state
        .nodes()
        .iter()
        .filter(|node| node.id != task.node_id && is_target(node));
    task.slot != 0 && others.any(|node| fit.on(node, &BTreeSet::new()))
}

/// Whether the unassigned `new` has been refused, and would be again.
pub(crate) fn nowhere(state: &State, new: &Task) -> bool {
    !new.status.err.is_empty() && in_place(state, new).is_none() && !anywhere(state, new)
}

/// Whether some node has room for `new` beside its present tasks.
pub(crate) fn anywhere(state: &State, new: &Task) -> bool {
    let mut fit = Fit::new(state, new);
    state.nodes().iter().any(|node| fit.on(node, &BTreeSet::new()))
}

/// The task that `new` replaces, if it fits in that one's place.
pub(crate) fn in_place<'a>(state: &'a State, new: &'a Task) -> Option<&'a Arc<Task>> {
    let old = outgoing(state, new).filter(|old| is_assigned(old))?;
    Fit::new(state, new)
        .on(state.node(&old.node_id)?, &[&old.id].into())
        .then_some(old)
}

/// Whether the assigned `new` has room to run while `old` does.
pub(crate) fn beside(state: &State, old: &Task, new: &Task) -> bool {
    let Some(node) = state.node(&new.node_id).filter(|node| node.id == old.node_id) else {
        return true;
    };
    let is_taken =
        |own: &GenericResource| matches!(own, GenericResource::Named { .. }) && old.generic.contains(own);
    !new.generic.iter().any(is_taken)
        && Pipeline::has_room(new, node, || load_without(state, &node.id, &[&new.id].into()))
}

/// Whether `new` will fit where another replica of its service is being replaced.
pub(super) fn after_others(state: &State, new: &Task) -> bool {
    let mut ending: BTreeMap<&NodeId, BTreeSet<&TaskId>> = BTreeMap::new();
    let others = (new.slot != 0).then(|| state.tasks_of_service(&new.service_id));
    for task in others
        .into_iter()
        .flatten()
        .filter(|task| occupies(task) && !is_on_lost_node(state, task))
    {
        if !is_wanted(task)
            || replica_tasks(state, task)
                .any(|next| is_wanted(next) && occupies(next) && by_age(next, task).is_gt())
        {
            ending.entry(&task.node_id).or_default().insert(&task.id);
        }
    }
    let mut fit = Fit::new(state, new);
    ending
        .iter()
        .any(|(id, gone)| state.node(id).is_some_and(|node| fit.on(node, gone)))
}

/// Whether the successors that wait for the node of `old` fit there only all together, as when two services exchange their ports.
pub(crate) fn swaps_places(state: &State, old: &Task, new: &Task) -> bool {
    let is_refused = |task: &Task| {
        is_wanted(task) && task.status.state == TaskState::Pending && !task.status.err.is_empty()
    };
    let Some(node) = state.node(&old.node_id).filter(|node| {
        is_refused(new) && !Pipeline::has_room(new, node, || load_without(state, &node.id, &[&old.id].into()))
    }) else {
        return false;
    };
    let pairs = state
        .tasks_of_node(&node.id)
        .filter(|task| occupies(task))
        .filter_map(|task| {
            let is_successor = |next: &Task| predecessor(state, next).is_some_and(|own| own.id == task.id);
            Some((
                &task.id,
                replica_tasks(state, task).find(|next| is_refused(next) && is_successor(next))?,
            ))
        });
    let (gone, successors): (BTreeSet<_>, Vec<_>) = pairs.unzip();
    let mut load = load_without(state, &node.id, &gone);
    successors.iter().all(|next| {
        let fits = objections(next, node, &load).is_empty()
            && in_place(state, next).is_none()
            && Fit::new(state, next).on(node, &gone);
        load.reserve(next);
        fits
    })
}
