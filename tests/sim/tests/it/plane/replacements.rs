//! Nothing stops until its successor is prepared.

use super::fetch_ahead::{beside_an_empty_node, deploy, message, play, running, set_download, stays_up};
use super::{unreliable, watch};
use shoal_api_types::swarm::ServiceCommand::{Start, Stop};
use shoal_node_core_cluster::recovery;
use shoal_raft_objects::{Cluster, FeatureLevel, Object, TaskId, Write, image_of};
use shoal_tests_sim::plane::world::World;

const SERVICES: [&str; 7] = [
    "replicas=1",
    "replicas=1 order=start-first",
    "replicas=1 port=80",
    "replicas=1 cpus=3",
    "replicas=1 volume=data affinity=strict",
    "replicas=1 shoal.node-loss=at-most-once",
    "replicas=3 parallelism=0",
];

const IMPOSSIBLE: [&str; 6] = [
    "update web constraint=node.id==typo",
    "update web cpus=99",
    "update web image=broken",
    "pause n1; update web env=A=1",
    "update web image=missing action=continue",
    "update web image=broken action=continue restart=none",
];

fn containers(world: &World) -> Vec<TaskId> {
    world
        .hosts
        .values()
        .flat_map(|host| host.agent.running())
        .cloned()
        .collect()
}

fn spread(world: &World) -> Vec<usize> {
    world
        .hosts
        .values()
        .map(|host| host.agent.running().count())
        .collect()
}

#[test]
fn an_impossible_update_fails_and_stops_nothing() {
    for (seed, options) in (0..).zip(SERVICES) {
        for change in IMPOSSIBLE {
            let case = format!("{options}; {change}");
            let mut world = deploy(unreliable(seed, 1), &format!("deadline=20s {options}"));
            let old = containers(&world);
            play(&mut world, &format!("{change}; run 40s"));
            assert!(
                message(&world).starts_with("update paused"),
                "{case}: {}",
                message(&world)
            );
            play(&mut world, "rollback web; run 10s");
            assert_eq!(containers(&world), old, "{case}");
        }
    }
}

#[test]
fn a_crash_during_an_impossible_update_restarts_the_working_version() {
    for options in SERVICES.into_iter().chain(["replicas=3"]) {
        for change in IMPOSSIBLE.iter().filter(|change| !change.starts_with("pause")) {
            let mut world = deploy(World::new(1, 1), options);
            let replicas = running(&world);
            play(&mut world, &format!("{change}; run 8s; crash web; run 7s"));
            assert_eq!(running(&world), replicas, "{options}; {change}");
        }
    }
}

fn images(world: &World) -> Vec<String> {
    let tasks = containers(world);
    let tasks = tasks.iter().filter_map(|id| world.state.task(id));
    tasks.map(|task| image_of(&task.spec).to_owned()).collect()
}

fn remedy(world: &World) -> String {
    let explained = shoal_node_core_cluster::explain(&world.state, &world.service("web").unwrap());
    explained.rollout.unwrap().remedy
}

#[test]
fn a_replica_returns_to_its_version_if_the_new_one_cannot_start() {
    let more = ["replicas=3", "mode=global", "replicas=1 restart=none"];
    for (seed, options) in (0..).zip(SERVICES.into_iter().chain(more)) {
        let mut world = deploy(unreliable(seed, 1), options);
        let old = images(&world);
        // A resumed update fails in the same way.
        for change in ["image=unstartable", "env=A=1"] {
            play(&mut world, &format!("update web {change}; run 20s"));
            let message = message(&world);
            assert_eq!(images(&world), old, "{options}; {change}: {message}");
            assert!(
                message.starts_with("update paused") && message.ends_with("invalid argument"),
                "{options}; {change}: {message}"
            );
            assert_eq!(remedy(&world), "shoal service rollback web");
        }
        play(&mut world, "update web image=two; run 30s");
        assert_eq!(images(&world), vec!["two"; old.len()], "{options}");
    }
}

