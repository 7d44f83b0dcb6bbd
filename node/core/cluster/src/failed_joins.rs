//! Nodes that got a certificate and never opened a session: their join failed, and the next attempt has a new id.

use crate::roles::Members;
use shoal_raft_objects::{Node, NodeState, Time};
use shoal_raft_store::State;
use std::sync::Arc;
use std::time::Duration;

/// How long such a node may be down before it is removed.
const JOIN_TIMEOUT: Duration = Duration::from_secs(300);

/// A node to remove: its time is over, or its host has joined again.
pub fn next<'a>(state: &'a State, members: &dyn Members, now: Time) -> Option<&'a Arc<Node>> {
    state.nodes().iter().find(|node| {
        // Only a session reports the roots that a node trusts.
        let unseen = node.status.state == NodeState::Down && node.description.trust_root.is_empty();
        // A new manager opens its session after it has received the log, which may take any time.
        let catches_up = || {
            node.manager
                .as_ref()
                .is_some_and(|m| members.is_reachable(m.raft_id))
        };
        let joined_again = || state.nodes().iter().any(|other| succeeds(other, node));
        unseen && !catches_up() && (now.since(node.status.since) > JOIN_TIMEOUT || joined_again())
    })
}

fn succeeds(later: &Node, earlier: &Node) -> bool {
    later.status.state == NodeState::Ready
        && later.meta.created_at > earlier.meta.created_at
        && later.description.hostname == earlier.description.hostname
        && later.status.addr == earlier.status.addr
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::node::ManagerStatus;
    use shoal_raft_objects::{Proposal, RaftId, Write};

    /// Only the manager with Raft id 1 responds.
    struct First;

    impl Members for First {
        fn contains(&self, _: RaftId) -> bool {
            true
        }
        fn is_reachable(&self, id: RaftId) -> bool {
            id.0 == 1
        }
        fn count(&self) -> usize {
            1
        }
    }

    fn add(state: &mut State, id: &str, host: &str, set: impl FnOnce(&mut Node)) {
        let mut node = Node {
            id: id.into(),
            ..Default::default()
        };
        node.description.hostname = host.into();
        node.status.state = NodeState::Down;
        set(&mut node);
        let index = state.applied() + 1;
        let proposal = Proposal {
            at: Time::ZERO.after(Duration::from_secs(index)),
            writes: vec![Write::Create(node.into())],
            ..Default::default()
        };
        state.apply(index, &proposal);
    }

    #[test]
    fn only_nodes_that_never_had_a_session_are_removed() {
        let found = |state: &State, seconds| {
            next(state, &First, Time::ZERO.after(Duration::from_secs(seconds)))
                .map(|node| node.id.to_string())
        };
        let mut state = State::default();
        add(&mut state, "a", "off", |node| {
            node.description.trust_root = "root".into()
        });
        add(&mut state, "b", "slow", |node| {
            node.manager = Some(ManagerStatus {
                raft_id: RaftId(1),
                addr: String::new(),
            });
        });
        assert_eq!(found(&state, 1000), None);
        add(&mut state, "c", "twice", |_| {});
        assert_eq!(found(&state, 100), None);
        assert_eq!(found(&state, 1000).as_deref(), Some("c"));
        add(&mut state, "d", "twice", |node| {
            node.status.state = NodeState::Ready
        });
        assert_eq!(found(&state, 100).as_deref(), Some("c"));
    }
}
