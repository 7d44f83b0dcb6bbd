//! Nodes download an update's image side by side, and no replica is down meanwhile.

use super::{perform, unreliable, watch};
use shoal_node_core_cluster::{assignments, explain, images};
use shoal_raft_objects::{FeatureLevel, Time};
use shoal_tests_sim::plane::world::World;
use std::time::Duration;

/// Runs `web` with these options.
pub(super) fn deploy(mut world: World, options: &str) -> World {
    play(
        &mut world,
        &format!("create web parallelism=1 monitor=1s {options}; run 15s"),
    );
    world
}

pub(super) fn play(world: &mut World, lines: &str) {
    lines.split(';').for_each(|line| perform(world, line));
}

pub(super) fn running(world: &World) -> usize {
    world.running(&world.service("web").unwrap().id)
}

pub(super) fn message(world: &World) -> String {
    world
        .service("web")
        .unwrap()
        .update_status
        .unwrap_or_default()
        .message
}

/// The nodes that are told to fetch.
fn ordered(world: &World) -> Vec<&str> {
    let has_order = |node| {
        assignments::of_node(&world.state, node)
            .tasks
            .values()
            .any(|task| task.next.is_some())
    };
    world
        .hosts
        .keys()
        .filter(|node| has_order(node))
        .map(|node| node.as_str())
        .collect()
}

pub(super) fn set_download(world: &mut World, node: &str, end: Time) {
    let host = world
        .hosts
        .values_mut()
        .find(|host| host.agent.id.as_str() == node);
    host.unwrap().agent.downloads.insert("large".into(), end);
}

/// No task stops during one download, and the change is complete before a second could be.
fn takes_one_download(world: &mut World, line: &str, case: &str) {
    let replicas = running(world);
    perform(world, line);
    watch(world, 9, |world| {
        assert!(running(world) >= replicas, "{case}: a task stopped early")
    });
    world.run(Duration::from_secs(10));
    assert!(
        message(world).ends_with("completed"),
        "{case}: {}",
        message(world)
    );
    assert_eq!((running(world), ordered(world)), (replicas, vec![]), "{case}");
}

#[test]
fn updates_and_rollbacks_take_one_download() {
    let cases = [
        "replicas=8",
        "replicas=8 order=start-first",
        "replicas=2",
        "replicas=2 port=80",
        "replicas=4 port=80 order=start-first",
        "replicas=3 cpus=3 parallelism=0",
        "replicas=4 max=1",
        "replicas=1 volume=data",
        "mode=global",
        "mode=global port=80 order=start-first",
    ];
    for (seed, case) in (0..5).flat_map(|seed| cases.map(|case| (seed, case))) {
        let mut world = deploy(unreliable(seed, 4), &format!("image=large:1 {case}"));
        takes_one_download(&mut world, "update web image=large:2", case);
        world
            .hosts
            .values_mut()
            .for_each(|host| host.agent.downloads.clear());
        takes_one_download(&mut world, "rollback web", case);
    }
}

#[test]
fn a_successor_stays_with_the_image_beside_emptier_nodes() {
    let mut world = deploy(World::new(1, 1), "replicas=2");
    perform(&mut world, "join n2");
    takes_one_download(&mut world, "update web image=large", "a new node");
}

#[test]
fn a_missing_image_stops_no_task() {
    let cause = "due to failure to fetch the image on n1: No such image";
    for (action, outcome) in [
        ("pause", "update paused"),
        ("rollback", "rollback completed: update rolled back"),
    ] {
        let mut world = deploy(World::new(1, 3), &format!("mode=global action={action}"));
        play(&mut world, "update web image=missing; run 10s");
        assert_eq!(message(&world), format!("{outcome} {cause}"));
        assert_eq!((running(&world), world.state.tasks().len()), (3, 3));
    }
}

#[test]
fn a_stalled_node_is_last_and_meets_the_deadline() {
    let mut world = deploy(World::new(1, 3), "mode=global deadline=60s");
    set_download(&mut world, "n1", Time(i64::MAX));
    // The proof of the new version, after a download and the monitor time, counts as progress.
    play(&mut world, "update web image=large; run 30s; leader; run 40s");
    assert_eq!(ordered(&world), ["n1"]);
    perform(&mut world, "run 2s");
    let paused = "update paused due to the progress deadline: n1 was fetching the image for 1m0s";
    assert_eq!((message(&world).as_str(), running(&world)), (paused, 3));
    set_download(&mut world, "n1", Time::ZERO);
    play(&mut world, "update web; run 3s");
    assert_eq!(message(&world), "update completed");
}

