//! A drain's preview, compared with the drain.

use super::perform;
use shoal_api_types::swarm::DrainOutcome::*;
use shoal_api_types::swarm::DrainPlan;
use shoal_tests_sim::plane::world::World;

#[test]
fn the_preview_predicts_the_drain() {
    let mut world = World::new(1, 2);
    for line in [
        "pause n2",
        "resource n1 gpu=2",
        "resource n2 gpu=1",
        "create agent mode=global",
        "create cache volume=c",
        "create db volume=d affinity=strict",
        "create gpu replicas=2 gpus=1",
        "run 10s",
        "activate n2",
        "run 10s",
    ] {
        perform(&mut world, line);
    }
    let outcomes = |plan: &DrainPlan, service: &str| -> Vec<_> {
        let own = plan
            .replicas
            .iter()
            .filter(|replica| replica.name.starts_with(service));
        own.map(|replica| replica.outcome).collect()
    };
    let with_data = world.plan_drain("n1", true);
    assert_eq!(outcomes(&with_data, "db"), [MovesWithData], "{with_data:?}");
    let plan = world.plan_drain("n1", false);
    let going_down = |plan: &DrainPlan| -> Vec<String> {
        let down = plan.replicas.iter().filter(|replica| replica.goes_down);
        down.map(|replica| replica.name.split('.').next().unwrap().into())
            .collect()
    };
    assert_eq!(going_down(&plan), ["db", "gpu"]);
    assert_eq!(going_down(&with_data), ["gpu"]);
    perform(&mut world, "drain n1");
    perform(&mut world, "run 30s");
    let again = world.plan_drain("n1", false);
    assert!(
        outcomes(&again, "db") == [Waits] && going_down(&again).is_empty(),
        "{again:?}"
    );
    for (service, expected, running) in [
        ("agent", vec![Stops], 1),
        ("cache", vec![MovesWithoutData], 1),
        ("db", vec![Waits], 0),
        ("gpu", vec![Waits, Moves], 1),
    ] {
        assert_eq!(outcomes(&plan, service), expected, "{plan:?}");
        assert_eq!(
            world.running(&world.service(service).unwrap().id),
            running,
            "{service}"
        );
    }
}