#[test]
fn a_replica_returns_to_its_version_if_a_rollback_cannot_start() {
    for second in ["env=A=1; run 20s; rollback web", "env=A=1 action=rollback"] {
        for limit in [5, 1] {
            let mut world = deploy(World::new(1, 1), "replicas=1");
            // With an older manager, the first failed version becomes the previous one.
            world.redescribe("n1", |node| {
                node.manager = Some(Default::default());
                node.description.set_feature_level(FeatureLevel::V7);
            });
            let mut cluster = world.state.cluster().map(|known| Cluster::clone(known)).unwrap();
            cluster.spec.task_history_limit = limit;
            let (version, object) = (cluster.meta.version, cluster.into());
            world.must(vec![Write::Spec { object, version }]);
            let old = images(&world);
            play(&mut world, "update web image=unstartable; run 20s");
            assert_eq!(images(&world), old, "{limit}");
            play(&mut world, &format!("update web {second}; run 40s"));
            assert!(
                message(&world).starts_with("rollback paused"),
                "{}",
                message(&world)
            );
            assert_eq!(images(&world), old, "{second}; {limit}");
            play(&mut world, "crash web; run 40s");
            assert_eq!(images(&world), old, "{second}; {limit}; after a crash");
        }
    }
}

#[test]
fn a_replica_never_returns_past_a_version_that_has_run() {
    let mut world = deploy(World::new(1, 1), "replicas=1 volume=data");
    let old = images(&world);
    for image in ["crash", "unstartable"] {
        play(&mut world, &format!("update web image={image}"));
        for _ in 0..20 {
            play(&mut world, "run 1s");
            assert_ne!(images(&world), old, "{image}");
        }
    }
}

#[test]
fn a_service_without_a_node_is_offered_the_rollback() {
    for options in ["mode=global", "replicas=1"] {
        let mut world = deploy(World::new(1, 2), options);
        play(&mut world, "update web constraint=node.id==typo; run 5s");
        assert_eq!(remedy(&world), "shoal service rollback web", "{options}");
    }
}

fn stop_and_start(world: &mut World) {
    for command in [Stop, Start] {
        world.command("web", command).unwrap();
        play(world, "run 3s");
    }
}

#[test]
fn a_stop_during_an_impossible_update_restarts_the_working_version() {
    for options in SERVICES {
        for change in IMPOSSIBLE.iter().filter(|change| !change.starts_with("pause")) {
            // Before the update has failed, while it is stuck, and when it is paused.
            for wait in ["0s", "8s", "30s"] {
                let mut world = deploy(World::new(1, 1), &format!("deadline=20s {options}"));
                let replicas = running(&world);
                play(&mut world, &format!("{change}; run {wait}"));
                stop_and_start(&mut world);
                play(&mut world, "run 40s");
                let case = format!("{options}; {change}; {wait}: {}", message(&world));
                assert_eq!(running(&world), replicas, "{case}");
                assert!(message(&world).starts_with("update paused"), "{case}");
            }
        }
    }
}

#[test]
fn an_update_continues_after_a_stop() {
    let mut world = deploy(unreliable(1, 1), "replicas=3 delay=5s");
    play(&mut world, "update web image=two; run 2s");
    stop_and_start(&mut world);
    play(&mut world, "run 30s");
    assert_eq!(
        (message(&world).as_str(), running(&world)),
        ("update completed", 3)
    );
    for id in containers(&world) {
        assert_eq!(image_of(&world.state.task(&id).unwrap().spec), "two");
    }
}

#[test]
fn a_recovery_finds_the_working_version() {
    for (change, expected) in [
        ("image=two cpus=99; run 5s", "one"),
        ("image=broken; run 5s", "one"),
        ("image=two; run 5s", "two"),
    ] {
        let mut world = deploy(World::new(1, 1), "image=one");
        play(&mut world, &format!("update web {change}"));
        let working = recovery::working_version(&world.state, &world.service("web").unwrap());
        assert_eq!(image_of(&working.spec.task_template), expected, "{change}");
        let keeps_task = |write: &Write| matches!(write, Write::Create(Object::Task(_)));
        let kept = recovery::left_behind(&world.state).iter().any(keeps_task);
        assert_eq!(kept, expected == "one", "{change}");
    }
}

