//! What a user does after an update has failed costs no further replica, and leaves the way back open.

use super::fetch_ahead::{deploy, message, play};
use super::{unreliable, watch};
use shoal_node_core_cluster::{images, is_wanted};
use shoal_raft_objects::{FeatureLevel, ServiceImage, TaskState, Write, image_of};
use shoal_tests_sim::plane::world::World;
use std::sync::Arc;

/// The running tasks of the first version.
pub(super) fn working(world: &World) -> usize {
    let tasks = world.state.tasks().iter();
    tasks
        .filter(|task| is_wanted(task) && task.status.state == TaskState::Running)
        .filter(|task| image_of(&task.spec) == "web")
        .count()
}

fn previous_image(world: &World) -> String {
    let previous = world.service("web").unwrap().previous_spec.unwrap();
    image_of(&previous.task_template).into()
}

#[test]
fn a_resumed_update_stops_no_working_replica_while_another_fails() {
    for seed in 0..10 {
        for change in ["replicas=4", "replicas=2", "deadline=1h", "parallelism=0", ""] {
            let mut world = deploy(unreliable(seed, 3), "replicas=3 delay=2s");
            play(&mut world, "update web image=crash:1; run 20s");
            assert_eq!(working(&world), 2, "{seed}");
            play(&mut world, &format!("update web {change}"));
            watch(&mut world, 40, |world| {
                assert!(
                    working(world) > usize::from(change != "replicas=2"),
                    "{seed}: {change}"
                )
            });
            assert_eq!(previous_image(&world), "web", "{seed}: {change}");
            play(&mut world, "rollback web; run 60s");
            let replicas = change
                .strip_prefix("replicas=")
                .map_or(3, |count| count.parse().unwrap());
            assert_eq!(working(&world), replicas, "{seed}: {change}");
        }
    }
}

#[test]
fn a_rollback_after_several_failed_updates_restores_the_version_that_worked() {
    for order in ["start-first", "stop-first"] {
        for bad in [
            "image=crash",
            "image=broken",
            "image=unstartable",
            "image=unhealthy",
            "image=other cpus=99",
        ] {
            let mut world = deploy(World::new(1, 3), &format!("replicas=1 order={order}"));
            for attempt in 1..=3 {
                play(&mut world, &format!("update web {bad} env=A={attempt}; run 20s"));
            }
            play(&mut world, "rollback web; run 30s");
            assert!(message(&world).starts_with("rollback completed"), "{order} {bad}");
            assert_eq!(working(&world), 1, "{order} {bad}");
        }
    }
}

#[test]
fn a_version_that_works_becomes_the_previous_one_although_its_update_paused() {
    let mut world = deploy(World::new(1, 3), "replicas=1");
    play(
        &mut world,
        "update web image=second monitor=20s; run 15s; crash web; run 60s",
    );
    assert!(
        message(&world).starts_with("update paused"),
        "{}",
        message(&world)
    );
    play(&mut world, "update web image=third; run 1s");
    assert_eq!(previous_image(&world), "second");
}

#[test]
fn an_update_that_fails_after_a_scaling_is_still_rolled_back() {
    let mut world = deploy(World::new(1, 3), "replicas=2 delay=20s action=rollback");
    play(
        &mut world,
        "update web image=crash:15 monitor=30s; run 13s; update web replicas=3; run 90s",
    );
    assert!(
        message(&world).starts_with("rollback completed"),
        "{}",
        message(&world)
    );
    assert_eq!(working(&world), 3);
}

/// A manager of an earlier release would not keep the previous spec, so two failures displace it.
#[test]
fn a_version_that_only_tasks_still_have_keeps_its_image_and_returns_after_a_crash() {
    let mut world = deploy(World::new(1, 3), "replicas=1");
    world.redescribe("n1", |node| {
        node.manager = Some(Default::default());
        node.description.set_feature_level(FeatureLevel::V7);
    });
    play(
        &mut world,
        "update web image=broken:1; run 20s; update web image=broken:2; run 20s",
    );
    assert_eq!(previous_image(&world), "broken:1");
    assert_eq!(images::needed_by_services(&world.state, &["web".into()]), ["web"]);
    play(&mut world, "rollback web; run 20s");
    assert!(
        message(&world).starts_with("rollback paused"),
        "{}",
        message(&world)
    );
    for _ in 0..3 {
        play(&mut world, "crash web; run 20s");
        assert_eq!(working(&world), 1);
    }
}

