//! Once faults end, each replica runs, or its status names a command that makes it run.

use super::random::seeds;
use super::{perform, unreliable};
use shoal_api_types::swarm::{ReplicaPhase, ServiceExplanation};
use shoal_node_core_cluster::explain_at;
use shoal_tests_sim::plane::world::World;
use std::collections::BTreeSet;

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

/// An impossible update follows only a working one, because a rollback reaches no further.
fn disturb(world: &mut World, step: usize, failing: &mut BTreeSet<&str>) {
    let node = format!("n{}", world.dice.below(NODES) + 1);
    let (name, _) = SERVICES[world.dice.below(SERVICES.len())];
    let line = match world.dice.below(14) {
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
    };
    println!("{line}");
    perform(world, &line);
    let pause = world.dice.millis(0, 6_000);
    world.run(pause);
}

fn explain(world: &World, name: &str) -> ServiceExplanation {
    explain_at(&world.state, &world.service(name).unwrap(), world.now)
}

/// The commands for the replicas that do not run. A failed update comes first, since it is their cause.
fn remedies(world: &World, seed: u64) -> BTreeSet<String> {
    let of_service = |(name, _): (&str, &str)| {
        let found = explain(world, name);
        let down = found
            .replicas
            .iter()
            .find(|replica| replica.phase != ReplicaPhase::Running)?;
        let rollout = found.rollout.clone().unwrap_or_default();
        let remedy = [&rollout.remedy, &down.remedy]
            .into_iter()
            .find(|remedy| !remedy.is_empty());
        assert!(
            remedy.is_some(),
            "seed {seed}: no remedy for {down:?} in {rollout:?}"
        );
        remedy.cloned()
    };
    SERVICES.into_iter().filter_map(of_service).collect()
}

fn apply(world: &mut World, remedy: &str, round: usize) {
    let line = match remedy.split(' ').collect::<Vec<_>>()[1..] {
        ["node", "update", "--availability", "active", node] => format!("activate {node}"),
        ["service", "rollback", name] => format!("rollback {name}"),
        ["service", "update", "--force", name] => format!("update {name} force={round}"),
        _ => panic!("`{remedy}` repairs nothing"),
    };
    println!("{line}");
    perform(world, &line);
}

#[test]
fn each_replica_runs_or_names_a_remedy_that_works() {
    let mut applied = 0;
    for seed in seeds(12) {
        println!("seed {seed}");
        let (mut world, mut failing) = (unreliable(seed, NODES), BTreeSet::new());
        for (name, options) in SERVICES {
            let common = "parallelism=1 monitor=1s restart-delay=1s deadline=10s";
            perform(&mut world, &format!("create {name} {WORKING} {common} {options}"));
        }
        perform(&mut world, "run 2s");
        (0..20).for_each(|step| disturb(&mut world, step, &mut failing));
        for node in 1..=NODES {
            perform(&mut world, &format!("boot n{node}"));
            perform(&mut world, &format!("mend n{node}"));
        }
        for round in 1.. {
            perform(&mut world, "run 40s");
            let named = remedies(&world, seed);
            if named.is_empty() {
                break;
            }
            assert!(round <= 2 * NODES, "seed {seed}: {named:?} do not help");
            named.iter().for_each(|remedy| apply(&mut world, remedy, round));
            applied += named.len();
        }
        for (name, _) in SERVICES {
            let service = world.service(name).unwrap();
            let wanted = service.spec.mode.replicated.unwrap().replicas.unwrap() as usize;
            assert_eq!(world.running(&service.id), wanted, "seed {seed}: {name}");
        }
    }
    assert!(applied > 0, "no seed needed a remedy");
}
