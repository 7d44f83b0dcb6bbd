//! The orchestrator's response to nodes that are silent, dead or faulty. Nodes n1 to n3 are managers.

use super::random::{seeds, service};
use super::{perform, unreliable, watch};
use shoal_node_core_cluster::orchestrator::runs;
use shoal_raft_objects::{Condition, ConditionKind, HoldReason, TaskId, TaskState};
use shoal_tests_sim::plane::world::World;
use std::collections::BTreeSet;

/// Performs commands that are separated by semicolons.
pub(super) fn play(world: &mut World, commands: &str) {
    commands.split(';').for_each(|line| perform(world, line));
}

pub(super) fn cluster(nodes: usize, commands: &str) -> World {
    let mut world = World::new(1, nodes);
    play(&mut world, commands);
    world
}

/// The containers that really run.
pub(super) fn containers(world: &World) -> BTreeSet<TaskId> {
    world
        .hosts
        .values()
        .flat_map(|host| host.agent.running())
        .cloned()
        .collect()
}

pub(super) fn spread(world: &World) -> Vec<usize> {
    world
        .hosts
        .values()
        .map(|host| host.agent.running().count())
        .collect()
}

pub(super) fn hold(world: &World, node: &str) -> Option<HoldReason> {
    world
        .state
        .node(&node.into())
        .unwrap()
        .hold()
        .map(|hold| hold.reason)
}

pub(super) fn report(world: &mut World, node: &str, kind: ConditionKind) {
    let message = String::new();
    world.redescribe(node, |node| {
        node.description.conditions = vec![Condition { kind, message }]
    });
}

fn never_two(world: &mut World, seconds: usize) {
    watch(world, seconds, |world| {
        assert!(containers(world).len() <= 1, "{:?}", spread(world))
    });
}

#[test]
fn a_returning_node_keeps_tasks_without_a_running_replacement() {
    for options in [
        "volume=data",
        "mode=global",
        "constraint=node.hostname==n1",
        "image=slow",
        "volume=data restart=none",
    ] {
        for seed in seeds(3) {
            let mut world = unreliable(seed, 3);
            play(&mut world, &format!("create db {options}; run 15s"));
            let before = containers(&world);
            assert_eq!(spread(&world)[0], 1);
            for _ in 0..3 {
                play(&mut world, "cut n1; run 9s; mend n1; run 15s");
                assert_eq!(containers(&world), before, "{options}, seed {seed}");
                assert_eq!(world.state.tasks().len(), before.len(), "{options}, seed {seed}");
            }
        }
    }
}

#[test]
fn a_silent_daemon_delays_replacement_by_a_minute() {
    let mut world = cluster(
        3,
        "create web replicas=3; run 2s; silence n2; run 30s; leader; run 30s",
    );
    assert_eq!(hold(&world, "n2"), Some(HoldReason::HostResponds));
    assert_eq!(spread(&world), [1, 1, 1]);
    play(&mut world, "run 6s");
    assert_eq!(spread(&world), [2, 1, 1]);
    play(&mut world, "mend n2; run 2s");
    assert_eq!(spread(&world), [2, 0, 1]);
}

#[test]
fn a_dying_host_or_a_drain_ends_the_hold() {
    for end in ["kill n2", "drain n2"] {
        let mut world = cluster(3, "create web replicas=3; run 2s; silence n2; run 10s");
        play(&mut world, &format!("{end}; run 5s"));
        assert_eq!(spread(&world)[0], 2, "{end}");
    }
}

#[test]
fn an_update_postpones_replicas_on_a_held_node() {
    let mut world = cluster(3, "create web; run 2s; silence n1; run 6s");
    let before = containers(&world);
    play(&mut world, "update web env=A=1; run 20s");
    assert_eq!(containers(&world), before);
    play(&mut world, "mend n1");
    never_two(&mut world, 5);
    assert_eq!(containers(&world).difference(&before).count(), 1);
}

#[test]
fn scaling_down_removes_replicas_of_a_down_node_first() {
    let world = cluster(
        3,
        "create db replicas=2 shoal.node-loss=wait; run 2s; kill n1; run 6s; update db replicas=1; run 2s",
    );
    assert_eq!(spread(&world), [0, 1, 0]);
}