#[test]
fn a_constraint_against_the_data_is_rolled_back() {
    let mut world = beside_an_empty_node(
        World::new(1, 1),
        "volume=data affinity=strict deadline=5s action=rollback",
    );
    let old = containers(&world);
    play(&mut world, "update web constraint=node.id==n2; run 10s");
    assert!(
        message(&world).starts_with("rollback completed"),
        "{}",
        message(&world)
    );
    assert_eq!(containers(&world), old);
}

#[test]
fn a_successor_is_prepared_in_the_place_of_its_predecessor() {
    for options in [
        "port=80",
        "cpus=3",
        "max=1",
        "gpus=1",
        "volume=data affinity=strict",
        "mode=global port=80",
    ] {
        for order in ["stop-first", "start-first"] {
            let mut world = unreliable(1, 1);
            play(&mut world, "resource n1 gpu=1");
            let mut world = deploy(world, &format!("image=slow order={order} {options}"));
            play(&mut world, "update web env=A=1");
            stays_up(&mut world, 15, options);
            assert_eq!(message(&world), "update completed", "{options}");
        }
    }
}

#[test]
fn a_global_service_survives_constraints_that_no_node_meets() {
    let mut world = deploy(World::new(1, 2), "mode=global");
    let old = containers(&world);
    play(&mut world, "update web constraint=node.id==typo env=A=1; run 5s");
    assert!(message(&world).starts_with("update paused due to constraints"));
    assert_eq!(containers(&world), old);
    play(&mut world, "rollback web; run 5s");
    assert_eq!(containers(&world), old);

    play(
        &mut world,
        "update web constraint=node.id==typo action=rollback; run 5s",
    );
    assert!(message(&world).starts_with("rollback completed"));
    assert_eq!(containers(&world), old);

    play(
        &mut world,
        "update web constraint=node.id==typo action=pause; run 5s",
    );
    play(&mut world, "crash web; run 20s");
    assert_eq!(spread(&world), [1, 1]);
    assert_ne!(containers(&world), old);
    play(&mut world, "update web constraint=node.id==n2; run 20s");
    assert_eq!(spread(&world), [0, 1]);
}

#[test]
fn a_global_service_leaves_its_last_node_with_the_label() {
    let mut world = World::new(1, 1);
    play(&mut world, "label n1 edge=yes");
    let mut world = deploy(world, "mode=global");
    play(&mut world, "update web constraint=node.labels.edge==yes; run 5s");
    assert_eq!(spread(&world), [1]);
    play(&mut world, "label n1 edge=no; run 5s");
    assert_eq!(spread(&world), [0]);
}

#[test]
fn a_replica_without_a_node_does_not_block_an_update() {
    for limit in ["max=1", "port=80"] {
        for (loss, back) in [("kill n3", "boot n3"), ("drain n3", "activate n3")] {
            let mut world = deploy(World::new(1, 3), &format!("replicas=3 {limit}"));
            play(&mut world, &format!("{loss}; run 30s"));
            let old = containers(&world);
            play(&mut world, "update web env=A=1; run 30s");
            assert_eq!(message(&world), "update completed", "{limit}; {loss}");
            assert_eq!(spread(&world), [1, 1, 0]);
            assert!(containers(&world).iter().all(|task| !old.contains(task)));
            play(&mut world, &format!("{back}; run 30s"));
            assert_eq!(spread(&world), [1, 1, 1]);
        }
    }
}

#[test]
fn two_services_exchange_their_ports() {
    let mut world = deploy(World::new(1, 1), "port=80");
    play(
        &mut world,
        "create api port=81; run 1s; update web port=81; run 1s; update api port=80; run 5s",
    );
    assert_eq!(
        (message(&world).as_str(), spread(&world)),
        ("update completed", vec![2])
    );
}