#[test]
fn a_global_service_enters_nodes_with_the_working_version_while_its_update_is_paused() {
    for nodes in [1, 3] {
        let mut world = deploy(World::new(1, nodes), "mode=global");
        play(&mut world, "update web image=broken; run 20s");
        for node in 1..=nodes {
            play(
                &mut world,
                &format!("drain n{node}; run 20s; activate n{node}; run 20s"),
            );
            assert_eq!(working(&world), nodes, "n{node} of {nodes}");
        }
        play(&mut world, "join later; run 20s");
        assert_eq!(working(&world), nodes + 1);
    }
}

#[test]
fn a_replica_that_crashes_while_a_missing_image_is_sought_returns_with_its_version() {
    let mut world = deploy(World::new(1, 1), "replicas=1");
    world.change("web", |service| {
        let container = service.spec.task_template.container_spec.as_mut().unwrap();
        container.image = "missing".into();
        service.image = Some(Arc::new(ServiceImage::Pending));
    });
    play(&mut world, "run 2s; crash web; run 5s");
    let mut service = world.service("web").unwrap();
    assert!(service.is_image_pending());
    service.image = Some(Arc::new(ServiceImage::Missing("no response".into())));
    let (touched, object) = (service.meta.touched, service.into());
    world.must(vec![Write::Update { object, touched }]);
    play(&mut world, "run 10s");
    assert_eq!(working(&world), 1);
    assert!(message(&world).ends_with("no response"), "{}", message(&world));
}

#[test]
fn scaling_down_during_a_paused_update_keeps_a_working_replica() {
    for seconds in 20..30 {
        let mut world = deploy(World::new(1, 3), "replicas=3 delay=20s monitor=10s");
        play(&mut world, &format!("update web image=crash:4; run {seconds}s"));
        play(&mut world, "update web replicas=1; run 1s");
        // The update has begun with the first slot.
        let mut kept = world.state.tasks().iter().filter(|task| is_wanted(task));
        assert!(kept.any(|task| task.slot != 1), "{seconds}");
    }
}

#[test]
fn scaling_the_failed_replica_away_does_not_resume_the_update() {
    for (before, after) in [(2, 1), (3, 2), (3, 1)] {
        let mut world = deploy(World::new(1, 3), &format!("replicas={before} delay=2s"));
        play(&mut world, "update web image=crash; run 20s");
        play(&mut world, &format!("update web replicas={after}; run 30s"));
        assert_eq!(working(&world), after, "{before} to {after}");
        assert!(
            message(&world).starts_with("update paused"),
            "{}",
            message(&world)
        );
        play(&mut world, "update web image=two; run 30s");
        assert_eq!(message(&world), "update completed");
    }
}

#[test]
fn an_eviction_that_ends_keeps_the_parallelism_of_an_update() {
    let mut world = deploy(World::new(1, 1), "replicas=3");
    play(&mut world, "join n2; update web image=unhealthy; run 3s");
    play(&mut world, "drain n1; run 4s; activate n1; run 30s");
    assert_eq!(working(&world), 2);
}

#[test]
fn an_absent_node_gives_no_replica_an_unproven_version_by_its_constraints() {
    for (options, expected) in [("replicas=1 order=start-first", 1), ("replicas=3", 2)] {
        let mut world = deploy(World::new(1, 1), options);
        play(
            &mut world,
            "join n2; join n3; update web image=unhealthy constraint=node.id==n2; run 4s",
        );
        play(&mut world, "cut n1; run 8s; mend n1; run 30s");
        assert_eq!(working(&world), expected, "{options}");
    }
}

#[test]
fn a_global_update_does_not_complete_by_losing_its_only_node() {
    let mut world = deploy(World::new(1, 3), "mode=global constraint=node.id==n3");
    play(
        &mut world,
        "update web image=unhealthy; run 4s; cut n3; run 8s; mend n3; run 8s",
    );
    assert_eq!(message(&world), "update in progress");
}

#[test]
fn a_successor_that_returns_with_its_node_keeps_the_replica_with_its_volume() {
    let mut world = World::new(1, 3);
    play(&mut world, "pause n1; pause n3");
    let mut world = deploy(world, "replicas=1 volume=data affinity=strict");
    // The invariant `stays_with_volume` judges.
    play(
        &mut world,
        "activate n1; activate n3; silence n2; update web env=A=1; run 10s; update web env=A=2; crash web; run 5s; mend n2; run 30s",
    );
    assert_eq!(working(&world), 1);
}
