//! Decides which nodes probe which hosts on the data path. A node that sends probes for a manager is a witness.

use crate::task::is_desired;
use shoal_node_core_network::overlay::Evidence;
use shoal_raft_objects::{
    ConditionKind, FeatureLevel, HoldReason, NetworkId, Node, NodeId, NodeState, Task, TaskState,
};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

/// Hosts in one round.
const HOSTS_MAX: usize = 256;
/// A host that has been found dead is probed in one of so many rounds.
const DEAD_HOST_ROUNDS: usize = 8;
/// Nodes that probe each other in a cross-check.
const CROSS_CHECK_NODES: usize = 4;

/// Each witness probes all hosts but itself. A host responds if any witness gets a reply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    pub witnesses: BTreeSet<NodeId>,
    pub hosts: BTreeMap<NodeId, Evidence>,
}

impl Round {
    /// Plans the leader's round with this `number`. The witnesses are the leader; another node, preferably a worker, for a host
    /// that is cut only from managers; and a node that can ping a host's tasks even if the leader's data path is broken.
    pub fn of_suspects(state: &State, leader: &NodeId, suspects: &[NodeId], number: usize) -> Self {
        let hosts = due_hosts(state, suspects, number);
        let Some(sample) = in_turn(&hosts, number) else {
            return Self::default();
        };
        let suspects: BTreeSet<&NodeId> = suspects.iter().collect();
        let is_usable = |node: &&Node| can_witness(node) && !suspects.contains(&node.id);
        let usable = |id: &NodeId| state.node(id).map(|node| &**node).filter(is_usable);
        let others = state
            .nodes()
            .iter()
            .map(|node| &**node)
            .filter(is_usable)
            .filter(|node| node.id != *leader);
        let (managers, workers): (Vec<&Node>, Vec<&Node>) = others.partition(|node| node.manager.is_some());
        let other = in_turn(&workers, number).or(in_turn(&managers, number));
        let mut networks = task_networks(state, sample);
        // A tunnel may end with the daemon, while the tasks keep running.
        networks.retain(|network| !is_encrypted(state, network));
        let neighbours = networks
            .iter()
            .flat_map(|network| state.tasks_of_network(network));
        let neighbour = neighbours
            .filter(|task| runs(task) && task.node_id != *leader)
            .find_map(|task| usable(&task.node_id));
        let witnesses: Vec<&Node> = [usable(leader), other, neighbour].into_iter().flatten().collect();

        Self {
            witnesses: witnesses.iter().map(|node| node.id.clone()).collect(),
            hosts: hosts
                .iter()
                .map(|host| (host.id.clone(), evidence(host)))
                .collect(),
        }
    }

    /// Asks the same witnesses which of the hosts that are down and still get requests have stalled.
    pub fn for_stalls(&self, state: &State) -> Self {
        let nodes = self.hosts.keys().filter_map(|id| state.node(id));
        // During an upgrade, the shims may be too old to reply.
        let due = nodes.filter(|node| {
            node.status.state == NodeState::Down
                && node.is_in_service()
                && node
                    .hold()
                    .is_none_or(|hold| hold.reason != HoldReason::DaemonRestart)
        });
        let hosts: BTreeMap<_, _> = due.map(|node| (node.id.clone(), Evidence::Processes)).collect();
        match hosts.is_empty() {
            true => Self::default(),
            false => Self {
                witnesses: self.witnesses.clone(),
                hosts,
            },
        }
    }

    /// Plans a test of whether some of `nodes` reach each other.
    pub fn cross_check(state: &State, nodes: &[NodeId]) -> Self {
        let nodes = nodes.iter().filter_map(|id| state.node(id));
        let mut nodes: Vec<_> = nodes.filter(|node| node.is_in_service()).collect();
        nodes.sort_by_key(|node| !can_witness(node));
        nodes.truncate(CROSS_CHECK_NODES);
        Self {
            witnesses: nodes
                .iter()
                .filter(|node| can_witness(node))
                .map(|node| node.id.clone())
                .collect(),
            hosts: nodes
                .iter()
                .map(|node| (node.id.clone(), evidence(node)))
                .collect(),
        }
    }
}

