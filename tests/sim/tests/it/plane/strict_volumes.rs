//! A strict replica waits for another one only if that may have written to the volume, and no other node will do.

use super::perform;
use shoal_node_core_cluster::volumes::records;
use shoal_raft_objects::TaskState;
use shoal_tests_sim::plane::world::World;

const STRICT: &str = "volume=data affinity=strict";
/// An update that cannot start stops only a task that does not serve.
const STOP_SERVING: &str = "update a image=unhealthy";

fn with_records(nodes: usize) -> World {
    let mut world = World::new(1, nodes);
    world.add_disks();
    world
}

/// A cluster with an older manager keeps no volume records.
fn with_and_without_records(nodes: usize) -> [World; 2] {
    [with_records(nodes), World::new(1, nodes)]
}

/// Performs each line, and gives it the time for more restarts than a slot's history holds.
fn play(world: &mut World, lines: &[&str]) {
    for line in lines {
        perform(world, line);
        perform(world, "run 40s");
    }
}

/// Checks how many tasks of the service run, and that its task list has `text`.
#[track_caller]
fn expect(world: &mut World, name: &str, running: usize, text: &str) {
    let mut tasks = String::new();
    shoal_tests_sim::plane::story::command(world, &format!("ps {name}"), &mut tasks);
    assert_eq!(
        world.running(&world.service(name).unwrap().id),
        running,
        "{tasks}"
    );
    assert!(tasks.contains(text), "{tasks}");
}

#[test]
fn rejected_replicas_do_not_wait_for_each_other() {
    for mut world in with_and_without_records(2) {
        play(
            &mut world,
            &[&format!("create db replicas=2 image=broken {STRICT}")],
        );
        for task in world.state.tasks().iter() {
            assert_ne!(task.status.state, TaskState::Pending, "{}", task.status.err);
        }
        play(&mut world, &["update db image=web"]);
        expect(&mut world, "db", 2, "");
    }
}

#[test]
fn a_rejected_task_neither_holds_nor_shares_a_new_volume() {
    for mut world in with_and_without_records(1) {
        play(
            &mut world,
            &[
                &format!("create a image=broken {STRICT}"),
                &format!("create b {STRICT}"),
            ],
        );
        expect(&mut world, "b", 1, "");
        play(&mut world, &["update a image=web"]);
        expect(&mut world, "a", 0, "service b writes to volume data");
    }
}

#[test]
fn a_replica_with_data_holds_it_through_rejections() {
    for mut world in with_and_without_records(1) {
        play(
            &mut world,
            &[
                &format!("create a {STRICT}"),
                &format!("create b {STRICT}"),
                "update a image=broken",
            ],
        );
        expect(&mut world, "b", 0, "service a writes to volume data");
        play(&mut world, &["update a image=web"]);
        expect(&mut world, "a", 1, "");
    }
}

#[test]
fn a_rejected_task_holds_data_that_it_inherited() {
    let mut world = with_records(1);
    play(
        &mut world,
        &[
            &format!("create a {STRICT}"),
            "rm a",
            &format!("create a image=broken {STRICT}"),
            &format!("create b {STRICT}"),
        ],
    );
    expect(&mut world, "b", 0, "service a writes to volume data");
}

#[test]
fn a_task_lost_before_its_first_report_holds_its_volume() {
    for mut world in with_and_without_records(1) {
        perform(
            &mut world,
            &format!("create a shoal.node-loss=at-most-once {STRICT}"),
        );
        play(
            &mut world,
            &[
                "kill n1",
                "run 2m",
                "update a cpus=999",
                "boot n1",
                &format!("create b {STRICT}"),
            ],
        );
        assert!(
            world
                .state
                .tasks()
                .iter()
                .all(|task| task.status.container.is_none())
        );
        expect(&mut world, "b", 0, "service a writes to volume data");
    }
}

#[test]
fn a_reservation_passes_to_the_replica_that_takes_it() {
    let mut world = with_records(1);
    perform(
        &mut world,
        &format!("create db replicas=2 image=broken restart=none {STRICT}"),
    );
    perform(&mut world, "run 5s");
    expect(&mut world, "db", 0, "db.2 on n1");
    assert_eq!(records::list(&world.state, Some("data"))[0].last_user, "db.2");
}

#[test]
fn a_new_replica_avoids_a_node_whose_volume_is_taken() {
    for mut world in with_and_without_records(2) {
        // n1 is the emptier node, and a global service leaves no record there.
        play(
            &mut world,
            &[
                "create load replicas=3 constraint=node.hostname==n2",
                "create agent mode=global volume=data constraint=node.hostname==n1",
                &format!("create db {STRICT}"),
            ],
        );
        expect(&mut world, "db", 1, "db.1 on n2");
    }
}

#[test]
fn a_replica_takes_the_copy_that_is_free() {
    let mut world = World::new(1, 2);
    play(
        &mut world,
        &[
            "create other volume=data constraint=node.hostname==n1",
            "volume n1 data local",
            "volume n2 data local",
            &format!("create db replicas=2 {STRICT}"),
        ],
    );
    expect(&mut world, "db", 1, "service other writes to volume data");
}

#[test]
fn a_volume_dropped_from_a_spec_is_free_at_once() {
    for mut world in with_and_without_records(1) {
        play(
            &mut world,
            &[
                &format!("create a {STRICT}"),
                &format!("create b {STRICT}"),
                STOP_SERVING,
                "update a cpus=999",
            ],
        );
        expect(&mut world, "b", 0, "service a writes to volume data");
        play(&mut world, &["update a volume=other"]);
        expect(&mut world, "b", 1, "");
    }
}

#[test]
fn a_rollback_waits_for_the_volumes_new_writer() {
    // After a pause, the replica would return to its volume by itself.
    for fault in ["image=broken action=continue", "cpus=999"] {
        for mut world in with_and_without_records(1) {
            play(
                &mut world,
                &[
                    &format!("create a {STRICT}"),
                    STOP_SERVING,
                    &format!("update a volume=other {fault}"),
                    &format!("create b {STRICT}"),
                    "rollback a",
                ],
            );
            expect(&mut world, "b", 1, "");
            expect(&mut world, "a", 0, "service b writes to volume data");
        }
    }
}

#[test]
fn a_stopped_replica_regains_a_volume_that_no_other_has_taken() {
    for mut world in with_and_without_records(1) {
        play(
            &mut world,
            &[
                &format!("create a {STRICT}"),
                STOP_SERVING,
                "update a cpus=999",
                "update a volume=other",
                "update a volume=data",
                &format!("create b {STRICT}"),
            ],
        );
        expect(&mut world, "a", 0, "");
        expect(&mut world, "b", 0, "service a writes to volume data");
    }
}

#[test]
fn a_second_writer_does_not_return_when_its_history_is_deleted() {
    let mut world = with_records(1);
    let lines: [&str; 5] = [
        &format!("create a {STRICT}"),
        STOP_SERVING,
        "update a volume=other image=broken action=continue",
        &format!("create b {STRICT}"),
        "rollback a",
    ];
    play(&mut world, &lines);
    for cpus in [1, 2, 3].repeat(3) {
        play(&mut world, &[&format!("update a cpus={cpus}")]);
        expect(&mut world, "a", 0, "service b writes to volume data");
    }
}
