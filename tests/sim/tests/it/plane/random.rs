//! Clusters that live through everything at once, from a seed. The invariants are checked at every log entry; here
//! stands what must be true once it is quiet again.

use super::conflicts::{is_strict, waiting_slots};
use shoal_api_types::swarm::ServiceCommand;
use shoal_node_core_cluster::secret_versions::is_earlier;
use shoal_raft_objects::node::Role;
use shoal_raft_objects::{Availability, NodeState, ServiceSpec, TaskState};
use shoal_tests_sim::plane::disk::mounts;
use shoal_tests_sim::plane::invariants::secret_versions_kept::is_needed;
use shoal_tests_sim::plane::story;
use shoal_tests_sim::plane::world::World;
use std::time::Duration;

fn spec(value: serde_json::Value) -> ServiceSpec {
    serde_json::from_value(value).unwrap()
}

pub(super) fn service(name: &str, image: &str, replicas: u64) -> ServiceSpec {
    spec(serde_json::json!({
        "Name": name,
        "TaskTemplate": {
            "ContainerSpec": {"Image": image},
            "RestartPolicy": {"Delay": 500_000_000},
        },
        "Mode": {"Replicated": {"Replicas": replicas}},
        "UpdateConfig": {"Parallelism": 2, "Monitor": 1_000_000_000, "FailureAction": "continue"},
    }))
}

/// Changes of a service, as stories write them.
const OPTIONS: [&str; 17] = [
    "constraint=node.id==typo deadline=5s",
    "constraint=node.id!=n1",
    "shoal.node-loss=wait",
    "shoal.node-loss=at-most-once",
    "shoal.node-loss=replace",
    "volume=data",
    "volume=data affinity=strict",
    "volume=other affinity=sticky",
    "volume=data{{.Task.Slot}}",
    "affinity=none",
    "cpus=3 order=start-first",
    "image=unhealthy deadline=3s",
    "image=slow deadline=6s",
    "cpus=9 deadline=2s",
    "cpus=0 ratio=0.4",
    "cpus=1 ratio=0",
    "rollback-order=start-first rollback-parallelism=2",
];

fn update(world: &mut World, service: &str, options: &str) {
    story::command(world, &format!("update {service} {options}"), &mut String::new());
}

/// One random thing that users, hosts or managers do.
pub(super) fn disturb(world: &mut World) {
    let nodes: Vec<String> = world.state.nodes().iter().map(|n| n.id.to_string()).collect();
    let node = world.dice.pick(&nodes).cloned().unwrap_or_default();
    let name = ["a", "b", "c", "g"][world.dice.below(4)];
    match world.dice.below(23) {
        0 | 1 => {
            let replicas = world.dice.below(12) as u64;
            world.change(name, |s| {
                if let Some(mode) = &mut s.spec.mode.replicated {
                    mode.replicas = Some(replicas);
                }
            });
        }
        2 | 3 => {
            let env = world.dice.below(1000);
            let image = ["web", "flaky", "crash:1", "broken", "web"][world.dice.below(5)];
            let order = ["stop-first", "stop-first", "start-first"][world.dice.below(3)];
            world.change(name, |s| {
                if let Some(container) = &mut s.spec.task_template.container_spec {
                    container.image = image.into();
                    container.env = vec![format!("N={env}")];
                }
                if let Some(config) = &mut s.spec.update_config {
                    config.order = order.into();
                    config.failure_action = ["continue", "rollback", "pause"][env % 3].into();
                    config.parallelism = (env % 4) as u64;
                }
            });
        }
        4 => world.change_node(&node, |n| n.spec.availability = Availability::Drain),
        5 => world.change_node(&node, |n| n.spec.availability = Availability::Pause),
        6 | 7 => world.change_node(&node, |n| n.spec.availability = Availability::Active),
        8 => world.kill(&node),
        9 => world.boot(&node),
        10 => world.disconnect(&node),
        11 => world.connect(&node),
        12 => world.change_leader(),
        13 => world.remove(name),
        14 => world.roll_back(name),
        15 => world.crash(name),
        16 => {
            let content = world.dice.below(6).to_string();
            world.deploy_secret("key", &content);
            update(world, name, "secret=key");
        }
        17..=19 => {
            let options = OPTIONS[world.dice.below(OPTIONS.len())];
            update(world, name, options);
        }
        20 => world.silence(&node),
        _ => {
            if world.service(name).is_none() {
                match name {
                    "g" => {
                        world.create(spec(serde_json::json!({
                            "Name": "g", "Mode": {"Global": {}},
                            "TaskTemplate": {"ContainerSpec": {"Image": "web"}},
                            "UpdateConfig": {"Parallelism": 1},
                        })));
                    }
                    _ => {
                        let replicas = world.dice.below(8) as u64;
                        let mut service = service(name, "web", replicas);
                        join_mesh(world, &mut service);
                        world.create(service);
                    }
                }
            }
        }
    }
}

