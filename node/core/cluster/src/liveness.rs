//! Who lives: heartbeats come in as values, nodes turn ready or down.

use crate::draft::Draft;
use crate::step::earliest;
use shoal_raft_objects::{Node, NodeId, NodeState, Time};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// What Docker says of a node that stopped answering.
const SILENT: &str = "heartbeat failure";
/// A leader that looks so much later than it meant to has stood still itself (its host was suspended or overloaded), and
/// heard nobody meanwhile.
const LATE: Duration = Duration::from_secs(1);

/// When each node was last heard of, by the swarm's clock. Heartbeats are not written to the log; only what follows
/// from them is.
#[derive(Clone, Debug)]
pub struct Memory {
    since: Time,
    /// The grace at the last look.
    grace: Duration,
    heard: BTreeMap<NodeId, Time>,
    left: BTreeSet<NodeId>,
    /// Heard of, or gone, since the last look.
    news: BTreeSet<NodeId>,
    /// No node is overdue before this.
    due: Option<Time>,
}

impl Memory {
    /// Nothing was heard before `now`, and nobody is blamed for that: every node has a full grace from here.
    pub fn new(now: Time) -> Self {
        Self {
            since: now,
            grace: Duration::ZERO,
            heard: BTreeMap::new(),
            left: BTreeSet::new(),
            news: BTreeSet::new(),
            due: None,
        }
    }

    /// The node was heard of at `at`, directly or through another manager.
    pub fn heard(&mut self, node: &NodeId, at: Time) {
        self.news.insert(node.clone());
        self.left.remove(node);
        let last = self.heard.entry(node.clone()).or_insert(at);
        *last = at.max(*last);
    }

    /// The node said that it goes: it is down without any grace.
    pub fn left(&mut self, node: &NodeId) {
        self.news.insert(node.clone());
        self.heard.remove(node);
        self.left.insert(node.clone());
    }

    /// Down unless heard of until then; none for a node that left or was removed.
    fn deadline(&self, node: &Node, grace: Duration) -> Option<Time> {
        if self.left.contains(&node.id) {
            return None;
        }
        let heard = self.heard.get(&node.id).copied().unwrap_or_default();
        // Whoever wrote that the node is ready had heard of it; a node that just joined has not had time to speak.
        let written = match node.status.state {
            NodeState::Down => Time::ZERO,
            _ => node.meta.entered.max(node.status.since),
        };
        Some(heard.max(self.since).max(written).after(grace))
    }
}

/// The cluster's grace; the default of a cluster that has none.
pub fn grace(state: &State) -> Duration {
    let nanos = state.cluster().map_or(0, |c| c.spec.heartbeat_grace);
    match u64::try_from(nanos) {
        // Below this no heartbeat arrives in time, and the leader would do nothing but mark nodes down and up.
        Ok(nanos) if nanos > 0 => Duration::from_nanos(nanos).max(Duration::from_millis(300)),
        _ => Duration::from_secs(4),
    }
}

/// Turns nodes ready or down and says when the next of them is due. Until then only the `changed` ones are looked at, and
/// those that were heard of.
pub(crate) fn judge(draft: &mut Draft<'_>, memory: &mut Memory, changed: &BTreeSet<NodeId>) -> Option<Time> {
    let now = draft.now;
    let grace = grace(draft.state());
    // Nodes have not heard of a shorter grace yet.
    let shortened = grace < std::mem::replace(&mut memory.grace, grace);
    if shortened || memory.due.is_some_and(|due| now.since(due) > LATE) {
        memory.since = now;
    }
    let mut wake_at = memory.due.filter(|due| now < *due);
    let mut changes: Vec<Node> = Vec::new();
    let state = draft.state();
    let mut nodes = Vec::new();
    for id in std::mem::take(&mut memory.news).union(changed) {
        match state.node(id) {
            Some(node) => nodes.push(node),
            None => {
                memory.heard.remove(id);
                memory.left.remove(id);
            }
        }
    }
    if wake_at.is_none() {
        nodes = state.nodes().iter().collect();
    }
    for node in nodes {
        let deadline = memory.deadline(node, grace);
        let alive = deadline.is_some_and(|at| now < at);
        if alive && node.status.state != NodeState::Down {
            wake_at = earliest(wake_at, deadline);
        }
        let become_ready = node.status.state != NodeState::Ready
            && alive
            && memory
                .heard
                .get(&node.id)
                .is_some_and(|heard| *heard > node.status.since || node.status.state != NodeState::Down);
        let become_down = !alive && node.status.state != NodeState::Down;
        if become_ready || become_down {
            let mut node = Node::clone(node);
            node.status.state = if become_ready {
                NodeState::Ready
            } else {
                NodeState::Down
            };
            node.status.message = if become_ready { "" } else { SILENT }.into();
            node.status.since = now;
            changes.push(node);
        }
    }
    for node in changes {
        draft.update_node(node);
    }
    memory.due = wake_at;
    wake_at
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::{Now, Proposal, Write};
    use shoal_raft_store::Outcome;

    const SECOND: Duration = Duration::from_secs(1);
    const BEGIN: Time = Time(1_700_000_000_000_000_000);

    /// A node that is ready, under a leader that begins now.
    fn world() -> (State, Memory) {
        let mut node = Node {
            id: "n".into(),
            ..Default::default()
        };
        node.status.state = NodeState::Ready;
        node.status.since = BEGIN;
        let mut state = State::default();
        let proposal = Proposal {
            at: BEGIN,
            clock: BEGIN,
            writes: vec![Write::Create(node.into())],
        };
        assert!(matches!(state.apply(1, &proposal), Outcome::Applied(_)));
        (state, Memory::new(BEGIN))
    }

    fn look(state: &State, memory: &mut Memory, now: Now) -> NodeState {
        let mut draft = Draft::new(state, now);
        judge(&mut draft, memory, &BTreeSet::new());
        draft
            .state()
            .node(&"n".into())
            .map(|n| n.status.state)
            .unwrap_or_default()
    }

    #[test]
    fn steps_of_the_wall_clock_neither_kill_nor_keep_a_node() {
        for step in [-3600, -10, 10, 3600] {
            let (state, mut memory) = world();
            let at = |seconds: u32| {
                let clock = BEGIN.after(SECOND * seconds);
                let wall = Time(clock.0 + step * 1_000_000_000);
                Now { clock, wall }
            };
            for second in 1..=5 {
                memory.heard(&"n".into(), at(second).clock);
                assert_eq!(look(&state, &mut memory, at(second)), NodeState::Ready, "{step}");
            }
            assert_eq!(look(&state, &mut memory, at(8)), NodeState::Ready, "{step}");
            assert_eq!(look(&state, &mut memory, at(9)), NodeState::Down, "{step}");
        }
    }

    #[test]
    fn a_leader_that_stood_still_blames_nobody() {
        let (state, mut memory) = world();
        let at = |seconds: u32| Now::from(BEGIN.after(SECOND * seconds));
        assert_eq!(look(&state, &mut memory, at(1)), NodeState::Ready);
        // Due at 4 s; the host was suspended for an hour.
        assert_eq!(look(&state, &mut memory, at(3600)), NodeState::Ready);
        assert_eq!(look(&state, &mut memory, at(3603)), NodeState::Ready);
        assert_eq!(look(&state, &mut memory, at(3604)), NodeState::Down);
    }
}
