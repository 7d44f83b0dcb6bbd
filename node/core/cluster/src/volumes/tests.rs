//! The leader's step on three nodes whose agents obey at once.

mod guard;
mod network_folders;
mod sets;

use super::restore::Restore;
use super::survey::{self, Reports};
use super::{plan, records};
use crate::{Memory, is_desired, is_over, step};
use serde_json::json;
use shoal_api_types::backup::Subject;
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
            for proposal in step(&self.state, Time(1), &mut Memory::new(Time(1)), &mut self.ids).proposals {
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
fn a_record_outlives_its_service_and_holds_the_next() {
    let mut world = World::new();
    world.find("data", &["n3"]);
    world.deploy(spec("db", STRICT, "data", 1));
    assert_eq!(world.places("db"), "n3");
    world.remove("db");
    world.set("n3", Availability::Pause);
    world.deploy(spec("renamed", STRICT, "data", 1));
    world.expect_waiting("renamed", "volume data is on n3");
    world.write(records::release(&world.state, "data", None).expect("it is idle"));
    world.settle();
    assert_eq!(world.places("renamed"), "n1");
}

#[test]
fn copies_of_unknown_age_wait_for_the_user() {
    let mut world = World::new();
    world.find("data", &["n2", "n3"]);
    world.deploy(spec("db", STRICT, "data", 1));
    world.expect_waiting("db", "none is known to be current: n2, n3");
    world.write(records::choose(&world.state, "data", &"n3".into()).expect("it exists"));
    world.settle();
    assert_eq!(world.places("db"), "n3");
    let refusal = records::choose(&world.state, "data", &"n2".into()).expect_err("db runs");
    assert!(refusal.contains("uses the copy on n3"), "{refusal}");
}

#[test]
fn the_copy_last_used_wins_after_a_sticky_drain() {
    let mut world = World::new();
    world.deploy(spec("db", "", "data", 1));
    world.set("n1", Availability::Drain);
    world.set("n1", Availability::Active);
    assert_eq!(world.places("db"), "n2");
    for labels in ["", STRICT] {
        world.remove("db");
        world.deploy(spec("db", labels, "data", 1));
        assert_eq!(world.places("db"), "n2");
    }
}

#[test]
fn a_removed_volume_holds_nothing() {
    let mut world = World::new();
    world.deploy(spec("db", STRICT, "data", 1));
    world.remove("db");
    world.set("n1", Availability::Drain);
    world.find("data", &[]);
    assert!(world.state.volumes().is_empty());
    world.deploy(spec("db", STRICT, "data", 1));
    assert_eq!(world.places("db"), "n2");
}

#[test]
fn a_second_writer_waits_until_the_first_has_stopped() {
    let mut world = World::new();
    world.deploy(spec("db", GROUP, "data", 1));
    let renamed = spec("postgres", "affinity=strict group=b", "data", 1);
    let refusals = world.plan(std::slice::from_ref(&renamed), "").refusals;
    assert!(
        refusals[0].message.contains("service db writes to volume data"),
        "{refusals:?}"
    );
    world.deploy(renamed);
    world.expect_waiting("postgres", "service db writes to volume data");
    world.stuck = true;
    world.remove("db");
    world.expect_waiting("postgres", "has not stopped writing");
    world.stuck = false;
    world.settle();
    assert_eq!(world.places("postgres"), "n1");
}

#[test]
fn writers_that_ran_together_keep_doing_so() {
    let mut world = World::new();
    world.set("n2", Availability::Pause);
    world.set("n3", Availability::Pause);
    for (labels, force_update) in [("", 0), (STRICT, 1), (STRICT, 2)] {
        for (name, replicas) in [("a", 2), ("b", 1)] {
            let mut spec = spec(name, labels, "data", replicas);
            spec.task_template.force_update = force_update;
            world.deploy(spec);
        }
        assert_eq!([world.places("a"), world.places("b")], ["n1 n1", "n1"]);
    }
}

#[test]
fn strict_start_first_stops_the_old_task_first() {
    let mut world = World::new();
    let mut db = spec("db", STRICT, "data", 1);
    db.update_config = serde_json::from_value(json!({"Order": "start-first"})).expect("a config");
    world.deploy(db.clone());
    world.stuck = true;
    db.task_template.force_update = 1;
    world.deploy(db);
    let running = world
        .state
        .tasks()
        .iter()
        .filter(|task| task.status.state == TaskState::Running);
    assert_eq!(running.count(), 1);
}

#[test]
fn strict_replicas_share_a_copy_only_if_declared() {
    let mut world = World::new();
    world.deploy(spec("own", STRICT, "one", 4));
    world.expect_waiting("own", "n1 n2 n3 no suitable node");
    world.remove("own");
    world.set("n1", Availability::Pause);
    world.deploy(spec("own", STRICT, "one", 3));
    world.expect_waiting("own", "is on n1; n1: node is paused) n2 n3");
    world.deploy(spec("web", GROUP, "two", 2));
    world.expect_waiting("web", "replica 1 writes to volume two");
    world.deploy(spec("web", "affinity=strict group=a shared=replicas", "two", 2));
    assert_eq!(world.places("web"), "n2 n2");
}

#[test]
fn a_group_goes_where_its_last_member_can_run() {
    let mut world = World::new();
    let mut group = [("a", "one"), ("b", "/srv/two"), ("c", "one /srv/two")]
        .map(|(name, sources)| spec(name, GROUP, sources, 1));
    group[2].task_template.placement =
        serde_json::from_value(json!({"Constraints": ["node.hostname==n3"]})).expect("a placement");
    let planned = world.plan(&group, "");
    assert!(
        planned
            .volumes
            .iter()
            .all(|volume| volume.new && volume.node == "n3"),
        "{planned:?}"
    );
    for spec in &group {
        world.deploy(spec.clone());
        assert_eq!(world.places(&spec.name), "n3");
    }
    world.deploy(spec("follower", "affinity=strict group=a follow=one", "", 1));
    assert_eq!(world.places("follower"), "n3");
    for name in ["a", "b", "c", "follower"] {
        world.remove(name);
    }
    let refusals = world.plan(&group[..2], "n1").refusals;
    assert!(
        refusals[0].message.contains("is on n3, not on the data node n1"),
        "{refusals:?}"
    );
}

#[test]
fn volumes_on_two_nodes_stop_a_strict_service() {
    let mut world = World::new();
    world.find("one", &["n1"]);
    world.find("two", &["n2"]);
    world.deploy(spec("db", STRICT, "one two", 1));
    world.expect_waiting("db", "volume one is on n1, but volume two is on n2");
}

#[test]
fn a_deploy_that_would_join_data_of_two_nodes_is_refused() {
    let mut world = World::new();
    for (name, node) in [("a", "n1"), ("b", "n2")] {
        world.find(name, &[node]);
        world.deploy(spec(name, STRICT, name, 1));
    }
    let mut member = spec("b", GROUP, "b", 1);
    let container = member.task_template.container_spec.as_mut().expect("a container");
    container.labels.insert("shoal.network-of".into(), "a".into());
    let mut elsewhere = spec("c", GROUP, "new", 1);
    elsewhere.task_template.placement =
        serde_json::from_value(json!({"Constraints": ["node.hostname==n3"]})).expect("a placement");
    for other in [spec("b", GROUP, "b new", 1), member, elsewhere] {
        let refusals = world.plan(&[spec("a", GROUP, "a new", 1), other], "").refusals;
        assert!(
            refusals
                .iter()
                .any(|refusal| refusal.message.contains("volume move")),
            "{refusals:?}"
        );
    }
    world.deploy(spec("idle", STRICT, "", 1));
    assert_eq!(world.places("idle"), "n3");
    world.deploy(spec("idle", "affinity=strict group=a follow=b", "", 1));
    assert_eq!(world.places("idle"), "n2");
}

#[test]
fn only_an_anonymous_volume_with_files_holds_its_replica() {
    for (empty, expected) in [(true, "n1"), (false, "is on n3")] {
        let (mut world, name) = (World::new(), "web.1.data-0123abcd");
        let mut web = spec("web", STRICT, "", 1);
        web.labels.insert("shoal.compose".into(), "true".into());
        let query = survey::of_services(&world.state, [&web]).expect("a query");
        let find = |world: &mut World, empty| {
            let found = FoundVolume {
                name: name.into(),
                empty,
                ..FoundVolume::default()
            };
            world.write(survey::apply(
                &world.state,
                &query,
                &[("n3".into(), vec![found])].into(),
            ));
            world.settle();
        };
        find(&mut world, false);
        world.deploy(web);
        world.set("n3", Availability::Drain);
        world.expect_waiting("web", "is on n3");
        find(&mut world, empty);
        world.expect_waiting("web", expected);
    }
}

#[test]
fn a_waiting_replica_does_not_block_the_update_of_others() {
    let mut world = World::new();
    let mut web = spec("web", STRICT, "d{{.Task.Slot}}", 2);
    world.deploy(web.clone());
    world.set("n1", Availability::Drain);
    web.task_template.force_update = 1;
    world.deploy(web);
    let mut running = world
        .state
        .tasks()
        .iter()
        .filter(|task| task.status.state == TaskState::Running);
    assert_eq!(running.next().map(|task| task.spec.force_update), Some(1));
}

#[test]
fn a_reader_runs_where_its_path_has_files() {
    let mut world = World::new();
    let mut reader = spec("reader", STRICT, "/srv/media", 2);
    reader.labels.insert("shoal.compose".into(), "true".into());
    reader
        .task_template
        .container_spec
        .as_mut()
        .expect("a container")
        .mounts[0]
        .read_only = true;
    world.find("/srv/media", &["n3"]);
    world.deploy(reader);
    assert_eq!(world.places("reader"), "n3 n3");
}

#[test]
fn system_paths_hold_no_data() {
    for path in [
        "/",
        "/var/run/docker.sock",
        "/etc/localtime",
        "/var/lib/docker/volumes",
        "/tmp/",
        "/usr/local/bin/docker",
        "/usr/share/zoneinfo",
        "/usr/local",
        "/usr/lib/x86_64-linux-gnu/libz.so.1",
        "/usr/lib/modules/6.1",
        "/etc/docker/daemon.json",
        "/var/lib/docker/containers",
    ] {
        assert!(super::is_system_path(path), "{path}");
    }
    for path in [
        "/srv/data",
        "/var/lib/postgresql",
        "/var/lib/docker-data",
        "/tmp/project/data",
        "/etc/letsencrypt",
        "/usr/local/mysql/data",
        "/usr/share/nginx/html",
        "/run/media/me/disk",
        "/etc/docker/compose/wiki/db",
        "/var/lib/docker/data/pg",
        "/usr/docker/mysql",
        "/usr/lib/unifi/data",
        "/usr/share/grafana",
        "/usr/src/app",
        "/var/lib/docker/volumes/app/db",
    ] {
        assert!(!super::is_system_path(path), "{path}");
    }
}

#[test]
fn sticky_replicas_wait_for_their_data_after_a_recovery() {
    let mut world = World::new();
    world.deploy(spec("db", "", "data", 1));
    world.deploy(spec("web", "", "cache", 4));
    let cluster = Cluster::clone(world.state.cluster().expect("a cluster"));
    let mut writes = vec![Write::Create(cluster.into())];
    writes.extend(world.state.nodes().iter().map(|node| {
        let id = format!("new-{}", node.id).as_str().into();
        Write::Create(
            Node {
                id,
                ..Node::clone(node)
            }
            .into(),
        )
    }));
    world.write(crate::recovery::left_behind(&world.state));
    let later = Proposal {
        at: Time(2),
        writes,
        ..Proposal::default()
    };
    world.state.apply(world.state.applied() + 1, &later);
    world.settle();
    assert!(world.places("db").contains("removed node"));
    assert!(world.state.tasks().iter().all(|task| task.node_id.is_empty()));

    let subject = Subject {
        owner: "db".into(),
        slot: 1,
        members: vec!["db".into()],
        ..Subject::default()
    };
    let restored = Restore::new(&world.state, &subject, &["data".into()]).writes(&"new-n3".into());
    world.write(restored.expect("an idle service"));
    world.write(records::release(&world.state, "cache", None).expect("an unused volume"));
    world.settle();
    assert_eq!(world.places("db"), "new-n3");
    assert!(world.state.tasks().iter().all(|task| !task.node_id.is_empty()));
}