/// Everything is mended and made to work, then there is time.
fn calm(world: &mut World) {
    let nodes: Vec<String> = world.state.nodes().iter().map(|n| n.id.to_string()).collect();
    for node in &nodes {
        world.boot(node);
        world.connect(node);
        world.change_node(node, |n| n.spec.availability = Availability::Active);
    }
    // Tasks that were lost with their hosts are reported now, and do not count against the last update.
    world.run(Duration::from_secs(5));
    for name in ["a", "b", "c", "g"] {
        // More would not all get an address.
        world.change(name, |s| {
            if let Some(mode) = &mut s.spec.mode.replicated {
                mode.replicas = mode.replicas.min(Some(7));
            }
            // A conflict must not bring back a spec that cannot run.
            if is_strict(s)
                && let Some(config) = &mut s.spec.update_config
                && config.failure_action == "rollback"
            {
                config.failure_action = "pause".into();
            }
        });
        // A change of the constraints alone would rightly leave tasks with their earlier spec.
        let options = format!(
            "image=web cpus=0 deadline=2m constraint=node.id!=typo force={}",
            world.entries
        );
        update(world, name, &options);
    }
    world.run(Duration::from_secs(240));
    // A replica with a conflict keeps its lane, and the others need their turn.
    update_conflicting(world, "parallelism=0");
    // The pause withdraws the successors of serving tasks. They are needed to tell whether its conflict is real.
    for name in ["a", "b", "c"] {
        // A crash of the old version pauses it again, so the second attempt stops that version.
        for stops in [false, true] {
            let status = world.service(name).and_then(|service| service.update_status);
            if !status.is_some_and(|status| status.message.contains("writes to volume")) {
                break;
            }
            if stops {
                world.command(name, ServiceCommand::Stop).unwrap();
                world.run(Duration::from_secs(10));
            }
            update(world, name, "parallelism=0 deadline=0");
            if stops {
                world.command(name, ServiceCommand::Start).unwrap();
            }
            world.run(Duration::from_secs(240));
        }
    }
}

/// Updates the services that have a real conflict over a volume. False if there are none.
fn update_conflicting(world: &mut World, options: &str) -> bool {
    let state = world.state.clone();
    let services = state.services().iter();
    let services: Vec<_> = services
        .filter(|s| !waiting_slots(&state, s).is_empty())
        .collect();
    for service in &services {
        update(world, &service.spec.name, options);
    }
    if !services.is_empty() {
        world.run(Duration::from_secs(240));
    }
    !services.is_empty()
}

/// Checks convergence, and that the remedy in a waiting task's message ends every wait. True if it was needed.
fn conclude(mut world: World, seed: u64) -> bool {
    converged(&world, seed);
    let had_conflict = update_conflicting(&mut world, "shoal.volumes.shared=true");
    for service in world.state.services().iter() {
        assert!(
            waiting_slots(&world.state, service).is_empty(),
            "seed {seed}: {}",
            tasks(&world)
        );
    }
    converged(&world, seed);
    had_conflict
}

/// All services and their tasks, to explain a failure.
fn tasks(world: &World) -> String {
    let mut out = String::new();
    for service in world.state.services().iter() {
        out += &format!("\n{:?} {:?}", service.spec.labels, service.update_status);
        let mut tasks: Vec<_> = world.state.tasks_of_service(&service.id).collect();
        tasks.sort_by_key(|t| (t.slot, t.meta.version));
        for t in tasks {
            let (name, state, err) = (&t.service.name, t.status.state, &t.status.err);
            let (ran, volumes) = (t.status.container.is_some(), mounts(t));
            out += &format!(
                "\n{name}.{} {} {state:?} ran={ran} {volumes:?} {err}",
                t.slot, t.node_id
            );
        }
    }
    out
}

