//! The leader's step on three nodes whose agents obey at once.

mod forgotten_epochs;
mod forgotten_moves;
mod guard;
mod network_folders;
mod placement;
mod removal;
mod restored_states;
mod reverted_owners;
mod sets;
mod sole;
mod writers;

use super::plan;
use super::survey::{self, Reports};
use crate::{Memory, is_desired, is_over, step};
use serde_json::json;
use shoal_api_types::swarm::{VolumePlan, VolumePlanRequest};
use shoal_raft_objects::task::ContainerStatus;
use shoal_raft_objects::{
    Availability, Cluster, FeatureLevel, FoundVolume, IdSource, Kind, Node, NodeState, Proposal, Service,
    ServiceSpec, TaskState, TaskStatus, Time, Write,
};
use shoal_raft_store::{Outcome, State};

const STRICT: &str = "affinity=strict";
const GROUP: &str = "affinity=strict group=a";

struct Counter(u128);

impl IdSource for Counter {
    fn next_u128(&mut self) -> u128 {
        self.0 += 1;
        self.0
    }
}

struct World {
    state: State,
    ids: Counter,
    /// Tasks do not end when they are told to.
    stuck: bool,
}

/// `labels` are `shoal.volumes.*` without that prefix.
fn spec(name: &str, labels: &str, sources: &str, replicas: u64) -> ServiceSpec {
    let pairs = labels.split_whitespace().filter_map(|pair| pair.split_once('='));
    let labels: serde_json::Map<_, _> = pairs
        .map(|(key, value)| (format!("shoal.volumes.{key}"), value.into()))
        .collect();
    let mount = |source: &str| json!({"Type": if source.starts_with('/') { "bind" } else { "volume" }, "Source": source, "Target": format!("/{source}")});
    let mounts: Vec<_> = sources.split_whitespace().map(mount).collect();
    let spec = json!({"Name": name, "Labels": labels, "Mode": {"Replicated": {"Replicas": replicas}},
        "TaskTemplate": {"ContainerSpec": {"Image": "i", "Mounts": mounts}}});
    serde_json::from_value(spec).expect("a spec")
}

impl World {
    fn new() -> Self {
        let mut world = Self {
            state: State::default(),
            ids: Counter(0),
            stuck: false,
        };
        let mut cluster = Cluster {
            id: "c".into(),
            ..Cluster::default()
        };
        cluster.required_levels.managers = FeatureLevel::V5;
        world.write(vec![Write::Create(cluster.into())]);
        for name in ["n1", "n2", "n3"] {
            let mut node = Node {
                id: name.into(),
                ..Node::default()
            };
            (node.description.hostname, node.status.state) = (name.into(), NodeState::Ready);
            world.write(vec![Write::Create(node.into())]);
        }
        world
    }

    fn write(&mut self, writes: Vec<Write>) {
        let proposal = Proposal {
            at: Time(1),
            writes,
            ..Proposal::default()
        };
        let outcome = self.state.apply(self.state.applied() + 1, &proposal);
        assert!(matches!(outcome, Outcome::Applied(_)), "{outcome:?}");
    }

    fn settle(&mut self) {
        for _ in 0..12 {
            let mut memory = Memory::new(Time(1));
            // The clock stands still, so each drain counts as a minute old.
            for node in self.state.nodes().iter() {
                memory
                    .drains
                    .observe(&self.state, &node.id, Time(-60_000_000_000));
            }
            for proposal in step(&self.state, Time(1), &mut memory, &mut self.ids).proposals {
                self.write(proposal.writes);
            }
            for task in self.state.clone().tasks().iter() {
                let state = match task.desired {
                    _ if task.node_id.is_empty() || is_over(task) => continue,
                    TaskState::Ready => TaskState::Ready,
                    _ if is_desired(task) => TaskState::Running,
                    _ if self.stuck => continue,
                    _ => TaskState::Shutdown,
                };
                let status = TaskStatus {
                    state,
                    container: (state == TaskState::Running).then(|| ContainerStatus {
                        writes_volume: task.service.labels.contains_key("shoal.compose")
                            || task
                                .spec
                                .mounts()
                                .any(|mount| super::is_local(mount) && !mount.read_only),
                        ..ContainerStatus::default()
                    }),
                    ..TaskStatus::default()
                };
                let task = task.id.clone();
                self.write(vec![Write::Status { task, status }]);
            }
        }
    }

    fn deploy(&mut self, spec: ServiceSpec) {
        let write = match self.state.service_named(&spec.name) {
            Some(old) => Write::Spec {
                version: old.meta.version,
                object: Service {
                    spec,
                    ..Service::clone(old)
                }
                .into(),
            },
            None => Write::Create(
                Service {
                    id: self.ids.next_id().into(),
                    spec,
                    ..Service::default()
                }
                .into(),
            ),
        };
        self.write(vec![write]);
        self.settle();
    }

