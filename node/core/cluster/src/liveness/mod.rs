//! Marks nodes ready or down, from heartbeats, announcements and probes that come in as values.
//!
//! Marking a node down stops nothing. Its `Absence` says whether its tasks get requests and whether replacements start.

mod absence;
mod brake;
mod feed;
mod silence;

pub use shoal_node_core_session::Timing;
pub use shoal_node_core_session::boot::{may_announce, waiting as waiting_machine};
pub use silence::Silence;

use crate::draft::Draft;
use crate::step::earliest;
use absence::Probes;
use brake::Brake;
use shoal_raft_objects::{
    Absence, FeatureLevel, Hold, HoldReason, Node, NodeId, NodeState, NodeStatus, Time,
};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

/// What Docker says of a node that stopped answering.
const SILENT: &str = "heartbeat failure";
/// The message of a node that announced its end. Both causes send the same announcement.
pub const SHUT_DOWN: &str = "the host shut down or left the swarm";

pub fn grace(state: &State) -> std::time::Duration {
    Timing::of(state).grace
}

/// The leader's observations of the nodes, by the swarm's clock.
#[derive(Clone, Debug)]
pub struct Memory {
    pub silence: Silence,
    left: BTreeSet<NodeId>,
    /// When a node announced the restart of its daemon.
    restarting: BTreeMap<NodeId, Time>,
    /// Since the node's last heartbeat.
    probes: BTreeMap<NodeId, Probes>,
    cold_start: Option<Time>,
    /// Nodes with a new observation since the last look.
    news: BTreeSet<NodeId>,
    /// No node is overdue, and no hold ends, before this.
    due: Option<Time>,
}

impl Memory {
    /// Nothing was heard before `now`, and nobody is blamed for that: every node has a full grace from here.
    pub fn new(now: Time) -> Self {
        Self {
            silence: Silence::new(now),
            left: BTreeSet::new(),
            restarting: BTreeMap::new(),
            probes: BTreeMap::new(),
            cold_start: None,
            news: BTreeSet::new(),
            due: None,
        }
    }

    /// The node was heard of at `at`, directly or through another manager.
    pub fn heard(&mut self, node: &NodeId, at: Time) {
        self.news.insert(node.clone());
        self.left.remove(node);
        self.probes.remove(node);
        if self.restarting.get(node).is_some_and(|announced| *announced < at) {
            self.restarting.remove(node);
        }
        self.silence.heard(node, at);
    }

    /// The node announced that its containers stop: it is down without any grace.
    pub fn left(&mut self, node: &NodeId) {
        self.forget(node);
        self.news.insert(node.clone());
        self.left.insert(node.clone());
    }

    /// The node's daemon announced that it stops and leaves its containers running.
    pub fn restarts(&mut self, node: &NodeId, at: Time) {
        self.heard(node, at);
        self.restarting.insert(node.clone(), at);
    }

    /// The managers have just been started, so other hosts may still be booting.
    pub fn cold_start(&mut self, now: Time) {
        self.cold_start = Some(now);
    }

    /// Records whether the tasks' host of one of the [`suspects`](Self::suspects) responded on the data path.
    /// If the node was heard of since it was `suspected`, the result is dropped: it would count for the next silence.
    pub fn probed(&mut self, node: &NodeId, responds: bool, suspected: Time, at: Time) {
        if self
            .silence
            .last_heard(node)
            .is_some_and(|heard| heard > suspected)
        {
            return;
        }
        self.news.insert(node.clone());
        self.probes.entry(node.clone()).or_default().record(responds, at);
    }

    /// Records that no process responds on a host that has been [`probed`](Self::probed), until the node is heard of.
    pub fn stalled(&mut self, node: &NodeId) {
        if let Some(probes) = self.probes.get_mut(node) {
            probes.is_stalled = true;
            self.news.insert(node.clone());
        }
    }