#[test]
fn mass_silence_delays_and_then_paces_replacement() {
    let mut world = cluster(
        6,
        "create web replicas=6; run 2s; kill n4; run 1s; kill n5; kill n6; run 30s; leader; run 30s",
    );
    assert_eq!(hold(&world, "n4"), Some(HoldReason::MassSilence));
    for running in 3..=6 {
        assert_eq!(containers(&world).len(), running);
        play(&mut world, "run 4500ms");
    }
}

#[test]
fn one_of_two_workers_is_replaced_at_full_speed() {
    let mut world = cluster(5, "create web replicas=5; run 2s");
    for node in ["n4", "n5"] {
        play(&mut world, &format!("kill {node}; run 4500ms"));
        assert_eq!(containers(&world).len(), 5);
    }
}

#[test]
fn replicas_stay_spread_after_a_cold_start() {
    let mut world = cluster(
        5,
        "create web replicas=10; run 2s; kill n1; kill n2; kill n3; kill n4; kill n5; boot n1; boot n2",
    );
    world.start_cold();
    play(&mut world, "run 7s; boot n3; run 7s; boot n4; run 7s");
    assert_eq!(hold(&world, "n5"), Some(HoldReason::ColdStart));
    play(&mut world, "boot n5; run 10s");
    assert_eq!(spread(&world), [2; 5]);
}

#[test]
fn a_successor_waits_for_a_slow_stop() {
    for change in [
        "drain n1",
        "update db constraint=node.hostname==n2",
        "update db env=A=1",
    ] {
        let mut world = cluster(3, &format!("create db image=lingering; run 2s; {change}"));
        never_two(&mut world, 10);
        assert_eq!(containers(&world).len(), 1, "{change}");
    }
}

#[test]
fn a_returning_node_stops_before_it_starts() {
    for absence in [
        "cut n1; run 6s; update db env=A=1; run 2m",
        "cut n1; update db env=A=1; run 2m",
        "cut n1; run 6s; update db replicas=0; update db replicas=1",
        "cut n1; run 6s; drain n1; run 1s; activate n1",
    ] {
        let mut world = cluster(
            3,
            "create db replicas=1 image=lingering constraint=node.hostname==n1; run 2s",
        );
        let before = containers(&world);
        play(&mut world, &format!("{absence}; mend n1"));
        never_two(&mut world, 10);
        assert_eq!(containers(&world).difference(&before).count(), 1, "{absence}");
    }
}

#[test]
fn a_task_runs_until_no_node_routes_to_it() {
    let mut world = World::new(1, 3);
    world.network("ingress", "10.0.0.0/24", true);
    let mut spec = service("web", "web", 1);
    spec.endpoint_spec = serde_json::from_value(serde_json::json!({"Ports": [{"TargetPort": 80}]})).unwrap();
    world.create(spec);
    play(&mut world, "run 2s; cut n3; update web replicas=0; run 2s");
    assert_eq!(spread(&world), [1, 0, 0]);
    play(&mut world, "mend n3; run 1s");
    assert_eq!(spread(&world), [0, 0, 0]);
}

#[test]
fn a_paused_update_does_not_spread_to_lost_tasks() {
    for loss in ["kill n2; kill n3; run 2m", "drain n2", "kill n2; boot n2"] {
        let mut world = cluster(
            3,
            "create web replicas=3; run 2s; update web image=broken; run 10s",
        );
        assert_eq!(spread(&world), [1, 1, 1]);
        play(&mut world, &format!("{loss}; run 20s"));
        assert_eq!(containers(&world).len(), 3, "{loss}");
    }
}

#[test]
fn a_job_on_a_lost_node_runs_once() {
    for options in ["job=1", "mode=global-job", "job=1 shoal.cron=0~0~1~1~*"] {
        for absence in ["7s", "20s"] {
            let mut world = cluster(
                3,
                &format!("create job {options} image=once:12 constraint=node.hostname==n1"),
            );
            if options.contains("cron") {
                world.run_job("job").unwrap();
            }
            play(
                &mut world,
                &format!("run 1s; cut n1; run {absence}; mend n1; run 30s"),
            );
            let states: Vec<_> = world.state.tasks().iter().map(|task| task.status.state).collect();
            assert_eq!(states, [TaskState::Complete], "{options}, {absence}");
            let run = runs::current(&world.state, &world.service("job").unwrap()).unwrap();
            assert_eq!(run.state.name(), "completed", "{options}, {absence}");
        }
    }
}

