//! Rebalancing under changes of leader, as the nodes see it.

use super::random::seeds;
use super::{perform, unreliable, watch};
use shoal_raft_objects::TaskState;
use shoal_tests_sim::plane::world::World;

#[test]
fn replicas_spread_one_at_a_time_and_stay_available() {
    for seed in seeds(6) {
        let mut world = unreliable(seed, 1);
        world.network("ingress", "10.0.0.0/24", true);
        let services = ["a", "b", "c"].map(|name| {
            let replicas = 1 + world.dice.below(7);
            let labels = "shoal.rebalance=auto shoal.rebalance.delay=5s";
            perform(
                &mut world,
                &format!("create {name} replicas={replicas} monitor=1s {labels}"),
            );
            (world.service(name).unwrap().id, replicas)
        });
        perform(&mut world, "run 2s");
        for node in 2..3 + world.dice.below(3) {
            perform(&mut world, &format!("join n{node}"));
        }
        watch(&mut world, 60, |world| {
            let extra = services
                .iter()
                .map(|(id, replicas)| world.running(id).checked_sub(*replicas));
            assert!(matches!(extra.sum::<Option<usize>>(), Some(0 | 1)), "seed {seed}");
        });
        for (id, _) in &services {
            let counts = world.hosts.values().map(|host| {
                let tasks = host.agent.running().filter_map(|task| world.state.task(task));
                tasks.filter(|task| task.service_id == *id).count()
            });
            assert!(
                counts.clone().max() <= counts.min().map(|least| least + 1),
                "seed {seed}: uneven"
            );
        }
        let writes = world.writes;
        perform(&mut world, "run 20s");
        assert_eq!(world.writes, writes, "seed {seed}: replicas keep moving");
    }
}

#[test]
fn replicas_that_a_failure_put_together_spread_again_and_stay_available() {
    for seed in seeds(6) {
        let mut world = unreliable(seed, 3);
        world.network("ingress", "10.0.0.0/24", true);
        let replicas = 3 * (1 + world.dice.below(3));
        perform(
            &mut world,
            &format!("create web replicas={replicas} monitor=1s shoal.rebalance.delay=20s"),
        );
        let id = world.service("web").unwrap().id;
        for line in ["run 5s", "kill n3", "run 3m", "boot n3", "run 10s"] {
            perform(&mut world, line);
        }
        let on_third = |world: &World| {
            let tasks = world.state.tasks_of_service(&id);
            let running = tasks.filter(|task| task.status.state == TaskState::Running);
            running
                .filter(|task| world.state.node(&task.node_id).unwrap().display_name() == "n3")
                .count()
        };
        assert_eq!(on_third(&world), 0, "seed {seed}");
        watch(&mut world, 90, |world| {
            let extra = world.running(&id).checked_sub(replicas);
            assert!(matches!(extra, Some(0 | 1)), "seed {seed}");
        });
        assert_eq!(on_third(&world), replicas / 3, "seed {seed}");
        let writes = world.writes;
        perform(&mut world, "run 2m");
        assert_eq!(world.writes, writes, "seed {seed}: replicas keep moving");
    }
}
