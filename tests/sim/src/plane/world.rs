//! One state, one leader, simulated agents: the control plane without Raft.
//!
//! Everything that can change the order of things is drawn from the seed: how long tasks take, whether a report is
//! applied between a decision and its proposals (which then may be stale), when the leader changes.

mod actions;
mod changes;
mod secrets;

use crate::plane::agents::Agent;
use crate::plane::dice::Dice;
use crate::plane::invariants::successor_prepared::Decisions;
use crate::plane::{invariants, trace};
use shoal_node_core_cluster::concern::{self, Touched};
use shoal_node_core_cluster::reports::Batch;
use shoal_node_core_cluster::{Memory, assignments, standby, step};
use shoal_raft_objects::node::Role;
use shoal_raft_objects::{
    Attachment, Cluster, Event, NetworkEntry, NodeId, Now, Object, Proposal, ServiceId, StopReason, Task,
    TaskState, Time, Write,
};
use shoal_raft_store::{Outcome, State};
use std::collections::BTreeMap;
use std::time::Duration;

const BEAT: Duration = Duration::from_secs(1);
/// More rounds than this at one instant can only be two deciders undoing each other's work.
const ROUNDS_MAX: usize = 2_000;

/// A bug that a test plants in the leader: the reason for which it also stops a serving task.
pub type WrongStop = fn(&State, &Task) -> Option<StopReason>;

pub struct World {
    pub state: State,
    pub now: Time,
    pub dice: Dice,
    pub hosts: BTreeMap<NodeId, Host>,
    memory: Memory,
    reports: Batch,
    leader_wakes: Option<Time>,
    decisions: Decisions,
    pub wrong_stop: Option<WrongStop>,
    /// Percent of decisions between which and their proposals something else is applied.
    pub jumble: usize,
    /// Percent of proposals before which the leader dies, so that the rest of its decision is lost.
    pub leader_deaths: usize,
    /// At every so many log entries, what was updated by pieces is compared with what is computed anew.
    pub audit_every: u64,
    /// Log entries, writes and refusals so far.
    pub entries: u64,
    pub writes: u64,
    pub refusals: u64,
    /// By how many nanoseconds the leader's wall clock is wrong.
    pub wall_error: i64,
    /// What was written, when a test wants to see it.
    pub trace: Vec<String>,
    pub tracing: bool,
}

pub struct Host {
    pub agent: Agent,
    /// Managers and node hear of each other.
    pub connected: bool,
    pub alive: bool,
    /// While it is not connected: whether it responds to probes.
    responds: bool,
    /// By how many nanoseconds its wall clock is wrong.
    pub wall_error: i64,
    /// What the managers sent last; none without a session.
    sent: Option<assignments::Set>,
    /// What was heard of since, as a manager's session hears it.
    touched: Touched,
    next_beat: Time,
}

impl World {
    /// A cluster of `nodes` ready nodes, `n1` to `nN`; the first three are managers.
    pub fn new(seed: u64, nodes: usize) -> Self {
        let now = Time(1_700_000_000_000_000_000);
        let mut world = Self {
            state: State::default(),
            now,
            dice: Dice::new(seed),
            hosts: BTreeMap::new(),
            memory: Memory::new(now),
            reports: Batch::default(),
            leader_wakes: Some(now),
            decisions: Decisions::default(),
            wrong_stop: None,
            jumble: 0,
            leader_deaths: 0,
            audit_every: 1,
            entries: 0,
            writes: 0,
            refusals: 0,
            wall_error: 0,
            trace: Vec::new(),
            tracing: false,
        };
        let cluster = Cluster {
            id: "cluster".into(),
            ..Default::default()
        };
        world.must(vec![Write::Create(Object::from(cluster))]);
        for n in 1..=nodes {
            world.join(
                &format!("n{n}"),
                if n <= 3 { Role::Manager } else { Role::Worker },
            );
        }
        world.settle();
        world
    }

    /// Runs for so long.
    pub fn run(&mut self, duration: Duration) {
        let end = self.now.after(duration);
        loop {
            self.settle();
            match self.next_instant() {
                Some(at) if at <= end => self.now = at,
                _ => break,
            }
        }
        self.now = end;
        self.settle();
    }

    /// Runs until `done` or for at most `max`; how long it took.
    pub fn run_until(&mut self, max: Duration, mut done: impl FnMut(&World) -> bool) -> Option<Duration> {
        let (start, end) = (self.now, self.now.after(max));
        loop {
            self.settle();
            if done(self) {
                return Some(self.now.since(start));
            }
            match self.next_instant() {
                Some(at) if at <= end => self.now = at,
                _ => return None,
            }
        }
    }