#[test]
fn a_replica_that_crashes_during_the_download_returns_with_its_version() {
    let cases = [
        "replicas=1",
        "replicas=1 order=start-first",
        "replicas=1 volume=data",
        "mode=global",
        "mode=global order=start-first",
    ];
    for (nodes, case) in [1, 3]
        .into_iter()
        .flat_map(|nodes| cases.map(|case| (nodes, case)))
    {
        let mut world = deploy(World::new(1, nodes), case);
        let replicas = running(&world);
        play(&mut world, "update web image=large; run 3s; crash web; run 3s");
        assert_eq!(running(&world), replicas, "{nodes} nodes, {case}");
        perform(&mut world, "run 30s");
        let outcome = (message(&world), running(&world));
        assert_eq!(outcome, ("update completed".into(), replicas), "{case}");
    }
}

#[test]
fn a_replica_that_ends_before_its_turn_does_not_get_an_unproven_version() {
    for (options, least) in [
        ("replicas=1 order=start-first", 1),
        ("replicas=3", 2),
        ("replicas=3 order=start-first", 3),
    ] {
        for fault in ["crash web", "kill n1; boot n1"] {
            let mut world = deploy(World::new(1, 1), options);
            play(
                &mut world,
                &format!("update web image=unhealthy; run 2s; {fault}; run 30s"),
            );
            assert_eq!(running(&world), least, "{options}; {fault}");
        }
    }
}

#[test]
fn a_fix_replaces_a_version_that_crashes_again_during_the_download() {
    let mut world = deploy(World::new(1, 1), "replicas=1");
    play(&mut world, "update web image=large; run 2s; crash web; run 3s");
    play(&mut world, "crash web; run 3s");
    assert_eq!(running(&world), 0, "the download takes 10 s");
    perform(&mut world, "run 5s");
    assert_eq!(
        (message(&world).as_str(), running(&world)),
        ("update completed", 1)
    );
}

#[test]
fn a_dead_node_holds_up_no_update() {
    let mut world = deploy(World::new(1, 4), "replicas=4");
    play(&mut world, "update web image=large; kill n4; run 60s");
    assert_eq!(
        (message(&world).as_str(), running(&world)),
        ("update completed", 4)
    );
}

#[test]
fn only_nodes_that_keep_the_service_may_fetch() {
    let mut world = deploy(World::new(1, 3), "replicas=3");
    play(
        &mut world,
        "join n4; update web image=large constraint=node.id!=n3",
    );
    let both = ["web".to_owned(), "large".to_owned()];
    assert_eq!(ordered(&world), ["n1", "n2"]);
    assert_eq!(images::needed_by_node(&world.state, &"n1".into(), &both), both);
    play(&mut world, "rollback web; run 1s");
    assert_eq!(ordered(&world), [""; 0]);
    assert_eq!(images::needed_by_node(&world.state, &"n1".into(), &both), ["web"]);
}

#[test]
fn an_image_that_is_there_is_not_waited_for() {
    let mut world = deploy(World::new(1, 1), "replicas=1");
    play(&mut world, "image n1 large; update web image=large");
    assert_eq!(world.state.tasks().len(), 2);
}

#[test]
fn older_builds_update_without_fetching_ahead() {
    for (older, fetching, upgrades) in [("n1", 0, false), ("n1", 0, true), ("n4", 3, false)] {
        let mut world = deploy(World::new(1, 4), "mode=global");
        world.redescribe("n1", |node| node.manager = Some(Default::default()));
        world.redescribe(older, |node| node.description.set_feature_level(FeatureLevel::V3));
        perform(&mut world, "update web image=large");
        assert_eq!(ordered(&world).len(), fetching);
        if upgrades {
            world.redescribe(older, |node| {
                node.description.set_feature_level(FeatureLevel::CURRENT)
            });
        }
        perform(&mut world, "run 45s");
        assert_eq!(message(&world), "update completed");
    }
}

#[test]
fn new_constraints_wait_for_the_new_image() {
    let mut world = deploy(World::new(1, 1), "replicas=2 order=start-first");
    perform(&mut world, "join n2");
    takes_one_download(
        &mut world,
        "update web image=large constraint=node.id!=n1",
        "a move",
    );
}

/// `web` runs on n1, and n2 is empty.
pub(super) fn beside_an_empty_node(world: World, options: &str) -> World {
    let mut world = deploy(world, options);
    perform(&mut world, "join n2");
    world
}

/// No replica is down for a second, and none runs twice.
pub(super) fn stays_up(world: &mut World, seconds: usize, case: &str) {
    let (replicas, mut down_since) = (running(world), None);
    watch(world, seconds, |world| {
        let agents = world.hosts.values().map(|host| &host.agent);
        let containers = agents.flat_map(|agent| agent.containers()).count();
        assert!(containers <= replicas, "{case}: a replica runs twice");
        let down = down_since.map_or(Duration::ZERO, |since| world.now.since(since));
        assert!(down < Duration::from_secs(1), "{case}: down for {down:?}");
        down_since = (containers < replicas).then(|| down_since.unwrap_or(world.now));
    });
    assert_eq!(running(world), replicas, "{case}");
}

