//! One replica: a slot of a replicated service or a node of a global one, with its tasks past and present.

use super::restart;
use crate::network_entries::is_avoided;
use crate::task::{by_age, is_over, is_wanted, was_stopped};
use shoal_raft_objects::service::UpdateState;
use shoal_raft_objects::{NodeId, Service, ServiceId, Task, TaskState};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Slot {
    /// 0 for a global service.
    pub number: u64,
    /// Empty for a replicated service.
    pub node: NodeId,
    /// Oldest first.
    pub tasks: Vec<Arc<Task>>,
}

/// Tasks by slot (or node), in the order of slots.
pub(crate) fn group(tasks: Vec<Arc<Task>>) -> Vec<Slot> {
    let mut slots: BTreeMap<(u64, NodeId), Vec<Arc<Task>>> = BTreeMap::new();
    for task in tasks {
        let node = if task.slot == 0 {
            task.node_id.clone()
        } else {
            NodeId::default()
        };
        slots.entry((task.slot, node)).or_default().push(task);
    }
    slots
        .into_iter()
        .map(|((number, node), mut tasks)| {
            tasks.sort_by(|a, b| by_age(a, b));
            Slot { number, node, tasks }
        })
        .collect()
}

/// All tasks of the replica that `task` belongs to.
pub(crate) fn replica_tasks<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a Arc<Task>> {
    let global = (task.slot == 0).then(|| state.tasks_of_node(&task.node_id));
    let global = global
        .into_iter()
        .flatten()
        .filter(|other| other.service_id == task.service_id);
    state.tasks_of_slot(&task.service_id, task.slot).chain(global)
}

impl Slot {
    /// Of a replicated service.
    pub(crate) fn of(state: &State, service: &ServiceId, number: u64) -> Self {
        let mut tasks: Vec<_> = state.tasks_of_slot(service, number).cloned().collect();
        tasks.sort_by(|a, b| by_age(a, b));
        Self {
            number,
            node: NodeId::default(),
            tasks,
        }
    }

    pub fn wanted(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.iter().filter(|task| is_wanted(task))
    }

    pub fn newest(&self) -> Option<&Arc<Task>> {
        self.tasks.last()
    }

    pub fn is_running(&self) -> bool {
        self.wanted().any(|task| task.status.state == TaskState::Running)
    }

    /// Whether it gets requests only if no other replica can take them.
    pub(crate) fn is_avoided(&self, state: &State) -> bool {
        let mut serving = self
            .wanted()
            .filter(|task| task.status.state == TaskState::Running);
        serving.all(|task| state.node(&task.node_id).is_none_or(|node| is_avoided(node)))
    }

    /// It counts as one of the replicas: something is wanted in it, or it has ended and, by its restart policy, is
    /// meant to stay ended. During a rollback the latter do not count, so that a rollback ends with the old spec
    /// running everywhere.
    pub(crate) fn counts(&self, service: &Service) -> bool {
        if self.wanted().next().is_some() {
            return true;
        }
        let rolling_back = service
            .update_status
            .as_ref()
            .is_some_and(|status| status.state == UpdateState::RollbackStarted);
        !rolling_back && self.rested().is_some_and(|task| !restart::allowed(task))
    }

    /// The newest task, if it has ended by itself and nothing is wanted in this slot any more.
    pub(crate) fn rested(&self) -> Option<&Arc<Task>> {
        self.newest().filter(|task| {
            !is_wanted(task) && is_over(task) && task.desired < TaskState::Remove && !was_stopped(task)
        })
    }
}
