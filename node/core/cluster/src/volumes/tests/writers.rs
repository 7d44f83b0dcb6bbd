//! The tasks that may write to one volume at the same time.

use super::guard::service;
use super::{GROUP, STRICT, World, spec};
use serde_json::json;
use shoal_raft_objects::{Availability, TaskState};

#[test]
fn a_second_writer_waits_until_the_first_has_stopped() {
    let mut world = World::new();
    world.deploy(spec("db", GROUP, "data", 1));
    let renamed = spec("postgres", "affinity=strict group=b", "data", 1);
    let refusals = world.plan(std::slice::from_ref(&renamed), "").refusals;
    assert!(
        refusals[0].message.contains("service db writes to volume data"),
        "{refusals:?}"
    );
    world.deploy(renamed);
    world.expect_waiting("postgres", "service db writes to volume data");
    world.stuck = true;
    world.remove("db");
    world.expect_waiting("postgres", "has not stopped writing");
    world.stuck = false;
    world.settle();
    assert_eq!(world.places("postgres"), "n1");
}

#[test]
fn writers_that_ran_together_keep_doing_so() {
    let mut world = World::new();
    world.set("n2", Availability::Pause);
    world.set("n3", Availability::Pause);
    for (labels, force_update) in [("", 0), (STRICT, 1), (STRICT, 2)] {
        for (name, replicas) in [("a", 2), ("b", 1)] {
            let mut spec = spec(name, labels, "data", replicas);
            spec.task_template.force_update = force_update;
            world.deploy(spec);
        }
        assert_eq!([world.places("a"), world.places("b")], ["n1 n1", "n1"]);
    }
}

#[test]
fn strict_replicas_share_a_copy_only_if_declared() {
    let mut world = World::new();
    world.deploy(spec("own", STRICT, "one", 4));
    world.expect_waiting("own", "n1 n2 n3 no suitable node");
    world.remove("own");
    world.set("n1", Availability::Pause);
    world.deploy(spec("own", STRICT, "one", 3));
    world.expect_waiting("own", "is on n1; n1: node is paused) n2 n3");
    world.deploy(spec("web", GROUP, "two", 2));
    world.expect_waiting("web", "replica 1 writes to volume two");
    world.deploy(spec("web", "affinity=strict group=a shared=replicas", "two", 2));
    assert_eq!(world.places("web"), "n2 n2");
}

#[test]
fn start_first_gives_guarded_data_no_second_server() {
    for (name, labels, mounts, servers) in [
        ("db", STRICT, "a:/d", 1),
        ("db", STRICT, "/srv/db:/d", 1),
        ("s_db", "", "a:/d", 1),
        ("s_db", "", "/srv/db:/d", 1),
        ("s_db", "affinity=sticky", "a:/d", 1),
        ("s_db", "shared=replicas", "a:/d", 2),
        ("s_db", "affinity=none", "a:/d", 2),
        ("s_db", "", "a:/d:ro /run/x.sock:/s", 2),
        ("db", "", "a:/d", 2),
    ] {
        let mut world = World::new();
        let mut db = service(name, labels, mounts);
        db.update_config = serde_json::from_value(json!({"Order": "start-first"})).expect("a config");
        world.deploy(db.clone());
        world.stuck = true;
        db.task_template.force_update = 1;
        let notes = format!("{:?}", world.plan(std::slice::from_ref(&db), "").notes);
        assert_eq!(notes.contains("updates are stop-first"), servers == 1, "{notes}");
        world.deploy(db);
        let running = |world: &World| -> Vec<u64> {
            let tasks = world.state.tasks().iter();
            let running = tasks.filter(|task| task.status.state == TaskState::Running);
            running.map(|task| task.spec.force_update).collect()
        };
        assert_eq!(running(&world).len(), servers, "{name} {labels} {mounts}");
        world.stuck = false;
        world.settle();
        assert!(running(&world).contains(&1), "{name} {labels} {mounts}");
    }
}
