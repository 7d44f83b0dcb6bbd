//! Services on two nodes between which the data path is broken.

use super::node_loss::{containers, play, spread};
use super::random::service;
use super::{unreliable, watch};
use shoal_node_core_cluster::is_desired;
use shoal_raft_objects::node::DataPath;
use shoal_tests_sim::plane::world::World;

/// `web` runs on n1 and `db` on n2, both on one overlay network.
fn apart(mut world: World, web: &str, db: &str) -> World {
    world.network("mesh", "10.0.1.0/24", false);
    play(&mut world, "pause n1; pause n2; pause n3");
    for (name, options, node) in [("web", web, "n1"), ("db", db, "n2")] {
        let mut spec = service(name, name, 1);
        spec.task_template.networks =
            serde_json::from_value(serde_json::json!([{"Target": "mesh"}])).unwrap();
        world.create(spec);
        play(
            &mut world,
            &format!("update {name} {options}; run 2s; activate {node}; run 30s; pause {node}"),
        );
    }
    play(&mut world, "activate n1; activate n2; activate n3; run 1s");
    world
}

fn report(world: &mut World, node: &str, peers: &[&str], encrypted: bool) {
    let paths = peers.iter().map(|peer| DataPath {
        node: (*peer).into(),
        encrypted,
    });
    world.redescribe(node, |node| {
        node.description.underlay.get_or_insert_default().broken_paths = paths.collect();
    });
}

fn cut(world: &mut World) {
    report(world, "n1", &["n2"], false);
    report(world, "n2", &["n1"], false);
}

fn repair(world: &mut World) {
    report(world, "n1", &[], false);
    report(world, "n2", &[], false);
}

fn assert_stays(world: &mut World, case: &str) {
    let before = containers(world);
    play(world, "leader; run 100s");
    let desired = world.state.tasks().iter().filter(|task| is_desired(task));
    assert_eq!(
        (desired.count(), containers(world)),
        (before.len(), before),
        "{case}"
    );
}

#[test]
fn a_stateless_service_moves_without_a_gap_to_a_node_that_reaches_its_database() {
    for seed in 0..10 {
        for (options, replicas) in [("replicas=1", 1), ("order=start-first", 1), ("replicas=3", 3)] {
            let case = format!("{seed}: {options}");
            let mut world = apart(unreliable(seed, 3), options, "volume=data");
            cut(&mut world);
            watch(&mut world, 30, |world| {
                assert!(containers(world).len() > replicas, "{case}")
            });
            assert_eq!(spread(&world), [0, 1, replicas], "{case}");
            assert_stays(&mut world, &case);
            repair(&mut world);
            assert_stays(&mut world, &case);
        }
    }
}

#[test]
fn two_stateless_services_do_not_trade_places() {
    for seed in 0..10 {
        let mut world = apart(unreliable(seed, 3), "replicas=1", "replicas=1");
        cut(&mut world);
        play(&mut world, "run 30s");
        assert!(spread(&world)[2] > 0, "{seed}");
        assert_stays(&mut world, &seed.to_string());
    }
}

#[test]
fn a_published_service_moves_for_the_visitors_of_the_other_node() {
    for (replicas, expected) in [(1, [0, 0, 1]), (3, [1, 1, 1])] {
        let mut world = World::new(1, 3);
        world.network("ingress", "10.0.0.0/24", true);
        let mut spec = service("web", "web", replicas);
        let ports = serde_json::json!({"Ports": [{"TargetPort": 80, "PublishedPort": 80, "PublishMode": "ingress", "Protocol": "tcp"}]});
        spec.endpoint_spec = serde_json::from_value(ports).unwrap();
        world.create(spec);
        play(&mut world, "run 30s");
        assert_eq!(spread(&world)[0], 1);
        cut(&mut world);
        play(&mut world, "run 30s");
        assert_eq!(spread(&world), expected);
    }
}

#[test]
fn a_service_that_may_not_overlap_or_fits_nowhere_else_stays() {
    for options in [
        "volume=files",
        "restart=none",
        "shoal.node-loss=wait",
        "shoal.node-loss=at-most-once",
        "constraint=node.hostname!=n3",
    ] {
        let mut world = apart(World::new(1, 3), options, "volume=data");
        cut(&mut world);
        assert_stays(&mut world, options);
    }
}

#[test]
fn a_new_replica_returns_to_its_volume_at_a_broken_path() {
    let mut world = World::new(1, 3);
    world.add_disks();
    let mut world = apart(world, "replicas=1", "volume=data");
    play(&mut world, "rm web; update db replicas=0; run 30s");
    cut(&mut world);
    play(&mut world, "update db replicas=1; run 30s");
    assert_eq!(spread(&world), [0, 1, 0]);
}

#[test]
fn nothing_moves_unless_both_ends_report_the_networks_path() {
    let mut world = apart(World::new(1, 3), "replicas=1", "volume=data");
    report(&mut world, "n1", &["n2"], false);
    assert_stays(&mut world, "one end");
    report(&mut world, "n1", &["n2"], true);
    report(&mut world, "n2", &["n1"], true);
    assert_stays(&mut world, "the encrypted path");
}

#[test]
fn a_service_waits_until_a_node_without_a_broken_path_can_take_it() {
    let mut world = apart(World::new(1, 3), "replicas=1", "volume=data");
    play(&mut world, "pause n3");
    cut(&mut world);
    assert_stays(&mut world, "paused");
    play(&mut world, "activate n3; run 30s");
    assert_eq!(spread(&world), [0, 1, 1]);
}

#[test]
fn other_events_at_any_moment_leave_one_task_that_reaches_the_database() {
    for event in [
        "update web env=A=1",
        "update web env=A=1 order=start-first",
        "update web image=broken action=pause",
        "update web image=broken action=rollback",
        "update db env=A=1",
        "crash web",
        "crash db",
        "kill n1",
        "drain n1",
        "leader",
        "repair",
    ] {
        for millis in [0, 10, 30, 60, 100, 2_000, 20_000] {
            let case = format!("{event} after {millis} ms");
            let mut world = apart(World::new(millis, 3), "replicas=1", "volume=data");
            cut(&mut world);
            world.run_until(std::time::Duration::from_millis(millis), |_| false);
            match event {
                "repair" => repair(&mut world),
                _ => play(&mut world, event),
            }
            play(&mut world, "run 60s");
            assert_eq!(containers(&world).len(), 2, "{case}");
            if event != "repair" {
                assert_eq!(spread(&world), [0, 1, 1], "{case}");
            }
            assert_stays(&mut world, &case);
        }
    }
}
