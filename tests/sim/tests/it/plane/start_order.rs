//! Releases of a stack that is written in random order, as `docker stack deploy` does. The oracle watches the nodes.

use super::random::seeds;
use super::{perform, unreliable, watch};
use shoal_raft_objects::TaskState::{self, Complete, Running};
use shoal_tests_sim::plane::world::World;
use std::collections::BTreeSet;

/// Services with their options, and the state that a task of the same release of another service must reach first.
const STACK: [(&str, &str, Option<(&str, TaskState)>); 4] = [
    ("s_db", "image=slow", None),
    (
        "s_migrate",
        "job=1 restart=none shoal.depends-on=db:healthy",
        Some(("s_db", Running)),
    ),
    (
        "s_web",
        "replicas=2 shoal.depends-on=db,migrate:completed",
        Some(("s_migrate", Complete)),
    ),
    (
        "s_proxy",
        "mode=global shoal.depends-on=web:healthy",
        Some(("s_web", Running)),
    ),
];

/// The service, release and state of each task on a node.
fn on_nodes(world: &World) -> impl Iterator<Item = (&str, u64, TaskState)> {
    let tasks = world.hosts.values().flat_map(|host| host.agent.held());
    tasks.map(|(_, task, state)| (task.service.name.as_str(), task.spec.force_update, state))
}

fn simulate(seed: u64) {
    let mut world = unreliable(seed, 3);
    let mut seen = BTreeSet::new();
    let mut oracle = |world: &World| {
        for (name, _, needs) in STACK {
            for (_, release, state) in on_nodes(world).filter(|task| task.0 == name) {
                seen.insert((name, release, state));
                let is_met = needs.is_none_or(|(other, state)| seen.contains(&(other, release, state)));
                assert!(is_met, "seed {seed}: release {release} of {name} started early");
            }
        }
    };
    let mut good = None;
    for release in 1..=4 {
        let succeeds = world.dice.chance(60);
        let mut unwritten = STACK.to_vec();
        while !unwritten.is_empty() {
            let (name, options, _) = unwritten.remove(world.dice.below(unwritten.len()));
            let image = match name {
                "s_migrate" if succeeds => "image=once:2",
                "s_migrate" => "image=crash:2",
                _ => "",
            };
            let verb = if release == 1 { "create" } else { "update" };
            perform(
                &mut world,
                &format!("{verb} {name} stack=s force={release} {options} {image}"),
            );
            world.wall_error = (world.dice.below(200_000) as i64 - 100_000) * 1_000_000_000;
            if world.dice.chance(30) {
                world.change_leader();
            }
            let pause = world.dice.below(8);
            watch(&mut world, pause, &mut oracle);
        }
        watch(&mut world, 70, &mut oracle);
        good = succeeds.then_some(release).or(good);
        // Lost tasks come back in the last good release, while the database is still starting.
        for name in ["s_db", "s_web", "s_proxy"] {
            world.crash(name);
        }
        watch(&mut world, 7, &mut oracle);
        let running = on_nodes(&world).filter(|task| task.2 == Running);
        let releases: Vec<u64> = running.map(|task| task.1).collect();
        assert_eq!(
            releases,
            good.map_or(Vec::new(), |good| vec![good; 5]),
            "seed {seed}, release {release}"
        );
    }
}

#[test]
fn no_dependent_starts_early() {
    seeds(4).for_each(simulate);
}