#[test]
fn the_wait_policy_keeps_a_replica_on_its_node() {
    let mut world = cluster(
        3,
        "pause n1; create db shoal.node-loss=wait; run 2s; activate n1; kill n2; run 10m",
    );
    assert_eq!(spread(&world), [0, 0, 0]);
    play(&mut world, "boot n2; run 10s");
    assert_eq!(spread(&world), [0, 1, 0]);
    play(&mut world, "kill n2; run 10s; drain n2; run 1s");
    assert_eq!(spread(&world), [1, 0, 0]);
}

#[test]
fn an_at_most_once_replica_never_runs_twice() {
    const CREATE: &str =
        "create db replicas=1 image=lingering shoal.node-loss=at-most-once shoal.node-loss.lease=8s";
    for seed in seeds(20) {
        println!("seed {seed}");
        let mut world = unreliable(seed, 4);
        play(&mut world, CREATE);
        for step in 0..40 {
            let owner = world
                .hosts
                .iter()
                .find(|(_, host)| host.agent.running().count() > 0);
            let owner = owner.map_or("n1".into(), |(id, _)| id.to_string());
            let any = format!("n{}", world.dice.below(4) + 1);
            let command = match world.dice.below(12) {
                0 | 1 => format!("cut {owner}"),
                2 => format!("silence {owner}"),
                3 => format!("drain {owner}"),
                4 => format!("update db env=N={step}"),
                5 => "update db replicas=0; update db replicas=1".into(),
                6 => format!("rm db; {CREATE}"),
                7 => "leader".into(),
                _ => format!("mend {any}; activate {any}"),
            };
            play(&mut world, &command);
            let seconds = world.dice.below(14);
            never_two(&mut world, seconds);
        }
        (1..=4).for_each(|n| play(&mut world, &format!("mend n{n}; activate n{n}")));
        never_two(&mut world, 30);
        assert_eq!(containers(&world).len(), 1);
    }
}

#[test]
fn a_lease_outlasts_a_shorter_absence() {
    let mut world = cluster(3, "create db shoal.node-loss=at-most-once restart=none; run 2s");
    let before = containers(&world);
    play(&mut world, "cut n1; run 25s; mend n1; run 60s");
    assert_eq!(containers(&world), before);
    play(&mut world, "cut n1; run 38s");
    assert_eq!(spread(&world), [0, 1, 0]);
    play(&mut world, "rmnode n2; run 30s");
    assert_eq!(spread(&world), [0, 0]);
    play(&mut world, "run 4s");
    assert_eq!(spread(&world), [0, 1]);
}

#[test]
fn nodes_with_conditions_are_avoided() {
    let mut world = World::new(1, 3);
    report(&mut world, "n1", ConditionKind::DiskFull);
    report(&mut world, "n2", ConditionKind::MemoryPressure);
    play(&mut world, "create web replicas=3; run 1s");
    assert_eq!(spread(&world), [0, 0, 3]);
    play(&mut world, "drain n3; run 6s");
    assert_eq!(spread(&world), [0, 3, 0]);
}

#[test]
fn a_disk_fault_uses_no_restart_attempt() {
    let mut world = cluster(3, "create web image=slow attempts=1; run 1s");
    report(&mut world, "n1", ConditionKind::DiskHung);
    play(&mut world, "run 12s");
    report(&mut world, "n2", ConditionKind::DiskFull);
    play(&mut world, "run 2s");
    assert_eq!(spread(&world), [0, 1, 0]);
    play(&mut world, "crash web; run 12s");
    assert_eq!(spread(&world), [0, 0, 1]);
    assert!(world.state.tasks().iter().all(|task| task.restarts == 0));
}