/// Hosts on whose result a decision depends come first. Too many take turns.
fn due_hosts<'a>(state: &'a State, suspects: &[NodeId], number: usize) -> Vec<&'a Node> {
    let nodes = suspects
        .iter()
        .filter_map(|id| state.node(id))
        .map(|node| &**node);
    let (urgent, dead): (Vec<&Node>, Vec<&Node>) =
        nodes.partition(|node| node.is_in_service() || node.hold().is_some());
    let mut hosts = batch(urgent, number);
    if number.is_multiple_of(DEAD_HOST_ROUNDS) {
        hosts.extend(batch(dead, number / DEAD_HOST_ROUNDS));
    }
    hosts.truncate(HOSTS_MAX);
    hosts
}

fn batch(nodes: Vec<&Node>, turn: usize) -> Vec<&Node> {
    let batches: Vec<_> = nodes.chunks(HOSTS_MAX).collect();
    in_turn(&batches, turn).unwrap_or_default().to_vec()
}

fn in_turn<T: Copy>(all: &[T], turn: usize) -> Option<T> {
    all.get(turn.checked_rem(all.len())?).copied()
}

fn has_beacon(node: &Node) -> bool {
    node.description.feature_level() >= FeatureLevel::V4
}

fn can_witness(node: &Node) -> bool {
    node.status.state == NodeState::Ready
        && has_beacon(node)
        && !node.has_condition(ConditionKind::DataPathBroken)
}

fn evidence(node: &Node) -> Evidence {
    let address = node.data_path().parse().ok().filter(|_| has_beacon(node));
    address.map_or(Evidence::Tasks, Evidence::Beacon)
}

fn runs(task: &Task) -> bool {
    task.status.state == TaskState::Running && is_desired(task)
}

fn task_networks(state: &State, node: &Node) -> BTreeSet<NetworkId> {
    let tasks = state.tasks_of_node(&node.id).filter(|task| runs(task));
    tasks
        .flat_map(|task| &task.networks)
        .map(|on| on.network.clone())
        .collect()
}

fn is_encrypted(state: &State, network: &NetworkId) -> bool {
    state
        .network(network)
        .is_some_and(|network| network.spec.encrypted())
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::{Proposal, Write};

    /// Ready nodes, of which the second runs an earlier build.
    fn cluster(count: usize) -> (State, Vec<NodeId>) {
        let ids: Vec<NodeId> = (0..count).map(|n| format!("{n:04}").into()).collect();
        let create = |id: &NodeId| {
            let mut node = Node {
                id: id.clone(),
                ..Node::default()
            };
            node.status.state = NodeState::Ready;
            node.status.addr = "192.0.2.1".into();
            node.description.set_feature_level(if *id == ids[1] {
                FeatureLevel::V3
            } else {
                FeatureLevel::V4
            });
            Write::Create(node.into())
        };
        let mut state = State::default();
        state.apply(
            1,
            &Proposal {
                writes: ids.iter().map(create).collect(),
                ..Proposal::default()
            },
        );
        (state, ids)
    }

    #[test]
    fn many_suspects_take_turns_and_are_no_witnesses() {
        let (state, ids) = cluster(600);
        let mut probed = BTreeSet::new();
        for number in 0..3 {
            let round = Round::of_suspects(&state, &ids[0], &ids[3..], number);
            assert_eq!(round.witnesses, [ids[0].clone(), ids[2].clone()].into());
            assert!(round.hosts.len() <= HOSTS_MAX);
            probed.extend(round.hosts.into_keys());
        }
        assert_eq!(probed.len(), 597);
    }

    #[test]
    fn an_earlier_build_is_judged_by_its_tasks() {
        let (state, ids) = cluster(3);
        let hosts = Round::of_suspects(&state, &ids[0], &ids[1..], 0).hosts;
        assert_eq!(
            Vec::from_iter(hosts.into_values()),
            [Evidence::Tasks, Evidence::Beacon([192, 0, 2, 1].into())]
        );
    }
}
