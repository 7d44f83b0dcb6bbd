//! Serving tasks on a node whose data path is broken.

use super::node_loss::{containers, play, report, spread};
use super::random::service;
use super::{unreliable, watch};
use shoal_node_core_cluster::is_desired;
use shoal_raft_objects::ConditionKind::DataPathBroken;
use shoal_tests_sim::plane::world::World;

/// Every task of `web` is on n1 and on an overlay network.
fn on_first_node(mut world: World, options: &str) -> World {
    world.network("mesh", "10.0.1.0/24", false);
    let mut spec = service("web", "web", 1);
    spec.task_template.networks = serde_json::from_value(serde_json::json!([{"Target": "mesh"}])).unwrap();
    play(&mut world, "pause n2; pause n3");
    world.create(spec);
    play(
        &mut world,
        &format!("update web {options}; run 30s; activate n2; activate n3; run 1s"),
    );
    world
}

fn repair(world: &mut World) {
    world.redescribe("n1", |node| node.description.conditions.clear());
}

fn desired(world: &World) -> usize {
    world.state.tasks().iter().filter(|task| is_desired(task)).count()
}

#[test]
fn one_spare_serves_beside_the_originals_until_the_repair() {
    for seed in 0..5 {
        for options in ["replicas=1", "replicas=3", "order=start-first"] {
            let mut world = on_first_node(unreliable(seed, 3), options);
            let before = containers(&world);
            report(&mut world, "n1", DataPathBroken);
            play(&mut world, "run 3s");
            let with_spare = containers(&world);
            assert_eq!(spread(&world)[1..].iter().sum::<usize>(), 1, "{seed}: {options}");
            assert!(with_spare.is_superset(&before), "{seed}: {options}");
            play(&mut world, "leader; run 100s");
            assert_eq!(containers(&world), with_spare, "{seed}: {options}");
            repair(&mut world);
            play(&mut world, "run 20s");
            assert_eq!(desired(&world), before.len(), "{seed}: {options}");
            assert_eq!(containers(&world), before, "{seed}: {options}");
        }
    }
}

#[test]
fn a_service_that_may_not_overlap_or_fits_nowhere_else_gets_no_spare() {
    for options in [
        "volume=data",
        "restart=none",
        "shoal.node-loss=wait",
        "shoal.node-loss=at-most-once",
        "constraint=node.hostname==n1",
    ] {
        let mut world = on_first_node(World::new(1, 3), options);
        let before = containers(&world);
        report(&mut world, "n1", DataPathBroken);
        play(&mut world, "run 100s");
        assert_eq!((containers(&world), desired(&world)), (before, 1), "{options}");
    }
}

#[test]
fn a_service_without_an_overlay_network_gets_no_spare() {
    let mut world = World::new(1, 2);
    play(&mut world, "pause n2; create web; run 2s; activate n2");
    report(&mut world, "n1", DataPathBroken);
    play(&mut world, "run 20s");
    assert_eq!((spread(&world), desired(&world)), (vec![1, 0], 1));
}

#[test]
fn other_events_at_any_moment_leave_a_reachable_task() {
    for event in [
        "update web env=A=1",
        "update web env=A=1 order=start-first",
        "update web image=broken action=pause",
        "update web image=broken action=rollback",
        "crash web",
        "kill n1",
        "drain n1",
        "kill n2",
    ] {
        for millis in [0, 10, 30, 60, 100, 2_000] {
            let mut world = on_first_node(World::new(millis, 3), "replicas=1");
            report(&mut world, "n1", DataPathBroken);
            world.run_until(std::time::Duration::from_millis(millis), |_| false);
            play(&mut world, event);
            watch(&mut world, 30, |world| assert!(desired(world) <= 3));
            let elsewhere = spread(&world)[1..].iter().sum::<usize>();
            assert_eq!(elsewhere, 1, "{event} after {millis} ms");
            if event.contains("broken") {
                assert_eq!(spread(&world)[0], 1, "the original serves: {millis} ms");
            }
            repair(&mut world);
            play(&mut world, "run 20s");
            assert_eq!(containers(&world).len(), 1, "{event} after {millis} ms");
        }
    }
}
