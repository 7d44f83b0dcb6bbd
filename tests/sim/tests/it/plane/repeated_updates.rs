//! What a user does after an update has failed costs no further replica, and leaves the way back open.

use super::fetch_ahead::{deploy, message, play};
use super::{unreliable, watch};
use shoal_node_core_cluster::{images, is_wanted};
use shoal_raft_objects::{FeatureLevel, TaskState, image_of};
use shoal_tests_sim::plane::world::World;

/// The running tasks of the first version.
fn working(world: &World) -> usize {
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
                    working(world) >= 1 + usize::from(change != "replicas=2"),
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
