//! Keeps an odd number of managers in a cluster that asks for it: promotes workers, and replaces managers that stay down.
//! A manager that is up is never demoted.

use crate::roles::{self, Members};
use shoal_raft_objects::{ClusterSpec, Node, NodeSpec, NodeState, Role, Time};
use shoal_raft_store::State;
use std::time::Duration;

/// The cluster's label that holds the number.
pub const COUNT_LABEL: &str = shoal_api_types::labels::MANAGERS;
/// A node whose label of this name is anything but `true` is promoted by users only.
pub const PROMOTE_LABEL: &str = shoal_api_types::labels::PROMOTE;
/// Longer than a reboot takes.
const REPLACE_AFTER: Duration = Duration::from_secs(600);

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the number of managers to keep ({COUNT_LABEL}) must be 3, 5 or 7, not {0:?}")]
pub struct InvalidCount(String);

/// The number of managers that the cluster asks for, if any.
pub fn wanted(spec: &ClusterSpec) -> Result<Option<usize>, InvalidCount> {
    let parse = |text: &String| match text.parse() {
        Ok(count @ (3 | 5 | 7)) => Ok(count),
        _ => Err(InvalidCount(text.clone())),
    };
    spec.annotations.labels.get(COUNT_LABEL).map(parse).transpose()
}

/// Marks a node that a user demotes, so that it is not promoted again at once.
pub fn keep_as_worker(view: &State, demoted: &mut NodeSpec) {
    if view
        .cluster()
        .is_some_and(|cluster| matches!(wanted(&cluster.spec), Ok(Some(_))))
    {
        demoted.labels.insert(PROMOTE_LABEL.into(), "false".into());
    }
}

/// The one node whose role changes next, with the new role in its spec. `now` is by the swarm's clock.
pub fn next_change(view: &State, members: &dyn Members, now: Time) -> Option<Node> {
    let cluster = view.cluster()?;
    let wanted = wanted(&cluster.spec).ok()??;
    let (managers, mut candidates): (Vec<&Node>, Vec<&Node>) = (view.nodes().iter().map(AsRef::as_ref))
        .partition(|node: &&Node| node.role == Role::Manager || node.spec.role == Role::Manager);
    if managers.iter().any(|node| is_changing(node, members)) {
        return None;
    }
    candidates.retain(|node| {
        node.is_schedulable()
            && node
                .spec
                .labels
                .get(PROMOTE_LABEL)
                .is_none_or(|value| value == "true")
            && node.description.feature_level() >= cluster.required_levels.of(Role::Manager)
    });
    let longest_up = candidates.iter().min_by_key(|node| node.status.since)?;
    // The lost one goes first: its vote only raises the majority that is needed.
    let lost = managers.iter().find(|node| {
        node.status.state == NodeState::Down
            && now.since(node.status.since) >= REPLACE_AFTER
            && roles::may_demote(view, members, node).is_ok()
    });
    let next_odd = (managers.len() + 1) | 1;
    let (node, role) = match lost {
        Some(lost) => (lost, Role::Worker),
        None if next_odd <= wanted.min(managers.len() + candidates.len()) => (longest_up, Role::Manager),
        None => return None,
    };
    let mut node = Node::clone(node);
    node.spec.role = role;
    Some(node)
}

/// On its way into Raft or out of it.
fn is_changing(node: &Node, members: &dyn Members) -> bool {
    let votes = node
        .manager
        .as_ref()
        .is_some_and(|manager| members.votes(manager.raft_id));
    node.status.state != NodeState::Down && (node.role != node.spec.role || !votes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::node::ManagerStatus;
    use shoal_raft_objects::{Cluster, Proposal, RaftId, Write};

    /// A letter for each node: `M` a manager, `D` one that is down, `j` one that joins; `w` a worker, `x` one that stays so.
    struct Nodes(&'static str);

    impl Members for Nodes {
        fn contains(&self, _: RaftId) -> bool {
            true
        }
        fn is_reachable(&self, id: RaftId) -> bool {
            self.0.as_bytes()[id.0 as usize - 1] == b'M'
        }
        fn count(&self) -> usize {
            self.0.matches(char::is_uppercase).count()
        }
    }

    fn change(wanted: &str, nodes: &'static str, seconds: u64) -> String {
        let mut cluster = Cluster {
            id: "c".into(),
            ..Default::default()
        };
        cluster
            .spec
            .annotations
            .labels
            .insert(COUNT_LABEL.into(), wanted.into());
        let mut writes = vec![Write::Create(cluster.into())];
        for (number, letter) in (1..).zip(nodes.chars()) {
            let mut node = Node {
                id: format!("{number}").into(),
                ..Default::default()
            };
            node.status.state = if letter == 'D' {
                NodeState::Down
            } else {
                NodeState::Ready
            };
            match letter {
                'w' => {}
                'x' => node.spec.labels = [(PROMOTE_LABEL.into(), "false".into())].into(),
                _ => (node.role, node.spec.role) = (Role::Manager, Role::Manager),
            }
            node.manager = letter.is_uppercase().then(|| ManagerStatus {
                raft_id: RaftId(number),
                ..Default::default()
            });
            writes.push(Write::Create(node.into()));
        }
        let mut state = State::default();
        state.apply(
            1,
            &Proposal {
                writes,
                ..Default::default()
            },
        );
        let next = next_change(
            &state,
            &Nodes(nodes),
            Time::ZERO.after(Duration::from_secs(seconds)),
        );
        next.map(|node| format!("{} {:?}", node.id, node.spec.role))
            .unwrap_or_default()
    }

    #[test]
    fn roles_change_only_towards_an_odd_number() {
        for (wanted, nodes, seconds, expected) in [
            ("3", "Mw", 0, ""),
            ("3", "Mww", 0, "2 Manager"),
            ("3", "Mwx", 0, ""),
            ("3", "Mjw", 0, ""),
            ("3", "MMxw", 0, "4 Manager"),
            ("3", "MMMww", 0, ""),
            ("3", "MMMMw", 0, ""),
            ("5", "MMMw", 0, ""),
            ("5", "MMMww", 0, "4 Manager"),
            ("4", "Mwww", 0, ""),
            ("3", "MMDw", 599, ""),
            ("3", "MMDw", 600, "3 Worker"),
            ("3", "MMDx", 600, ""),
            ("3", "MDDw", 600, ""),
        ] {
            assert_eq!(change(wanted, nodes, seconds), expected, "{wanted} of {nodes}");
        }
    }
}