    /// How many tasks of the service really run on hosts that live.
    pub fn running(&self, service: &ServiceId) -> usize {
        self.hosts
            .values()
            .flat_map(|host| host.agent.running())
            .filter(|id| {
                self.state
                    .task(id)
                    .is_some_and(|task| task.service_id == *service)
            })
            .count()
    }

    /// Does everything that is to be done at this instant.
    pub fn settle(&mut self) {
        for _ in 0..ROUNDS_MAX {
            let beats = self.beat();
            let moved = self.move_agents();
            let decided = self.decide();
            if !beats && !moved && !decided {
                return;
            }
        }
        panic!(
            "no end of decisions at {:?}: {:#?}",
            self.now,
            self.trace.iter().rev().take(20).collect::<Vec<_>>()
        );
    }

    fn beat(&mut self) -> bool {
        let mut any = false;
        for host in self.hosts.values_mut().filter(|h| h.alive && h.connected) {
            if host.next_beat <= self.now {
                host.next_beat = self.now.after(BEAT);
                self.memory.liveness.heard(&host.agent.id, self.now);
                // A node that had been given up is looked at at once.
                self.leader_wakes = Some(self.now);
                any = true;
            }
        }
        if any {
            for node in self.memory.liveness.suspects(&self.state, self.now) {
                let responds = self.hosts.get(&node).is_some_and(|host| host.responds);
                self.memory.liveness.probed(&node, responds, self.now, self.now);
            }
        }
        any
    }

    /// Sends assignments, lets the agents work, takes their reports.
    fn move_agents(&mut self) -> bool {
        let now = self.now;
        for host in self.hosts.values_mut().filter(|h| h.alive) {
            if host.connected {
                let seen = host.sent.as_ref().map(|set| set.index);
                if seen != Some(self.state.applied()) {
                    let touched = std::mem::take(&mut host.touched);
                    let set = match host.sent.take() {
                        None => {
                            let whole = assignments::of_node(&self.state, &host.agent.id);
                            host.agent.take(true, &whole.complete(), now);
                            host.agent.say_everything(now);
                            whole
                        }
                        Some(mut set) => {
                            let (id, applied) = (&host.agent.id, self.state.applied());
                            let before = applied.is_multiple_of(self.audit_every).then(|| set.clone());
                            let changes = assignments::renew(&self.state, id, &mut set, &touched, applied);
                            if let Some(before) = before {
                                let whole = assignments::of_node(&self.state, id);
                                assert_eq!(set, whole, "what is renewed by pieces is the whole ({id})");
                                let all = whole.since(&before);
                                assert!(
                                    changes.len() == all.len()
                                        && all.iter().all(|change| changes.contains(change)),
                                    "{changes:?} instead of {all:?}"
                                );
                            }
                            host.agent.take(false, &changes, now);
                            set
                        }
                    };
                    // A node that is slow to lay its part says so later, with the next change at the latest.
                    if self.jumble == 0 || !self.dice.chance(self.jumble) {
                        self.memory.networks_applied(&host.agent.id, set.index);
                        self.leader_wakes = Some(self.now);
                    }
                    host.sent = Some(set);
                }
            }
            if host.connected {
                host.agent.renew_leases(&self.state, now);
            }
            host.agent.step(now, &mut self.dice);
            if host.connected {
                for (task, mut status) in host.agent.reports() {
                    status.timestamp.0 += host.wall_error;
                    self.reports
                        .offer(&self.state, &host.agent.id, &task, status, now);
                }
            }
        }
        let due = self.reports.take(self.clocks()).proposals;
        let any = !due.is_empty();
        for proposal in due {
            self.apply(&proposal);
        }
        any
    }

    fn decide(&mut self) -> bool {
        if self.leader_wakes.is_none_or(|at| at > self.now) {
            return false;
        }
        let mut decision = step(&self.state, self.clocks(), &mut self.memory, &mut self.dice);
        self.decisions.begin(&self.state, self.now);
        decision.proposals.extend(self.planted_proposal());
        self.leader_wakes = decision.wake_at;
        if self.jumble > 0 && self.dice.chance(self.jumble) {
            self.move_agents();
        }
        let any = !decision.proposals.is_empty();
        for proposal in &decision.proposals {
            if self.leader_deaths > 0 && self.dice.chance(self.leader_deaths) {
                self.change_leader();
                break;
            }
            if self.apply(proposal) {
                self.memory.applied();
                if let Err(violation) = self.decisions.check(&self.state, self.now) {
                    panic!(
                        "invariant successor_prepared violated at index {}: {violation}",
                        self.state.applied()
                    );
                }
            } else {
                self.refusals += 1;
                self.memory.refused();
                self.leader_wakes = Some(self.now);
            }
        }
        any
    }