fn converged(world: &World, seed: u64) {
    let nodes = world.state.nodes().len();
    for node in world.state.nodes().iter() {
        assert_eq!(node.status.state, NodeState::Ready, "seed {seed}: {}", node.id);
    }
    let mut total = 0;
    for service in world.state.services().iter() {
        let wanted = match &service.spec.mode.replicated {
            Some(mode) => mode.replicas.unwrap_or(1) as usize,
            None => nodes,
        };
        let waiting = waiting_slots(&world.state, service);
        let wanted = wanted - waiting.len();
        // A start-first update keeps the old task of a replica that waits.
        let (kept, running): (Vec<_>, Vec<_>) = world
            .state
            .tasks_of_service(&service.id)
            .filter(|t| t.desired == TaskState::Running && t.status.state == TaskState::Running)
            .partition(|t| waiting.contains(&t.slot));
        assert!(kept.len() <= waiting.len(), "seed {seed}: {}", tasks(world));
        assert_eq!(
            running.len(),
            wanted,
            "seed {seed}: {} of {}",
            service.spec.name,
            tasks(world)
        );
        assert!(
            running.iter().all(|t| *t.spec == service.spec.task_template),
            "seed {seed}: {} runs an old spec: {}",
            service.spec.name,
            tasks(world)
        );
        assert_eq!(
            world.running(&service.id),
            wanted + kept.len(),
            "seed {seed}: containers of {}",
            service.spec.name
        );
        let update = service.update_status.as_ref();
        // Only `calm` removes the deadline, after a pause for a conflict.
        let had_paused = service.spec.labels["shoal.update.progress-deadline"] == "0";
        assert!(
            update.is_none_or(|update| update.completed_at.is_some() || (!waiting.is_empty() && had_paused)),
            "seed {seed}: {update:?}"
        );
        total += wanted + kept.len();
    }
    let containers: usize = world.hosts.values().map(|h| h.agent.running().count()).sum();
    assert_eq!(
        containers, total,
        "seed {seed}: a container runs that nobody wants"
    );
    let orphans = world
        .state
        .tasks()
        .iter()
        .filter(|t| world.state.service(&t.service_id).is_none())
        .count();
    assert_eq!(orphans, 0, "seed {seed}: tasks outlived their service");
    for secret in world.state.secrets().iter() {
        let name = &secret.spec.annotations.name;
        assert!(
            !is_earlier(name) || is_needed(&world.state, secret.id.as_str()),
            "seed {seed}: {name} is kept for nothing"
        );
    }
}

/// Where there is a network, services are on it, and every other one is published on every node.
fn join_mesh(world: &World, spec: &mut ServiceSpec) {
    if world.state.network(&"mesh".into()).is_none() {
        return;
    }
    let on_mesh = serde_json::json!([{"Target": "mesh"}]);
    spec.task_template.networks = serde_json::from_value(on_mesh).unwrap();
    if spec.name == "a" {
        let published = serde_json::json!({"Ports": [{"TargetPort": 80}]});
        spec.endpoint_spec = serde_json::from_value(published).unwrap();
    }
}

fn live(seed: u64, steps: usize, jumble: usize) -> World {
    let mut world = World::new(seed, 5);
    world.jumble = jumble;
    // An audit costs more than all invariants together.
    world.audit_every = if steps > 1000 { 64 } else { 1 };
    if seed % 4 >= 2 {
        world.end_full_mesh();
    }
    // Two of three seeds have networks, so narrow that addresses come back soon and are short at times.
    if !seed.is_multiple_of(3) {
        world.network("ingress", "10.0.0.0/26", true);
        world.network("mesh", "10.0.1.0/27", false);
    }
    for mut spec in [service("a", "web", 5), service("b", "flaky", 3)] {
        join_mesh(&world, &mut spec);
        world.create(spec);
    }
    for step in 1..=steps {
        disturb(&mut world);
        let pause = world.dice.millis(0, 4_000);
        world.run(pause);
        if step.is_multiple_of(500) {
            calm(&mut world);
            converged(&world, seed);
        }
    }
    calm(&mut world);
    world
}

/// How many seeds a test lives through; `SHOAL_SEEDS` asks for more in a long run.
pub(super) fn seeds(usual: u64) -> std::ops::Range<u64> {
    0..asked("SHOAL_SEEDS", usual)
}