#[test]
fn a_replica_that_changes_its_node_outlasts_the_download() {
    let moves = [
        "update web image=large constraint=node.id!=n1",
        "pause n1; update web image=large",
        "resource n2 cpus=64; update web image=large cpus=30",
        "label n2 zone=b; update web image=large spread=node.labels.zone",
    ];
    let services = [
        "replicas=1",
        "replicas=2",
        "replicas=2 parallelism=0",
        "replicas=1 port=80",
        "replicas=1 shoal.node-loss=at-most-once",
    ];
    for seed in 0..5 {
        for (lines, options) in moves
            .iter()
            .flat_map(|lines| services.map(|options| (lines, options)))
        {
            let case = format!("{seed}: {options}; {lines}");
            let mut world = beside_an_empty_node(unreliable(seed, 1), options);
            play(&mut world, lines);
            stays_up(&mut world, 30, &case);
            assert_eq!(message(&world), "update completed", "{case}");
        }
    }
}

#[test]
fn a_failed_download_on_the_new_node_stops_no_task() {
    for (options, outcome) in [
        ("action=pause", "update paused due to failure"),
        ("action=rollback", "rollback completed"),
        ("action=continue", "update in progress"),
        ("action=continue restart-delay=0s", "update in progress"),
        (
            "ratio=1 deadline=8s",
            "update paused due to the progress deadline: no new task of replica",
        ),
    ] {
        let mut world = beside_an_empty_node(World::new(1, 1), &format!("replicas=2 {options}"));
        play(&mut world, "pause n1; update web image=broken");
        watch(&mut world, 12, |world| assert_eq!(running(world), 2, "{options}"));
        assert!(
            message(&world).starts_with(outcome),
            "{options}: {}",
            message(&world)
        );
        perform(&mut world, "update web image=large deadline=1m");
        stays_up(&mut world, 30, options);
        assert_eq!(message(&world), "update completed", "{options}");
    }
}

#[test]
fn a_stalled_new_node_pauses_the_update_until_it_is_resumed() {
    let mut world = beside_an_empty_node(World::new(1, 1), "replicas=1 deadline=20s");
    let on_n1 = |world: &World| world.hosts.values().next().unwrap().agent.running().count();
    let arrival = world.now.after(Duration::from_secs(30));
    set_download(&mut world, "n2", arrival);
    play(
        &mut world,
        "pause n1; update web image=large; run 10s; leader; run 40s",
    );
    let paused = message(&world);
    assert!(
        paused.contains("was preparing for 20s: n2 is fetching"),
        "{paused}"
    );
    assert_eq!((running(&world), on_n1(&world)), (1, 1));
    perform(&mut world, "update web");
    stays_up(&mut world, 5, "resumed");
    assert_eq!((message(&world).as_str(), on_n1(&world)), ("update completed", 0));
}

#[test]
fn a_replica_with_nowhere_to_go_keeps_running() {
    let mut world = deploy(World::new(1, 2), "replicas=2 deadline=20s");
    perform(&mut world, "update web image=large constraint=node.id==n9");
    watch(&mut world, 30, |world| assert_eq!(running(world), 2));
    assert!(
        message(&world).contains("no suitable node"),
        "{}",
        message(&world)
    );
}

#[test]
fn new_preferences_in_a_full_cluster_update_in_place() {
    let mut world = deploy(World::new(1, 2), "replicas=2 port=80");
    perform(&mut world, "update web image=large spread=node.labels.zone");
    stays_up(&mut world, 30, "in place");
    assert_eq!(message(&world), "update completed");
}

#[test]
fn the_loss_of_either_node_leaves_one_new_task() {
    for fault in ["kill n1", "kill n2", "drain n1", "drain n2", "crash web"] {
        let mut world = beside_an_empty_node(World::new(1, 1), "replicas=1");
        play(&mut world, "pause n1; update web image=large; run 2s; join n3");
        play(&mut world, &format!("{fault}; run 90s"));
        let outcome = (message(&world), running(&world));
        assert_eq!(outcome, ("update completed".into(), 1), "{fault}");
    }
}

#[test]
fn a_strict_replica_runs_until_its_paused_node_is_active() {
    let mut world = beside_an_empty_node(World::new(1, 1), "replicas=1 volume=data affinity=strict");
    play(&mut world, "pause n1; update web image=large");
    stays_up(&mut world, 30, "paused");
    let waiting = explain(&world.state, &world.service("web").unwrap()).waiting;
    assert!(waiting[0].reason.contains("n1: node is paused"), "{waiting:?}");
    perform(&mut world, "activate n1");
    stays_up(&mut world, 15, "active");
    assert_eq!(message(&world), "update completed");
}
