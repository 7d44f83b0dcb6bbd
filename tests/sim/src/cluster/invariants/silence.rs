//! Limits on what the cluster concludes from silence. They hold while no user changes anything.

use crate::cluster::host::Host;
use crate::cluster::world::Inside;
use shoal_node_core_cluster::assignments;
use shoal_raft_objects::{NetworkEntry, NodeId, NodeState, Task, TaskState};
use shoal_raft_store::State;
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Checker {
    /// The nodes that could not reach a leader at some time.
    disturbed: BTreeSet<NodeId>,
    before: State,
}

impl Checker {
    /// Called at every step, with the faults of the coming one in effect.
    pub fn check(&mut self, inside: &Inside) -> Result<(), String> {
        let leaders = inside
            .ups()
            .filter(|(_, up)| up.consensus.leadership().borrow().is_self);
        let leaders: Vec<u64> = leaders.map(|(manager, _)| manager.peer.id.0).collect();
        for (node, host) in &inside.hosts {
            let reaches = |leader: &u64| {
                *leader == host.number
                    || (!inside.network.is_stalled(host.number)
                        && inside.network.is_reliable(host.number, *leader))
            };
            if host.agent.is_none() || !leaders.iter().all(reaches) {
                self.disturbed.insert(node.clone());
            }
        }
        leased_slots_run_once(inside)?;
        let state = &inside.oracle.state;
        if state.applied() != self.before.applied() {
            self.reachable_nodes_stay_up(state)?;
            self.only_replaced_tasks_stop(inside)?;
            services_keep_an_endpoint(inside)?;
            self.before = state.clone();
        }
        Ok(())
    }

    fn reachable_nodes_stay_up(&self, state: &State) -> Result<(), String> {
        match state
            .nodes()
            .iter()
            .find(|node| node.status.state == NodeState::Down && !self.disturbed.contains(&node.id))
        {
            Some(node) => Err(format!(
                "{} is down although it could always reach the leader",
                node.id
            )),
            None => Ok(()),
        }
    }

    /// A task whose lease has expired no longer runs.
    fn only_replaced_tasks_stop(&self, inside: &Inside) -> Result<(), String> {
        let state = &inside.oracle.state;
        for task in running(inside).filter(|task| self.before.task(&task.id).is_some_and(|task| serves(task)))
        {
            let mut slot = state
                .tasks_of_service(&task.service_id)
                .filter(|other| other.slot == task.slot);
            if !slot.any(|other| serves(other) && (task.slot != 0 || other.node_id == task.node_id)) {
                return Err(format!(
                    "{} on {} is stopped although no replacement runs",
                    task.name(),
                    task.node_id
                ));
            }
        }
        Ok(())
    }
}

fn serves(task: &Task) -> bool {
    task.desired == TaskState::Running && task.status.state == TaskState::Running
}

fn running(inside: &Inside) -> impl Iterator<Item = &Task> {
    inside.hosts.values().flat_map(Host::running)
}

fn leased_slots_run_once(inside: &Inside) -> Result<(), String> {
    let mut slots = BTreeSet::new();
    match running(inside).find(|task| task.lease.is_some() && !slots.insert((&task.service_id, task.slot))) {
        Some(task) => Err(format!("the at-most-once slot of {} runs twice", task.name())),
        None => Ok(()),
    }
}

/// All services are on one network, so any node with a task sees every endpoint.
fn services_keep_an_endpoint(inside: &Inside) -> Result<(), String> {
    let state = &inside.oracle.state;
    let mut entries = None;
    for task in running(inside).filter(|task| state.task(&task.id).is_some_and(|task| serves(task))) {
        let entries =
            entries.get_or_insert_with(|| assignments::of_node(state, &task.node_id).network_entries);
        let is_routed = entries.values().any(|entry| {
            matches!(&**entry, NetworkEntry::Endpoint(e) if e.service == task.service_id && (e.live || e.fallback))
        });
        if !is_routed {
            return Err(format!("{} runs, but its service has no endpoint", task.name()));
        }
    }
    Ok(())
}