    /// The nodes whose hosts should be probed now.
    pub fn suspects(&self, state: &State, now: Time) -> Vec<NodeId> {
        let timing = Timing::of(state);
        let suspects = state.nodes().iter().filter(|node| match node.status.state {
            NodeState::Down => node.status.absence.is_some(),
            _ => self.is_quiet(node, now, timing),
        });
        suspects.map(|node| node.id.clone()).collect()
    }

    /// Whether the node has missed heartbeats, even if some of that silence does not count against it.
    fn is_quiet(&self, node: &Node, now: Time, timing: Timing) -> bool {
        let heard = self.silence.last_heard(&node.id);
        let since = heard.unwrap_or_else(|| self.silence.deadline(node, timing).before(timing.grace));
        now.since(since) >= timing.suspect_after()
    }

    fn forget(&mut self, node: &NodeId) {
        self.silence.forget(node);
        self.left.remove(node);
        self.restarting.remove(node);
        self.probes.remove(node);
    }
}

/// Turns nodes ready or down and says when the next of them is due. Until then only the `changed` ones are looked at, and
/// those with a new observation.
pub(crate) fn judge(draft: &mut Draft<'_>, memory: &mut Memory, changed: &BTreeSet<NodeId>) -> Option<Time> {
    let (now, state) = (draft.now, draft.committed());
    let timing = Timing::of(state);
    memory.silence.look(now, timing);
    let mut wake_at = memory.due.filter(|due| now < *due);
    let mut nodes = Vec::new();
    for id in std::mem::take(&mut memory.news).union(changed) {
        match state.node(id) {
            Some(node) => nodes.push(node),
            None => memory.forget(id),
        }
    }
    if wake_at.is_none() {
        nodes = state.nodes().iter().collect();
    }
    let mut judge = Judge {
        state,
        memory,
        now,
        timing,
        brake: None,
    };
    for node in nodes {
        let (next, absence) = judge.verdict(node);
        let due = match next {
            NodeState::Down => absence.and_then(|absence| absence.hold).map(|hold| hold.until),
            _ => Some(judge.memory.silence.deadline(node, timing)),
        };
        wake_at = earliest(wake_at, due);
        if (next, absence) != (node.status.state, node.status.absence) {
            let message = match next {
                NodeState::Down if judge.memory.left.contains(&node.id) => SHUT_DOWN,
                NodeState::Down => SILENT,
                _ => "",
            };
            let mut changed = with_status(node, next, message, absence, now);
            let is_announced = message != SILENT || judge.memory.restarting.contains_key(&node.id);
            if node.status.state == NodeState::Ready && !is_announced {
                let outages = &mut changed.status.outages;
                outages.push(now);
                outages.drain(..outages.len().saturating_sub(NodeStatus::OUTAGES_KEPT));
            }
            draft.update_node(changed);
        }
    }
    memory.due = wake_at;
    wake_at
}

/// Whether the host of `former` has left the cluster, and has joined again as `node`.
pub(crate) fn is_rejoined_as(former: &Node, node: &Node) -> bool {
    former.meta.created_at < node.meta.created_at
        && former.description.hostname == node.description.hostname
        && !node.status.addr.is_empty()
        && former.status.addr == node.status.addr
        && former.description.images_addr == node.description.images_addr
}

struct Judge<'a> {
    state: &'a State,
    memory: &'a Memory,
    now: Time,
    timing: Timing,
    /// Computed for the first node that is marked down, since it reads all nodes.
    brake: Option<Option<Brake>>,
}

