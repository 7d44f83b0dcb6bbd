//! The removal of a node for which replicas wait.

use super::{STRICT, World, spec};
use crate::volumes::{before_removal, pins, records, survey};
use serde_json::{from_value, json};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::COMPOSE;
use shoal_raft_objects::{Availability, FeatureLevel, Kind, ServiceSpec, Write};

fn remove_node(world: &mut World, id: &str) {
    let node = world.state.node(&id.into()).expect("a node").clone();
    let mut writes = before_removal(&world.state, &node);
    writes.push(Write::Delete {
        kind: Kind::Node,
        id: id.into(),
        touched: None,
    });
    world.write(writes);
    world.settle();
    for write in survey::forget_unused(&world.state) {
        world.write(vec![write]);
    }
    world.settle();
}

fn in_stack(mut spec: ServiceSpec) -> ServiceSpec {
    spec.labels.insert(STACK.into(), "s".into());
    spec
}

/// As a deploy pins it to n1.
fn with_loopback_port() -> ServiceSpec {
    let labels = json!({"shoal.run.publish-address": "127.0.0.1"});
    let template = json!({"ContainerSpec": {"Image": "i", "Labels": labels}, "Placement": {"Constraints": ["node.id==n1"]}});
    let mut web = in_stack(spec("web", "", "", 1));
    web.task_template = from_value(template).expect("a template");
    web.labels.insert(COMPOSE.into(), "true".into());
    web
}

#[test]
fn data_that_no_task_has_used_is_awaited_after_its_node_is_removed() {
    for replicas in [1, 0] {
        let mut world = World::new();
        world.find("data", &["n3"]);
        world.set("n3", Availability::Drain);
        world.deploy(spec("db", STRICT, "data", replicas));
        remove_node(&mut world, "n3");
        world.deploy(spec("db", STRICT, "data", 1));
        world.expect_waiting("db", "volume data is on a removed node (n3)");
        world.write(records::release(&world.state, "data", None).expect("it is idle"));
        world.settle();
        assert_eq!(world.places("db"), "n1");
    }
}

#[test]
fn a_copy_that_is_no_replicas_data_is_forgotten_with_its_node() {
    let mut world = World::new();
    world.find("data", &["n2", "n3"]);
    world.find("unused", &["n3"]);
    world.deploy(spec("db", STRICT, "data", 1));
    remove_node(&mut world, "n3");
    assert_eq!(world.places("db"), "n2");
    assert!(
        world
            .state
            .volumes()
            .iter()
            .all(|copy| copy.node.as_str() == "n2")
    );
}

#[test]
fn a_loopback_port_holds_a_service_until_its_node_is_removed() {
    let mut world = World::at_level(FeatureLevel::V8);
    world.deploy(with_loopback_port());
    world.set("n1", Availability::Drain);
    world.expect_waiting("web", "constraints not satisfied");
    let web = world.state.service_named("web").expect("a service");
    let advice = pins::advice(&world.state, web).expect("advice");
    assert!(
        advice.contains("`shoal node drain --move-volumes n1`"),
        "{advice}"
    );
    remove_node(&mut world, "n1");
    assert_eq!(world.places("web"), "n2");
}

#[test]
fn a_loopback_port_waits_for_the_restore_of_its_stacks_data() {
    let mut world = World::at_level(FeatureLevel::V8);
    world.deploy(in_stack(spec("db", STRICT, "data", 1)));
    world.deploy(with_loopback_port());
    assert_eq!([world.places("db"), world.places("web")], ["n1", "n1"]);
    let node = world.state.node(&"n1".into()).expect("a node");
    assert!(before_removal(&world.state, node).is_empty());
}