    fn remove(&mut self, name: &str) {
        let id = self.state.service_named(name).expect("a service").id.to_string();
        self.write(vec![Write::Delete {
            kind: Kind::Service,
            id,
            touched: None,
        }]);
        self.settle();
    }

    fn at_level(level: shoal_raft_objects::FeatureLevel) -> World {
        let mut world = World::new();
        for node in world.state.clone().nodes().iter() {
            let mut node = Node::clone(node);
            node.description.set_feature_level(level);
            let touched = node.meta.touched;
            world.write(vec![Write::Update {
                touched,
                object: node.into(),
            }]);
        }
        world
    }

    fn set(&mut self, name: &str, availability: Availability) {
        let mut node = Node::clone(self.state.node(&name.into()).expect("a node"));
        node.spec.availability = availability;
        self.write(vec![Write::Update {
            touched: node.meta.touched,
            object: node.into(),
        }]);
        self.settle();
    }

    /// A survey in which exactly `nodes` have `name`.
    fn find(&mut self, name: &str, nodes: &[&str]) {
        let query = survey::of_services(&self.state, [&spec("any", GROUP, name, 1)]).expect("a query");
        let found = FoundVolume {
            name: name.into(),
            ..FoundVolume::default()
        };
        let report = |node: &str| {
            (
                node.into(),
                nodes.contains(&node).then(|| found.clone()).into_iter().collect(),
            )
        };
        let reports: Reports = ["n1", "n2", "n3"].map(report).into();
        self.write(survey::apply(&self.state, &query, &reports));
        self.settle();
    }

    fn plan(&mut self, services: &[ServiceSpec], data_node: &str) -> VolumePlan {
        let request = VolumePlanRequest {
            services: services.to_vec(),
            data_node: data_node.into(),
            reserve: true,
            ..VolumePlanRequest::default()
        };
        let (plan, proposals) = plan(&self.state, Time(1), &request, &Reports::new());
        proposals
            .into_iter()
            .for_each(|proposal| self.write(proposal.writes));
        plan
    }

    /// The node of each wanted task, or its reason to wait.
    fn places(&self, name: &str) -> String {
        let tasks = self
            .state
            .tasks()
            .iter()
            .filter(|task| task.service.name == name && is_desired(task));
        let mut tasks: Vec<_> = tasks.collect();
        tasks.sort_by_key(|task| task.slot);
        let places = tasks.iter().map(|task| match task.status.state {
            TaskState::Running => task.node_id.as_str(),
            _ => &task.status.err,
        });
        places.collect::<Vec<_>>().join(" ")
    }

    #[track_caller]
    fn expect_waiting(&self, name: &str, reason: &str) {
        assert!(self.places(name).contains(reason), "{}", self.places(name));
    }
}

#[test]
fn a_one_off_run_is_no_member_of_the_data_that_it_mounts() {
    let mut world = World::new();
    world.deploy(spec("db", STRICT, "data", 1));
    let node = world.places("db");
    let run = json!({"Name": "run", "Mode": {"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}},
        "Labels": {"stack.one-off": "run", "shoal.volumes.affinity": "none"},
        "TaskTemplate": {"Placement": {"Constraints": [format!("node.id=={node}")]}, "ContainerSpec": {"Image": "i",
            "Mounts": [{"Type": "volume", "Source": "data", "Target": "/data", "ReadOnly": true}]}}});
    world.deploy(serde_json::from_value(run).expect("a spec"));
    assert_eq!(world.places("run"), node);
    world.remove("run");
    let members = crate::data::current(&world.state).flat_map(|copy| &copy.members);
    assert_eq!(
        Vec::from_iter(members.map(|member| member.service.as_str())),
        ["db"]
    );
}

#[test]
fn the_volume_of_an_image_prevents_a_rebalance_unless_the_affinity_is_none() {
    for (affinity, is_refused) in [("strict", true), ("none", false)] {
        let mut world = World::new();
        let web = json!({"Name": "web", "Mode": {"Replicated": {"Replicas": 2}},
            "Labels": {"shoal.compose": "true", "shoal.volumes.affinity": affinity},
            "TaskTemplate": {"ContainerSpec": {"Image": "i"}}});
        world.deploy(serde_json::from_value(web).expect("a spec"));
        let service = world.state.service_named("web").expect("a service");
        let obstacle = crate::replacement::overlap::obstacle(&world.state, service);
        assert_eq!(obstacle.is_some(), is_refused, "{affinity}: {obstacle:?}");
    }
}
