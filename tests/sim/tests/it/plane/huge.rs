//! Services that an earlier version stored with huge counts. The leader's steps run alone here: no agents, no invariants.

use serde_json::{Value, json};
use shoal_node_core_cluster::{Memory, step};
use shoal_raft_objects::{Kind, Proposal, Service, TaskState, Time, Write};
use shoal_raft_store::{Outcome, State};
use shoal_tests_sim::plane::dice::Dice;
use shoal_tests_sim::plane::world::World;

/// A step takes no further service after 2,000 changes. The last one adds two batches of 1,000 at most.
const STEP_WRITES_MAX: usize = 4_000;

struct Leader {
    state: State,
    memory: Memory,
    dice: Dice,
    now: Time,
}

impl Leader {
    fn new() -> Self {
        let World { state, dice, now, .. } = World::new(1, 3);
        Self {
            state,
            memory: Memory::new(now),
            dice,
            now,
        }
    }

    fn apply(&mut self, writes: Vec<Write>) {
        let proposal = Proposal {
            writes,
            at: self.now,
            clock: self.now,
        };
        let Outcome::Applied(events) = self.state.apply(self.state.applied() + 1, &proposal) else {
            panic!("a proposal was refused");
        };
        events
            .iter()
            .for_each(|event| self.memory.observe(event, self.now));
    }

    fn create(&mut self, id: &str, mode: Value, template: Value) {
        let spec = json!({"Name": id, "Mode": mode, "TaskTemplate": template});
        let service = Service {
            id: id.into(),
            spec: serde_json::from_value(spec).unwrap(),
            ..Service::default()
        };
        self.apply(vec![Write::Create(service.into())]);
    }

    /// Returns how many writes the step had.
    fn step(&mut self) -> usize {
        let proposals = step(&self.state, self.now, &mut self.memory, &mut self.dice).proposals;
        let writes = proposals.iter().map(|proposal| proposal.writes.len()).sum();
        assert!(writes <= STEP_WRITES_MAX, "{writes} writes in one step");
        proposals
            .into_iter()
            .for_each(|proposal| self.apply(proposal.writes));
        writes
    }

    fn settle(&mut self) {
        assert!((0..30).any(|_| self.step() == 0), "the steps do not end");
    }
}

fn replicas(count: u64) -> Value {
    json!({"Replicated": {"Replicas": count}})
}

fn anywhere() -> Value {
    json!({"ContainerSpec": {"Image": "web"}})
}

#[test]
fn huge_services_keep_no_other_waiting() {
    let mut leader = Leader::new();
    let job = json!({"ReplicatedJob": {"MaxConcurrent": u64::MAX, "TotalCompletions": u64::MAX}});
    leader.create("a", replicas(u64::MAX), anywhere());
    leader.create("b", job, anywhere());
    leader.create("c", replicas(100_000_000), anywhere());
    leader.create("z", replicas(1), anywhere());
    leader.step();
    leader.step();
    let task = leader.state.tasks_of_service(&"z".into()).next().expect("a task");
    assert_eq!(task.status.state, TaskState::Assigned);
}

#[test]
fn a_service_without_nodes_stops_growing_and_can_be_removed() {
    let mut leader = Leader::new();
    let nowhere = json!({"ContainerSpec": {"Image": "web"}, "Placement": {"Constraints": ["node.id==none"]}});
    leader.create("a", replicas(100_000_000), nowhere);
    leader.settle();
    assert_eq!(leader.state.tasks().len(), 10_000);
    leader.apply(vec![Write::Delete {
        kind: Kind::Service,
        id: "a".into(),
        touched: None,
    }]);
    leader.settle();
    assert_eq!(leader.state.tasks().len(), 0);
}

#[test]
fn a_large_spec_makes_small_batches() {
    let mut leader = Leader::new();
    let large = json!({"ContainerSpec": {"Image": "web", "Env": ["x".repeat(400_000)]}});
    leader.create("a", replicas(1_000), large);
    assert_eq!(leader.step(), 10);
}

#[test]
fn many_spread_preferences_need_no_stack() {
    let mut leader = Leader::new();
    let preferences = vec![json!({"Spread": {"SpreadDescriptor": "node.labels.a"}}); 20_000];
    let spread = json!({"ContainerSpec": {"Image": "web"}, "Placement": {"Preferences": preferences}});
    leader.create("a", replicas(1), spread);
    assert_eq!(leader.step(), 1);
}