impl Judge<'_> {
    fn verdict(&mut self, node: &Node) -> (NodeState, Option<Absence>) {
        let (memory, now, timing) = (self.memory, self.now, self.timing);
        if memory.left.contains(&node.id) {
            return (NodeState::Down, None);
        }
        let is_down = node.status.state == NodeState::Down;
        let heard = memory.silence.last_heard(&node.id);
        if now < memory.silence.deadline(node, timing) {
            if heard.is_some_and(|at| !is_down || at > node.status.since) {
                return (NodeState::Ready, None);
            } else if !is_down {
                return (node.status.state, None);
            }
        }
        // Its host responds to probes, but has none of its tasks.
        if self.state.nodes().iter().any(|other| is_rejoined_as(node, other)) {
            return (NodeState::Down, None);
        }
        // Earlier managers would keep routing to the tasks of a dead host unless these are shut down.
        if !self.state.managers_support(FeatureLevel::V4) {
            return (NodeState::Down, None);
        }
        let probes = memory.probes.get(&node.id);
        let responds = probes.map(|probes| probes.responds(is_down && node.is_in_service(), timing));
        let absence = match is_down {
            true => node
                .status
                .absence
                .map(|before| absence::revise(before, responds, now)),
            false => {
                let announced = memory.restarting.contains_key(&node.id);
                let brake = self
                    .cold_start_hold()
                    .filter(|_| heard.is_none())
                    .or_else(|| self.brake_hold());
                Some(absence::begin(responds, announced, brake, now, timing))
            }
        };
        let is_stalled = probes.is_some_and(|probes| probes.is_stalled);
        let absence = absence.map(|absence| Absence {
            in_service: absence.in_service && !is_stalled,
            ..absence
        });
        (NodeState::Down, absence)
    }

    fn cold_start_hold(&self) -> Option<Hold> {
        let until = self.memory.cold_start?.after(self.timing.long_hold());
        (self.now < until).then_some(Hold {
            reason: HoldReason::ColdStart,
            until,
        })
    }

    fn brake_hold(&mut self) -> Option<Hold> {
        let engage = || Brake::engage(self.state, self.memory, self.now, self.timing);
        self.brake.get_or_insert_with(engage).as_mut().map(Brake::hold)
    }
}

fn with_status(node: &Node, state: NodeState, message: &str, absence: Option<Absence>, now: Time) -> Node {
    let mut node = node.clone();
    node.status.absence = absence;
    if node.status.state == state {
        node.mark_changed();
    } else {
        node.status.state = state;
        node.status.message = message.into();
        node.status.since = now;
    }
    node
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::{Now, Proposal, Write};
    use shoal_raft_store::Outcome;
    use std::time::Duration;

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
    fn only_silence_without_notice_is_stored_as_an_outage() {
        for is_announced in [false, true] {
            let (state, mut memory) = world();
            let id = NodeId::from("n");
            if is_announced {
                memory.restarting.insert(id.clone(), BEGIN);
            }
            for second in 1..4 {
                look(&state, &mut memory, BEGIN.after(SECOND * second).into());
            }
            let now = BEGIN.after(SECOND * 4);
            let mut draft = Draft::new(&state, now);
            judge(&mut draft, &mut memory, &BTreeSet::new());
            let status = &draft.state().node(&id).unwrap().status;
            assert_eq!(status.state, NodeState::Down);
            assert_eq!(status.outages, Vec::from_iter((!is_announced).then_some(now)));
        }
    }

    #[test]
    fn a_late_probe_result_does_not_outlast_its_silence() {
        let (_, mut memory) = world();
        let (node, at) = (NodeId::from("n"), |seconds: u32| BEGIN.after(SECOND * seconds));
        let responds = |memory: &Memory| memory.probes[&node].responds(false, Timing::default());
        memory.heard(&node, at(3));
        memory.probed(&node, true, at(2), at(4));
        memory.probed(&node, false, at(5), at(6));
        assert!(!responds(&memory));
        memory.probed(&node, true, at(6), at(6));
        assert!(responds(&memory));
    }

    #[test]
    fn a_leader_that_stood_still_blames_nobody() {
        let (state, mut memory) = world();
        let at = |seconds: u32| Now::from(BEGIN.after(SECOND * seconds));
        assert_eq!(look(&state, &mut memory, at(1)), NodeState::Ready);
        // Due at 4 s; the host was suspended for an hour.
        memory
            .silence
            .advance(at(3600).clock, SECOND, true, Timing::default());
        assert_eq!(look(&state, &mut memory, at(3600)), NodeState::Ready);
        assert_eq!(look(&state, &mut memory, at(3603)), NodeState::Ready);
        assert_eq!(look(&state, &mut memory, at(3605)), NodeState::Down);
    }
}
