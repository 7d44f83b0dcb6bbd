//! Serving tasks on a node whose disk hangs or is full.

use super::node_loss::{cluster, containers, play, report, spread};
use super::{unreliable, watch};
use shoal_node_core_cluster::is_desired;
use shoal_raft_objects::ConditionKind::{DiskFull, DiskHung};
use shoal_raft_objects::Task;
use shoal_tests_sim::plane::world::World;

/// Two nodes, with every task of `web` on n1.
fn on_first_node(mut world: World, options: &str) -> World {
    play(
        &mut world,
        &format!("pause n2; create web {options}; run 15s; activate n2; run 1s"),
    );
    world
}

fn recover(world: &mut World, node: &str) {
    world.redescribe(node, |node| node.description.conditions.clear());
}

fn desired(world: &World) -> usize {
    world.state.tasks().iter().filter(|task| is_desired(task)).count()
}

#[test]
fn a_stateless_service_leaves_without_a_gap() {
    for (seed, fault) in (0..10).flat_map(|seed| [(seed, DiskHung), (seed, DiskFull)]) {
        for options in [
            "replicas=1",
            "replicas=1 port=80",
            "replicas=1 order=start-first",
            "replicas=3",
        ] {
            let mut world = on_first_node(unreliable(seed, 2), options);
            let replicas = containers(&world).len();
            report(&mut world, "n1", fault);
            watch(&mut world, 20, |world| {
                assert!(containers(world).len() >= replicas, "{seed}: {options}")
            });
            assert!(spread(&world)[1] > 0, "{seed}: {options}");
            assert_eq!(containers(&world).len(), replicas, "{seed}: {options}");
        }
    }
}

#[test]
fn a_service_that_may_not_overlap_stays() {
    for options in [
        "volume=data",
        "restart=none",
        "shoal.node-loss=wait",
        "shoal.node-loss=at-most-once",
    ] {
        let mut world = on_first_node(World::new(1, 2), options);
        let before = containers(&world);
        report(&mut world, "n1", DiskHung);
        play(&mut world, "run 400s");
        assert_eq!((containers(&world), desired(&world)), (before, 1), "{options}");
    }
}

#[test]
fn a_service_on_a_full_disk_gets_no_successor_that_fits_nowhere() {
    let mut world = on_first_node(World::new(1, 2), "constraint=node.hostname==n1");
    let before = containers(&world);
    report(&mut world, "n1", DiskFull);
    play(&mut world, "run 400s");
    assert_eq!((containers(&world), desired(&world)), (before, 1));
}

#[test]
fn the_replica_that_gets_the_requests_is_removed_and_updated_last() {
    for (node, fault) in ["n1", "n2"]
        .into_iter()
        .flat_map(|node| [(node, DiskHung), (node, DiskFull)])
    {
        for change in ["replicas=1", "image=slow"] {
            let mut world = cluster(
                3,
                "pause n3; create web replicas=2 parallelism=1; run 2s; activate n3",
            );
            let is_healthy = |task: &&std::sync::Arc<Task>| task.node_id.as_str() != node;
            let healthy = world.state.tasks().iter().find(is_healthy).unwrap().id.clone();
            report(&mut world, node, fault);
            play(&mut world, &format!("run 1s; update web {change}; run 3s"));
            let task = world.state.task(&healthy);
            assert!(
                task.is_some_and(|task| is_desired(task)),
                "{node}, {fault:?}, {change}"
            );
        }
    }
}

#[test]
fn a_service_that_serves_elsewhere_stays() {
    let mut world = cluster(3, "create web replicas=2; run 2s");
    let before = containers(&world);
    assert_eq!(spread(&world)[0], 1);
    report(&mut world, "n1", DiskHung);
    play(&mut world, "run 400s");
    assert_eq!((containers(&world), desired(&world)), (before, 2));
}

#[test]
fn the_task_stays_if_its_disk_recovers_before_a_successor_serves() {
    for (options, commands) in [
        ("image=slow", "run 5s"),
        ("constraint=node.hostname==n1", "run 400s"),
    ] {
        let mut world = on_first_node(World::new(1, 2), options);
        let before = containers(&world);
        report(&mut world, "n1", DiskHung);
        play(&mut world, commands);
        assert_eq!(desired(&world), 2, "{options}");
        recover(&mut world, "n1");
        play(&mut world, "run 20s");
        assert_eq!((containers(&world), desired(&world)), (before, 1), "{options}");
    }
}

#[test]
fn a_recovery_at_any_moment_leaves_one_task() {
    for millis in (0..200).step_by(5) {
        let mut world = on_first_node(World::new(millis, 2), "replicas=1");
        report(&mut world, "n1", DiskHung);
        world.run_until(std::time::Duration::from_millis(millis), |_| false);
        recover(&mut world, "n1");
        watch(&mut world, 20, |world| {
            assert!(!containers(world).is_empty(), "{millis}")
        });
        assert_eq!((containers(&world).len(), desired(&world)), (1, 1), "{millis}");
    }
}

#[test]
fn an_update_during_the_hang_completes() {
    let mut world = on_first_node(World::new(1, 2), "image=slow");
    report(&mut world, "n1", DiskHung);
    play(&mut world, "run 1s; update web image=two");
    watch(&mut world, 30, |world| assert!(!containers(world).is_empty()));
    assert_eq!(spread(&world), [0, 1]);
    let message = super::fetch_ahead::message(&world);
    assert!(message.starts_with("update completed"), "{message}");
}

#[test]
fn only_a_successor_that_may_overlap_starts_before_the_stop_ends() {
    for (options, expected) in [("replicas=1", [1, 1]), ("restart=none", [1, 0])] {
        let mut world = on_first_node(World::new(1, 2), &format!("image=lingering {options}"));
        play(&mut world, "pause n1; update web env=A=1; run 1s");
        assert_eq!(spread(&world), [1, 0], "{options}");
        report(&mut world, "n1", DiskHung);
        play(&mut world, "run 1s");
        assert_eq!(spread(&world), expected, "{options}");
    }
}
