//! Releases of a stack that is written in random order, as `docker stack deploy` does. The oracle watches the nodes.

use super::fetch_ahead::{play, running};
use super::random::seeds;
use super::{perform, unreliable, watch};
use shoal_api_types::swarm::DependencyState::{Failed, Met};
use shoal_api_types::swarm::ServiceCommand::{Start, Stop};
use shoal_node_core_cluster::orchestrator::depends;
use shoal_node_core_cluster::{explain, recovery};
use shoal_raft_objects::TaskState::{self, Complete, Running};
use shoal_raft_objects::{Cluster, Proposal, Role, Write};
use shoal_raft_store::Outcome;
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

/// `web` serves, but the last run of its migration has failed.
fn after_a_failed_migration(web: &str, migrate: &str) -> World {
    let mut world = World::new(1, 4);
    play(
        &mut world,
        &format!(
            "create migrate image=once job=1 {migrate}; create web shoal.depends-on=migrate:completed {web}; run 20s; \
             update migrate image=crash force=1; run 20s"
        ),
    );
    assert!(running(&world) > 0);
    world
}

#[test]
fn a_recovery_holds_only_a_spec_that_never_ran() {
    for options in ["replicas=2", "mode=global"] {
        let mut world = after_a_failed_migration(options, "restart=none");
        play(
            &mut world,
            "create new shoal.depends-on=migrate:completed; run 5s",
        );
        let mut state = world.state.clone();
        let proposal = Proposal {
            clock: state.clock(),
            writes: recovery::left_behind(&state),
            ..Default::default()
        };
        assert!(matches!(
            state.apply(state.applied() + 1, &proposal),
            Outcome::Applied(_)
        ));
        for (name, expected) in [("web", Met), ("new", Failed)] {
            let service = world.service(name).unwrap();
            assert_eq!(
                depends::statuses(&state, &service)[0].state,
                expected,
                "{name} {options}"
            );
            assert_eq!(
                recovery::release(&world.state, &service).is_some(),
                expected == Met
            );
        }
    }
}

#[test]
fn a_spec_that_ran_starts_again_without_history_and_despite_its_job() {
    for policy in ["restart=none", "restart=on-failure"] {
        let mut world = after_a_failed_migration("replicas=2", policy);
        let mut cluster = world.state.cluster().map(|known| Cluster::clone(known)).unwrap();
        cluster.spec.task_history_limit = 0;
        let (version, object) = (cluster.meta.version, cluster.into());
        world.must(vec![Write::Spec { object, version }]);
        for (command, expected) in [(Stop, 0), (Start, 2)] {
            world.command("web", command).unwrap();
            play(&mut world, "run 30s");
            assert_eq!(running(&world), expected, "{policy}");
        }
    }
}

#[test]
fn a_global_service_stays_released_when_its_only_node_is_removed() {
    let mut world = after_a_failed_migration("mode=global constraint=node.role==worker", "restart=none");
    world.remove_node("n4");
    play(&mut world, "run 30s");
    world.join("n5", Role::Worker);
    play(&mut world, "run 30s");
    assert_eq!(running(&world), 1);
}

#[test]
fn a_failed_dependency_is_explained_with_both_ways_out() {
    let mut world = after_a_failed_migration("replicas=1", "restart=none");
    play(&mut world, "update web env=V=2; run 5s");
    let found = explain(&world.state, &world.service("web").unwrap());
    assert_eq!(found.rollout.unwrap().remedy, "shoal service run migrate");
    let way_out = "`shoal service update --label-rm shoal.depends-on web`";
    assert!(found.notes.iter().any(|note| note.contains(way_out)));
}

#[test]
fn a_service_stops_while_its_pre_start_step_has_its_data() {
    let data = "volume=data affinity=strict shoal.volumes.group=db";
    for (change, shared, overlaps) in [
        ("image=once:5; update db env=A=1", "", false),
        ("image=crash:5; update db env=A=1", "", false),
        ("image=once:5", "", false),
        (
            "image=once:5; update db env=A=1",
            "shoal.volumes.shared=replicas",
            true,
        ),
    ] {
        let mut world = World::new(1, 3);
        world.add_disks();
        play(
            &mut world,
            &format!(
                "create step image=once job=1 restart=none {data} shoal.stack.pre-start=db; \
                 create db {data} {shared} shoal.depends-on=step:completed; run 20s; update step force=1 {change}"
            ),
        );
        let mut seen = BTreeSet::new();
        watch(&mut world, 40, |world| {
            let runs = |name| on_nodes(world).any(|task| (task.0, task.2) == (name, Running));
            seen.insert((runs("step"), runs("db")));
        });
        assert!(seen.contains(&(true, overlaps)), "{change}: {seen:?}");
        assert!(overlaps || !seen.contains(&(true, true)), "{change}");
        assert_eq!(world.running(&world.service("db").unwrap().id), 1, "{change}");
    }
}
