//! Once faults end, each replica runs, or its status names a command that makes it run. Until then `successor_prepared` and the
//! other invariants are checked at every log entry.

use super::random::asked;
use super::{perform, unreliable};
use shoal_api_types::swarm::{ReplicaPhase, ServiceExplanation};
use shoal_node_core_cluster::{constraint, explain_at, is_wanted};
use shoal_raft_objects::{Availability, StopReason, Task, TaskState};
use shoal_raft_store::State;
use shoal_tests_sim::plane::world::{World, WrongStop};
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

const NODES: usize = 4;
const SERVICES: [(&str, &str); 6] = [
    ("web", "replicas=3 order=start-first"),
    ("api", "replicas=2 attempts=2 port=80"),
    ("db", "replicas=1 volume=data affinity=strict"),
    (
        "queue",
        "replicas=1 shoal.node-loss=at-most-once shoal.node-loss.lease=8s",
    ),
    ("cache", "replicas=1 shoal.node-loss=wait"),
    ("once", "replicas=1 restart=none"),
];
const WORKING: &str = "image=web cpus=0 constraint=node.id!=typo";
const IMPOSSIBLE: [&str; 3] = ["image=broken", "cpus=99", "constraint=node.id==typo"];

/// A bug that is planted to show that the simulation notices it.
#[derive(Clone, Copy)]
enum Bug {
    None,
    Stop(WrongStop),
    Remedy(fn(&str) -> String),
}

/// An impossible update follows only a working one, because a rollback reaches no further.
fn disturbance(world: &mut World, step: usize, failing: &mut BTreeSet<&str>) -> String {
    let node = format!("n{}", world.dice.below(NODES) + 1);
    let (name, _) = SERVICES[world.dice.below(SERVICES.len())];
    match world.dice.below(14) {
        0 => format!("kill {node}"),
        1 => format!("cut {node}"),
        2 => format!("silence {node}"),
        3 => format!("boot {node}"),
        4 => format!("mend {node}"),
        5 => format!("drain {node}"),
        6 => format!("pause {node}"),
        7 => format!("activate {node}"),
        8 => "leader".into(),
        9 => format!("crash {name}"),
        10 | 11 if failing.insert(name) => {
            format!("update {name} {}", IMPOSSIBLE[world.dice.below(IMPOSSIBLE.len())])
        }
        _ => {
            failing.remove(name);
            format!("update {name} {WORKING} env=N={step}")
        }
    }
}

fn explain(world: &World, name: &str) -> ServiceExplanation {
    explain_at(&world.state, &world.service(name).unwrap(), world.now)
}

/// The commands for the replicas that do not run. A failed update comes first, since it is their cause.
fn remedies(world: &World, bug: Bug) -> BTreeSet<String> {
    let of_service = |(name, _): (&str, &str)| {
        let found = explain(world, name);
        let down = found
            .replicas
            .iter()
            .find(|replica| replica.phase != ReplicaPhase::Running)?;
        let rollout = found.rollout.clone().unwrap_or_default();
        let mut remedies = [&rollout.remedy, &down.remedy]
            .into_iter()
            .map(|remedy| match bug {
                Bug::Remedy(alter) => alter(remedy),
                _ => remedy.clone(),
            });
        let remedy = remedies.find(|remedy| !remedy.is_empty());
        assert!(remedy.is_some(), "no remedy for {down:?} in {rollout:?}");
        remedy
    };
    SERVICES.into_iter().filter_map(of_service).collect()
}

fn story_line(remedy: &str, round: usize) -> String {
    match remedy.split(' ').collect::<Vec<_>>()[1..] {
        ["node", "update", "--availability", "active", node] => format!("activate {node}"),
        ["service", "rollback", name] => format!("rollback {name}"),
        ["service", "update", "--force", name] => format!("update {name} force={round}"),
        _ => panic!("`{remedy}` repairs nothing"),
    }
}