pub(super) fn asked(variable: &str, usual: u64) -> u64 {
    std::env::var(variable)
        .ok()
        .and_then(|n| n.parse().ok())
        .unwrap_or(usual)
}

#[test]
fn whatever_happens_the_cluster_comes_to_what_is_wanted() {
    let steps = asked("SHOAL_STEPS", 120) as usize;
    for seed in asked("SHOAL_FIRST_SEED", 0)..seeds(8).end {
        println!("seed {seed}");
        let world = live(seed, steps, if seed % 2 == 0 { 0 } else { 40 });
        conclude(world, seed);
    }
}

/// In seed 52, a replica restarts with a volume that neither spec of its service has.
#[test]
#[ignore = "takes a minute"]
fn long_random_runs_converge() {
    for seed in 50..56 {
        println!("seed {seed}");
        conclude(live(seed, 1001, if seed % 2 == 0 { 0 } else { 40 }), seed);
    }
}

/// Few short runs end with a strict service, so these end with two that need every node, or more.
#[test]
fn strict_replicas_wait_only_for_real_conflicts() {
    let mut conflicts = 0;
    for seed in asked("SHOAL_FIRST_SEED", 0)..seeds(6).end {
        let mut world = World::new(seed, 5);
        world.audit_every = 64;
        for image in ["flaky", "broken"] {
            for _ in 0..10 {
                disturb(&mut world);
                world.run(Duration::from_secs(1));
            }
            for (name, replicas) in [("a", 4), ("b", 1 + seed % 3)] {
                if world.service(name).is_none() {
                    world.create(service(name, image, 0));
                }
                let options = format!("image={image} replicas={replicas} volume=data affinity=strict");
                update(&mut world, name, &options);
            }
            world.run(Duration::from_secs(3));
        }
        calm(&mut world);
        conflicts += usize::from(conclude(world, seed));
    }
    assert!(
        conflicts > 0 || seeds(6).end != 6,
        "no default seed ends in a conflict"
    );
}

#[test]
fn the_same_seed_lives_the_same_life() {
    let trace = |seed| {
        let mut world = World::new(seed, 4);
        world.tracing = true;
        world.jumble = 30;
        world.create(service("a", "flaky", 6));
        for _ in 0..30 {
            disturb(&mut world);
            world.run(Duration::from_secs(2));
        }
        world.trace
    };
    let (first, second) = (trace(7), trace(7));
    assert!(first.len() > 100);
    assert_eq!(first, second);
    assert_ne!(first, trace(8));
}

#[test]
fn a_leader_that_remembers_nothing_finds_nothing_to_do() {
    for seed in seeds(6) {
        let mut world = live(seed, 30, 20);
        let entries = world.entries;
        world.change_leader();
        world.run(Duration::from_secs(10));
        assert_eq!(world.entries, entries, "seed {seed}: {:?}", world.trace);
    }
}

#[test]
fn a_stop_first_update_keeps_all_but_its_lanes_running() {
    for seed in seeds(6) {
        let (replicas, lanes) = (8, 1 + seed % 3);
        let mut world = World::new(seed, 4);
        let mut first = service("a", "web", replicas);
        first.update_config.as_mut().unwrap().parallelism = lanes;
        let id = world.create(first);
        world.run(Duration::from_secs(2));
        world.change("a", |s| {
            let container = s.spec.task_template.container_spec.as_mut().unwrap();
            container.env = vec!["NEW=1".into()];
        });
        let floor = (replicas - lanes) as usize;
        let done = world.run_until(Duration::from_secs(60), |world| {
            let running = world.running(&id);
            assert!(
                running >= floor,
                "seed {seed}: {running} run, at least {floor} should"
            );
            world
                .service("a")
                .and_then(|s| s.update_status)
                .is_some_and(|s| s.state == shoal_raft_objects::service::UpdateState::Completed)
        });
        assert!(done.is_some(), "seed {seed}: the update never ended");
    }
}

#[test]
fn as_many_tasks_as_nodes_are_one_on_each() {
    let mut world = World::new(3, 0);
    for n in 0..300 {
        world.join(&format!("n{n:04}"), Role::Worker);
    }
    world.settle();
    let id = world.create(service("a", "web", 300));
    let took = world.run_until(Duration::from_secs(5), |world| world.running(&id) == 300);
    assert!(took.is_some());
    for node in world.state.nodes().iter() {
        assert_eq!(world.state.tasks_of_node(&node.id).count(), 1);
    }
}
