//! Rebalancing under changes of leader, as the nodes see it.

use super::random::seeds;
use super::{perform, unreliable, watch};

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
