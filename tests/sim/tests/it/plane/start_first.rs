//! A start-first update stops no old task early: not if the new ones die, and not while a node has room.

use super::random::service;
use shoal_raft_objects::{ServiceId, TaskId, TaskState};
use shoal_tests_sim::plane::story;
use shoal_tests_sim::plane::world::World;
use std::collections::BTreeSet;
use std::time::Duration;

fn running(world: &World, id: &ServiceId) -> BTreeSet<TaskId> {
    let tasks = world.state.tasks_of_service(id);
    let runs = tasks.filter(|t| t.status.state == TaskState::Running && t.desired <= TaskState::Running);
    runs.map(|task| task.id.clone()).collect()
}

#[test]
fn old_tasks_run_on_while_new_ones_die() {
    let mut world = World::new(1, 3);
    let id = world.create(service("web", "web", 3));
    world.run(Duration::from_secs(5));
    let old = running(&world, &id);
    assert_eq!(old.len(), 3);
    for action in ["rollback", "pause"] {
        world.change("web", |service| {
            let container = service.spec.task_template.container_spec.as_mut();
            container.expect("a container").image = "crash:1".into();
            let update = service.spec.update_config.as_mut().expect("an update config");
            update.order = "start-first".into();
            update.failure_action = action.into();
            update.monitor = 5_000_000_000;
        });
        for _ in 0..60 {
            world.run(Duration::from_millis(500));
            let now = running(&world, &id);
            assert!(old.is_subset(&now), "{action}: {old:?} became {now:?}");
        }
        assert_eq!(
            running(&world, &id),
            old,
            "{action}: nothing else is left running"
        );
    }
}

#[test]
fn one_spare_node_keeps_an_update_start_first() {
    for parallelism in [0, 1, 2] {
        let mut world = World::new(1, 4);
        let create = format!("create web replicas=3 port=80 order=start-first parallelism={parallelism}");
        for line in [&create, "run 5s", "update web force=1"] {
            story::command(&mut world, line, &mut String::new());
        }
        let id = world.service("web").expect("the service").id;
        let done = world.run_until(Duration::from_secs(60), |world| {
            assert!(
                running(world, &id).len() >= 3,
                "parallelism {parallelism}: a replica was stopped first"
            );
            let status = world.service("web").and_then(|service| service.update_status);
            status.is_some_and(|status| status.completed_at.is_some())
        });
        assert!(
            done.is_some(),
            "parallelism {parallelism}: the update never ended"
        );
    }
}
