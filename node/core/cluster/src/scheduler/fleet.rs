//! What is on the nodes: tasks, reservations, ports. Computed from the state, node by node, when first asked for after
//! a change.

use super::filter::resources::Claim;
use crate::draft::Draft;
use crate::task::{is_over, is_wanted, occupies};
use shoal_raft_objects::{NodeId, ServiceId, Task, TaskId, TaskState};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

/// One node's load.
#[derive(Clone, Default, Debug)]
pub struct Load {
    tasks: u64,
    services: BTreeMap<ServiceId, u64>,
    /// Those of them that stop before their successors start.
    outgoing: BTreeMap<ServiceId, u64>,
    /// Held until a task has really ended, whatever is wanted of it.
    pub(crate) claimed: Claim,
    /// `(protocol, port)` of host-mode ports.
    pub(crate) ports: BTreeSet<(String, u16)>,
}

impl Load {
    pub fn of_service(&self, service: &ServiceId) -> u64 {
        self.services.get(service).copied().unwrap_or(0)
    }

    /// The number by which the service is spread.
    pub(crate) fn staying(&self, service: &ServiceId) -> u64 {
        self.of_service(service)
            .saturating_sub(self.outgoing.get(service).copied().unwrap_or(0))
    }

    pub fn total(&self) -> u64 {
        self.tasks
    }

    /// Counts a task that is only planned for the node.
    pub(crate) fn reserve(&mut self, task: &Task) {
        let mut task = task.clone();
        (task.desired, task.status.state) = (TaskState::Running, TaskState::Assigned);
        self.add(&task);
    }

    pub fn add(&mut self, task: &Task) {
        if is_wanted(task) && !is_over(task) {
            self.tasks += 1;
            *self.services.entry(task.service_id.clone()).or_default() += 1;
        }
        if occupies(task) {
            self.claimed.add(&Claim::of_task(task));
            for port in super::filter::host_ports::wanted(task) {
                self.ports.insert(port);
            }
        }
    }
}

/// Loads of all nodes. What a step decides is added to them for that step only: it counts for good once it is applied.
#[derive(Clone, Default, Debug)]
pub struct Fleet {
    loads: BTreeMap<NodeId, Load>,
    /// By the number of tasks.
    ranking: BTreeSet<(u64, NodeId)>,
    /// Nodes whose load must be computed again.
    stale: BTreeSet<NodeId>,
    none: Load,
}

impl Fleet {
    pub(crate) fn forget(&mut self, node: &NodeId) {
        self.stale.insert(node.clone());
    }

    pub(crate) fn load(&self, node: &NodeId) -> &Load {
        self.loads.get(node).unwrap_or(&self.none)
    }

    /// All nodes, the one with the fewest tasks first.
    pub(crate) fn emptiest_first(&self) -> impl Iterator<Item = &NodeId> {
        self.ranking.iter().map(|(_, node)| node)
    }

    /// Brings the loads to what the draft says. Those that the draft has changed stay stale.
    pub(crate) fn refresh(&mut self, draft: &Draft<'_>) {
        let drafted = draft.changed_tasks().map(|task| task.node_id.clone()).collect();
        for node in std::mem::replace(&mut self.stale, drafted).union(&self.stale) {
            if let Some(old) = self.loads.remove(node) {
                self.ranking.remove(&(old.tasks, node.clone()));
            }
            if draft.state().node(node).is_some() {
                let load = load_of(draft.state(), node);
                self.ranking.insert((load.tasks, node.clone()));
                self.loads.insert(node.clone(), load);
            }
        }
    }

    pub(crate) fn occupy(&mut self, task: &Task) {
        self.change(&task.node_id, |load| load.add(task));
    }

    /// Ranks the node as if `old` had stopped. Its room stays taken.
    pub(crate) fn discount(&mut self, old: &Task) {
        self.change(&old.node_id, |load| {
            load.tasks = load.tasks.saturating_sub(1);
            *load.outgoing.entry(old.service_id.clone()).or_default() += 1;
        });
    }

    fn change(&mut self, node: &NodeId, change: impl FnOnce(&mut Load)) {
        let load = self.loads.entry(node.clone()).or_default();
        self.ranking.remove(&(load.tasks, node.clone()));
        change(load);
        self.ranking.insert((load.tasks, node.clone()));
        self.forget(node);
    }
}

/// A task that is bound to its node but not yet assigned does not count there: it is what is being placed.
pub(crate) fn load_of(state: &State, node: &NodeId) -> Load {
    load_without(state, node, &BTreeSet::new())
}

/// The load once the tasks `gone` have ended.
pub(crate) fn load_without(state: &State, node: &NodeId, gone: &BTreeSet<&TaskId>) -> Load {
    let mut load = Load::default();
    for task in state
        .tasks_of_node(node)
        .filter(|task| crate::task::is_assigned(task) && task.attached.is_none() && !gone.contains(&task.id))
    {
        load.add(task);
    }
    load
}