#[test]
fn a_forced_update_spreads_the_replicas() {
    for lanes in 0..4 {
        let mut world = deploy(World::new(1, 1), &format!("replicas=6 parallelism={lanes}"));
        play(&mut world, "join n2; join n3; update web force=1; run 10s");
        assert_eq!(spread(&world), [2, 2, 2], "parallelism {lanes}");
    }
}

#[test]
fn a_drain_waits_for_the_download_and_keeps_one_replica_serving() {
    for (options, least) in [("replicas=3", 1), ("replicas=3 order=start-first", 3)] {
        let mut world = beside_an_empty_node(unreliable(1, 1), &format!("image=large {options}"));
        play(&mut world, "drain n1");
        watch(&mut world, 9, |world| assert_eq!(spread(world), [3, 0]));
        watch(&mut world, 3, |world| {
            assert!(running(world) >= least, "{options}")
        });
        assert_eq!((spread(&world), message(&world)), (vec![0, 3], String::new()));
    }
}

#[test]
fn a_replica_keeps_serving_while_the_successors_crash() {
    for options in [
        "replicas=2",
        "replicas=3",
        "replicas=1 order=start-first",
        "replicas=2 order=start-first",
    ] {
        for seed in 0..5 {
            let mut world = beside_an_empty_node(unreliable(seed, 1), &format!("image=only-n1 {options}"));
            play(&mut world, "drain n1");
            watch(&mut world, 60, |world| {
                assert!(spread(world)[0] > 0, "{seed}: {options}")
            });
            // A new leader counts the drain's deadline from zero.
            world.leader_deaths = 0;
            play(&mut world, "run 301s");
            assert_eq!(spread(&world)[0], 0, "{seed}: {options}");
        }
    }
}

#[test]
fn a_drain_without_a_successor_ends_at_its_deadline() {
    let mut world = deploy(World::new(1, 1), "image=large");
    let old = containers(&world);
    play(
        &mut world,
        "drain n1; run 9s; activate n1; run 20s; drain n1; run 9s",
    );
    assert_eq!(containers(&world), old);
    play(&mut world, "run 2s");
    assert_eq!(running(&world), 0);

    play(&mut world, "activate n1; run 1s; join n2");
    let arrival = world.now.after(std::time::Duration::from_secs(600));
    set_download(&mut world, "n2", arrival);
    play(&mut world, "drain n1; run 299s");
    assert_eq!(running(&world), 1);
    play(&mut world, "run 2s");
    assert_eq!(running(&world), 0);
}

#[test]
fn a_drain_during_an_impossible_update_moves_the_working_version() {
    for change in [
        "constraint=node.id==typo",
        "cpus=99",
        "image=broken action=continue",
    ] {
        let mut world = beside_an_empty_node(World::new(1, 1), "replicas=2");
        play(&mut world, &format!("update web {change}; run 2s; drain n1"));
        stays_up(&mut world, 20, change);
        assert_eq!(spread(&world), [0, 2], "{change}");
    }
}

#[test]
fn a_task_outlasts_its_label_until_another_node_has_it() {
    let mut world = World::new(1, 2);
    play(&mut world, "label n1 tier=web");
    let mut world = deploy(world, "constraint=node.labels.tier==web");
    play(&mut world, "label n1 tier=typo; run 1000s");
    assert_eq!(spread(&world), [1, 0]);
    play(&mut world, "label n2 tier=web; run 1s");
    assert_eq!(spread(&world), [0, 1]);
}

/// It would start a task with the same image beside its predecessor.
#[test]
fn an_older_manager_finds_no_task_that_it_would_start_too_early() {
    for options in ["volume=data affinity=strict", "port=80 order=start-first"] {
        let mut world = deploy(World::new(1, 1), &format!("image=slow {options}"));
        world.redescribe("n1", |node| {
            node.manager = Some(Default::default());
            node.description.set_feature_level(FeatureLevel::V7);
        });
        play(&mut world, "update web env=A=1; run 1s");
        assert_eq!(running(&world), 0, "{options}");
        play(&mut world, "run 15s");
        assert_eq!(message(&world), "update completed", "{options}");
    }
}