/// Returns the number of remedies that were needed.
fn live(seed: u64, bug: Bug, story: &mut String) -> usize {
    let mut act = |world: &mut World, line: &str| {
        *story += &format!("{line}\n");
        perform(world, line);
    };
    let (mut world, mut failing, mut applied) = (unreliable(seed, NODES), BTreeSet::new(), 0);
    for (name, options) in SERVICES {
        let common = "parallelism=1 monitor=1s restart-delay=1s deadline=10s";
        perform(&mut world, &format!("create {name} {WORKING} {common} {options}"));
    }
    perform(&mut world, "run 2s");
    if let Bug::Stop(wrong_stop) = bug {
        world.wrong_stop = Some(wrong_stop);
    }
    for step in 0..20 {
        let line = disturbance(&mut world, step, &mut failing);
        act(&mut world, &line);
        let pause = world.dice.millis(0, 6_000);
        world.run(pause);
    }
    for node in 1..=NODES {
        perform(&mut world, &format!("boot n{node}"));
        perform(&mut world, &format!("mend n{node}"));
    }
    for round in 1.. {
        perform(&mut world, "run 40s");
        let named = remedies(&world, bug);
        if named.is_empty() {
            break;
        }
        assert!(round <= 2 * NODES, "{named:?} do not help");
        named
            .iter()
            .for_each(|remedy| act(&mut world, &story_line(remedy, round)));
        applied += named.len();
    }
    for (name, _) in SERVICES {
        let service = world.service(name).unwrap();
        let wanted = service.spec.mode.replicated.unwrap().replicas.unwrap() as usize;
        assert_eq!(world.running(&service.id), wanted, "{name}");
    }
    applied
}

/// The number of remedies, or the story of a failure.
fn play(seed: u64, bug: Bug) -> Result<usize, String> {
    let mut story = format!("seed {seed}\n");
    catch_unwind(AssertUnwindSafe(|| live(seed, bug, &mut story)))
        .map_err(|panic| story + panic.downcast_ref::<String>().map_or("a panic", String::as_str))
}

#[test]
fn each_replica_runs_or_names_a_remedy_that_works() {
    let (first, count) = (asked("SHOAL_FIRST_SEED", 0), asked("SHOAL_SEEDS", 12));
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let share = |thread: usize| -> Vec<_> {
        let seeds = (first..first + count).skip(thread).step_by(threads);
        seeds.map(|seed| play(seed, Bug::None)).collect()
    };
    let outcomes: Vec<_> = std::thread::scope(|scope| {
        let shares: Vec<_> = (0..threads).map(|n| scope.spawn(move || share(n))).collect();
        shares
            .into_iter()
            .flat_map(|share| share.join().unwrap())
            .collect()
    });
    let failures: Vec<_> = outcomes
        .iter()
        .filter_map(|outcome| outcome.clone().err())
        .collect();
    assert!(
        failures.is_empty(),
        "{} of {count} seeds failed:\n{}",
        failures.len(),
        failures[..failures.len().min(3)].join("\n")
    );
    let applied: usize = outcomes.into_iter().flatten().sum();
    println!("{count} seeds needed {applied} remedies");
    assert!(count < 12 || applied > 0, "no seed needed a remedy");
}

fn has_unprepared_successor(state: &State, old: &Task) -> bool {
    let mut tasks = state.tasks_of_slot(&old.service_id, old.slot);
    tasks.any(|new| is_wanted(new) && new.status.state < TaskState::Ready)
}

fn drain_of(state: &State, task: &Task) -> Option<StopReason> {
    (state.node(&task.node_id)?.spec.availability == Availability::Drain).then_some(StopReason::NodeDrained)
}

#[test]
fn each_planted_bug_is_noticed() {
    let bugs = [
        (
            "an update does not wait for the successor",
            Bug::Stop(|state, old| has_unprepared_successor(state, old).then_some(StopReason::Updated)),
            "(Some(Updated)) before its successor",
        ),
        (
            "a task is stopped in its first second",
            Bug::Stop(|state, old| (old.meta.entered == state.clock()).then_some(StopReason::Updated)),
            "(Some(Updated)) before its successor",
        ),
        (
            "a drain requests no successor",
            Bug::Stop(drain_of),
            "(Some(NodeDrained)) before its successor",
        ),
        (
            "a drain does not wait for its deadline",
            Bug::Stop(|state, old| drain_of(state, old).filter(|_| has_unprepared_successor(state, old))),
            "(Some(NodeDrained)) before its successor",
        ),
        (
            "a constraint evicts without a successor",
            Bug::Stop(|state, old| {
                let spec = &state.service(&old.service_id)?.spec.task_template;
                (!constraint::satisfies(state.node(&old.node_id)?, spec)).then_some(StopReason::Constraints)
            }),
            "(Some(Constraints)) before its successor",
        ),
        (
            "a remedy is missing",
            Bug::Remedy(|_| String::new()),
            "no remedy for",
        ),
        (
            "a remedy names the wrong node",
            Bug::Remedy(|remedy| match remedy.rsplit_once(" active ") {
                Some((command, _)) => format!("{command} active n1"),
                None => remedy.into(),
            }),
            "do not help",
        ),
    ];
    for (name, bug, violation) in bugs {
        let seed = (0..8).find(|seed| play(*seed, bug).is_err_and(|story| story.contains(violation)));
        println!(
            "{name}: seed {}",
            seed.unwrap_or_else(|| panic!("unnoticed: {name}"))
        );
    }
}