#[test]
fn a_full_disk_does_not_forbid_the_only_node() {
    for options in [
        "mode=global",
        "volume=data",
        "constraint=node.hostname==n1",
        "shoal.node-loss=wait",
    ] {
        let mut world = cluster(3, &format!("create db attempts=1 {options}; run 2s"));
        report(&mut world, "n1", ConditionKind::DiskFull);
        for expected in [1, 1, 0] {
            play(&mut world, "crash db; run 7s");
            assert_eq!(spread(&world)[0], expected, "{options}");
        }
    }
}

#[test]
fn a_replica_that_may_not_restart_waits_for_its_node() {
    let mut world = cluster(2, "create once restart=none; run 2s; cut n1; run 300s");
    assert_eq!(spread(&world), [1, 0]);
    play(&mut world, "kill n1; drain n1; run 2s");
    assert_eq!(spread(&world), [0, 1]);
}

#[test]
fn a_retry_prefers_another_node() {
    for image in ["broken", "crash"] {
        let world = cluster(3, &format!("create web image={image} attempts=1; run 20s"));
        let nodes: BTreeSet<_> = world.state.tasks().iter().map(|task| &task.node_id).collect();
        assert_eq!(nodes.len(), 2, "{image}");
    }
}

#[test]
fn the_wait_policy_holds_through_changes_of_the_service() {
    const CREATE: &str = "create db replicas=1 image=lingering shoal.node-loss=wait";
    let recreate = format!("rm db; {CREATE}");
    for change in [
        "update db env=A=1",
        "update db replicas=0; update db replicas=1",
        &recreate,
    ] {
        for (end, expected) in [
            ("mend n2", [0, 1, 0]),
            ("kill n2; drain n2", [1, 0, 0]),
            ("kill n2; update db shoal.node-loss=replace", [1, 0, 0]),
        ] {
            let mut world = cluster(
                3,
                &format!("pause n1; {CREATE}; run 2s; activate n1; cut n2; run 6s; {change}"),
            );
            never_two(&mut world, 90);
            play(&mut world, end);
            never_two(&mut world, 10);
            assert_eq!(spread(&world), expected, "{change}; {end}");
        }
    }
}

#[test]
fn at_most_once_holds_across_a_change_of_mode() {
    const CREATE: &str = "create db shoal.node-loss=at-most-once";
    let mut world = cluster(
        3,
        &format!("{CREATE}; run 2s; cut n1; rm db; {CREATE} mode=global constraint=node.hostname==n3"),
    );
    never_two(&mut world, 40);
    assert_eq!(spread(&world), [0, 0, 1]);
}

#[test]
fn an_update_stops_no_task_that_a_full_disk_would_block() {
    for options in [
        "mode=global",
        "volume=data",
        "constraint=node.hostname==n1",
        "shoal.node-loss=wait",
    ] {
        let mut world = cluster(3, &format!("create db {options}; run 2s"));
        let before = containers(&world);
        report(&mut world, "n1", ConditionKind::DiskFull);
        play(&mut world, "update db env=A=1; run 30s");
        assert_eq!(containers(&world).intersection(&before).count(), 1, "{options}");
        world.redescribe("n1", |node| node.description.conditions.clear());
        play(&mut world, "run 10s");
        assert_eq!(
            containers(&world).difference(&before).count(),
            before.len(),
            "{options}"
        );
    }
}

#[test]
fn a_global_update_stays_open_for_a_held_node() {
    let is_complete = |world: &World| {
        world
            .service("g")
            .unwrap()
            .update_status
            .unwrap()
            .completed_at
            .is_some()
    };
    let mut world = cluster(
        3,
        "create g mode=global; run 2s; silence n2; run 6s; update g env=A=1; run 30s",
    );
    assert!(!is_complete(&world));
    play(&mut world, "mend n2; run 10s");
    assert!(is_complete(&world));
}

#[test]
fn a_job_without_retries_has_no_outcome_while_its_node_is_down() {
    let outcome = |world: &World| {
        runs::current(&world.state, &world.service("job").unwrap())
            .unwrap()
            .state
            .name()
    };
    for (end, expected) in [("mend n1", "completed"), ("drain n1", "failed")] {
        let mut world = cluster(
            3,
            "create job job=1 restart=none image=once:12; run 1s; cut n1; run 20s",
        );
        assert_eq!(outcome(&world), "running");
        play(&mut world, &format!("{end}; run 2s"));
        assert_eq!(outcome(&world), expected);
    }
}
