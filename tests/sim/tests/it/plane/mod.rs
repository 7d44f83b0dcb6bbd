mod absent_constraints;
mod bad_versions;
mod broken_path;
mod clocks;
mod conflicts;
mod drain_plan;
mod failover;
mod fetch_ahead;
mod huge;
mod hung_disk;
mod isolated_node;
mod moves;
mod node_loss;
mod operators;
mod random;
mod rebalance;
mod remedies;
mod repeated_updates;
mod replacements;
mod restarts;
mod revisions;
mod schedules;
mod spares;
mod start_first;
mod start_order;
mod stopping;
mod stories;
mod strict_volumes;

use shoal_tests_sim::plane::story::command;
use shoal_tests_sim::plane::world::World;

/// A cluster whose leaders decide over stale views and die in the middle of their decisions.
fn unreliable(seed: u64, nodes: usize) -> World {
    let mut world = World::new(seed, nodes);
    (world.jumble, world.leader_deaths, world.audit_every) = (20, 10, 16);
    world
}

/// Carries out one line of a story.
fn perform(world: &mut World, line: &str) {
    command(world, line, &mut String::new());
}

/// Runs for `seconds`, and calls `observe` at every instant at which something happens.
fn watch(world: &mut World, seconds: usize, mut observe: impl FnMut(&World)) {
    world.run_until(std::time::Duration::from_secs(seconds as u64), |world| {
        observe(world);
        false
    });
}
