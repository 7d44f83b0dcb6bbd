//! A stack's replica without an affinity label, and the files that only it writes to.

use super::guard::{disposable, on, service};
use super::{World, spec};
use crate::data;
use crate::volumes::{records, survey};
use shoal_raft_objects::{Availability, FoundVolume, Kind, Node, NodeState, ServiceSpec, Write};

const LABEL: &str = "label it shoal.volumes.affinity=none";

impl World {
    fn change_node(&mut self, change: impl Fn(&mut Node)) {
        let mut node = Node::clone(self.state.node(&"n1".into()).expect("a node"));
        change(&mut node);
        self.write(vec![Write::Update {
            touched: node.meta.touched,
            object: node.into(),
        }]);
        self.settle();
    }

    fn left_behind(&self) -> Vec<&str> {
        let copies = self.state.volumes().iter();
        copies
            .filter_map(|copy| Some(data::left(&self.state, copy)?.from))
            .collect()
    }
}

fn drained(spec: ServiceSpec) -> World {
    let mut world = World::new();
    world.deploy(spec);
    world.set("n1", Availability::Drain);
    world
}

#[test]
fn it_waits_whatever_rules_its_node_out() {
    let events: [fn(&mut World); 3] = [
        |world| world.set("n1", Availability::Drain),
        |world| {
            world.change_node(|node| drop(node.spec.labels.insert("old".into(), "yes".into())));
            assert!(world.places("s_db").starts_with("n1 "), "it serves meanwhile");
            world.set("n1", Availability::Drain);
            world.set("n1", Availability::Active);
        },
        |world| {
            world.change_node(|node| node.status.state = NodeState::Down);
            world.write(vec![Write::Delete {
                kind: Kind::Node,
                id: "n1".into(),
                touched: None,
            }]);
            world.settle();
        },
    ];
    for event in events {
        for (mounts, name) in [("a:/d", "a"), ("/srv/db:/d", "/srv/db"), ("conf:/c:ro a:/d", "a")] {
            let (mut world, mut db) = (World::new(), service("s_db", "", mounts));
            db.task_template.placement =
                serde_json::from_str(r#"{"Constraints": ["node.labels.old!=yes"]}"#).expect("a placement");
            world.deploy(db);
            event(&mut world);
            world.expect_waiting("s_db", &format!("volume {name} is on"));
            world.expect_waiting("s_db", LABEL);
            world.write(records::release(&world.state, name, None).expect("it is idle"));
            world.settle();
            assert_eq!(world.places("s_db"), "n2");
        }
    }
}

#[test]
fn it_waits_after_its_removal_and_under_a_new_name() {
    for name in ["s_db", "s_renamed"] {
        let mut world = drained(service("s_db", "", "a:/d"));
        world.remove("s_db");
        world.deploy(service(name, "", "a:/d"));
        world.expect_waiting(name, "volume a is on n1");
        world.set("n1", Availability::Active);
        assert_eq!(world.places(name), "n1");
    }
}

#[test]
fn it_leaves_when_the_user_says_so() {
    let db = |labels| service("s_db", labels, "a:/d");
    for released in [
        db("affinity=none"),
        db("affinity=sticky"),
        db("leave=a@n1"),
        disposable(db("")),
    ] {
        let mut world = drained(db("leave=a@n3,b@n1"));
        world.expect_waiting("s_db", LABEL);
        world.deploy(released);
        assert_eq!(world.places("s_db"), "n2");
        assert!(world.left_behind().is_empty());
    }
    let mut world = World::new();
    world.deploy(db(""));
    world.deploy(on("n3", db("leave=a@n1")));
    assert_eq!(world.places("s_db"), "n3");
}

#[test]
fn only_data_of_one_replica_holds_it() {
    assert_eq!(drained(service("db", "", "a:/d")).places("db"), "n2");
    assert_eq!(drained(service("s_db", "", "a:/d:ro")).places("s_db"), "n2");
    let scaled = |mounts| ServiceSpec {
        mode: spec("", "", "", 2).mode,
        ..service("s_db", "", mounts)
    };
    assert_eq!(drained(scaled("a:/d")).places("s_db"), "n3 n2");
    drained(scaled("a{{.Task.Slot}}:/d")).expect_waiting("s_db", "volume a1 is on n1");
}

#[test]
fn an_empty_volume_holds_it_only_once_it_has_run_there_again() {
    let report = |world: &mut World, empty| {
        let query = survey::of_waiting(&world.state).expect("a query");
        let found = FoundVolume {
            name: "a".into(),
            empty,
            ..FoundVolume::default()
        };
        world.write(survey::apply(
            &world.state,
            &query,
            &[("n1".into(), vec![found])].into(),
        ));
        world.settle();
    };
    let mut world = drained(service("s_db", "", "a:/d"));
    report(&mut world, false);
    world.expect_waiting("s_db", LABEL);
    report(&mut world, true);
    assert_eq!(world.places("s_db"), "n2");
    assert!(world.left_behind().is_empty());

    let mut world = drained(on("n1", service("s_db", "", "a:/d")));
    report(&mut world, true);
    world.set("n1", Availability::Active);
    world.deploy(service("s_db", "", "a:/d"));
    world.set("n1", Availability::Drain);
    world.expect_waiting("s_db", LABEL);
}

#[test]
fn data_that_it_has_left_earlier_is_reported_and_not_returned_to() {
    let mut world = drained(service("s_db", "affinity=sticky", "a:/d"));
    world.set("n1", Availability::Active);
    world.deploy(service("s_db", "", "a:/d"));
    assert_eq!(world.left_behind(), ["n1"]);
    world.set("n2", Availability::Drain);
    world.expect_waiting("s_db", "volume a is on n2");
    world.write(records::choose(&world.state, "a", &"n1".into()).expect("it is idle"));
    world.settle();
    assert_eq!(world.places("s_db"), "n1");
    assert!(world.left_behind().is_empty());
}