    fn planted_proposal(&self) -> Option<Proposal> {
        let (wrong_stop, tasks) = (self.wrong_stop?, self.state.tasks().iter());
        let mut serving = tasks.filter(|task| [task.desired, task.status.state] == [TaskState::Running; 2]);
        let (task, reason) = serving.find_map(|task| Some((task, wrong_stop(&self.state, task)?)))?;
        let Now { clock, wall } = self.clocks();
        Some(Proposal {
            at: wall,
            clock,
            writes: vec![Write::Desired {
                task: task.id.clone(),
                desired: TaskState::Shutdown,
                reason: Some(reason),
            }],
        })
    }

    fn next_instant(&mut self) -> Option<Time> {
        let agents = self
            .hosts
            .values()
            .filter(|h| h.alive)
            .filter_map(|h| h.agent.next_at());
        let beats = self
            .hosts
            .values()
            .filter(|h| h.alive && h.connected)
            .map(|h| h.next_beat);
        let reports = self.reports.wake_at();
        agents
            .chain(beats)
            .chain(self.leader_wakes)
            .chain(reports)
            .map(|at| at.max(Time(self.now.0 + 1)))
            .min()
    }

    /// What the leader reads.
    fn clocks(&self) -> Now {
        Now {
            clock: self.now,
            wall: Time(self.now.0 + self.wall_error),
        }
    }

    /// Applies a user's or a manager's writes, which must not be refused.
    pub fn must(&mut self, writes: Vec<Write>) {
        let Now { clock, wall } = self.clocks();
        let proposal = Proposal {
            at: wall,
            clock,
            writes,
        };
        assert!(self.apply(&proposal), "a user's change was refused: {proposal:?}");
    }

    /// An address is given only when no node that is up still knows it as somebody else's.
    fn nobody_knows_another_holder(&self, events: &[Event]) {
        for event in events {
            let Event::Created(Object::Task(task)) = event else {
                continue;
            };
            for host in self.hosts.values().filter(|h| h.alive && h.connected) {
                let known = host.sent.iter().flat_map(|set| set.network_entries.values());
                for entry in known {
                    let NetworkEntry::Endpoint(endpoint) = &**entry else {
                        continue;
                    };
                    let clash = |p: &Attachment| {
                        let same = |q: &Attachment| q.network == p.network && q.address == p.address;
                        endpoint.attachments.iter().any(same)
                    };
                    assert!(
                        endpoint.task == task.id || !task.networks.iter().any(clash),
                        "{} got an address that {} still knows as that of {}",
                        task.id,
                        host.agent.id,
                        endpoint.task
                    );
                }
            }
        }
    }

    /// Applies a proposal, tells the leader, and checks every invariant.
    fn apply(&mut self, proposal: &Proposal) -> bool {
        let before = self.state.clone();
        let index = self.state.applied() + 1;
        self.entries += 1;
        self.writes += proposal.writes.len() as u64;
        match self.state.apply(index, proposal) {
            Outcome::Refused(_) => false,
            Outcome::Applied(events) => {
                let concerns: Vec<_> = events
                    .iter()
                    .map(|event| concern::of(&self.state, event))
                    .collect();
                for host in self.hosts.values_mut() {
                    let topics = host
                        .sent
                        .as_ref()
                        .map(assignments::Set::topics)
                        .unwrap_or_default();
                    if host.sent.is_some() && !concerns.iter().any(|concern| concern.is_of(&topics)) {
                        let [old, new] =
                            [&before, &self.state].map(|state| standby::orders(state, &host.agent.id));
                        assert_eq!(old, new, "nothing wakes the session for its new orders");
                    }
                    let of_host = concerns.iter().filter(|concern| concern.is_of(&topics));
                    of_host.for_each(|concern| host.touched.add(concern));
                }
                for event in &events {
                    if self.tracing {
                        self.trace.push(trace::line(event));
                    }
                    self.memory.observe(event, self.now);
                }
                if !events.is_empty() {
                    self.leader_wakes = Some(self.now);
                }
                invariants::check(&before, &self.state);
                self.nobody_knows_another_holder(&events);
                true
            }
        }
    }
}
