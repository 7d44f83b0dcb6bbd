//! A version that works nowhere costs no more replicas than the update's parallelism, whatever else happens meanwhile.

use super::fetch_ahead::{deploy, message, play, running};
use super::node_loss::report;
use super::random::asked;
use super::repeated_updates::working;
use super::{unreliable, watch};
use shoal_raft_objects::ConditionKind::DiskFull;
use shoal_raft_objects::{TaskState, Write, image_of};
use shoal_tests_sim::plane::story::command;
use shoal_tests_sim::plane::world::World;

const NODES: usize = 3;
const KINDS: [&str; 9] = [
    "replicas=2 attempts=1",
    "mode=global constraint=node.id==n1",
    "replicas=1",
    "replicas=2",
    "replicas=3",
    "replicas=3 shoal.node-loss=wait",
    "replicas=2 volume=data{{.Task.Slot}}",
    "replicas=3 port=80",
    "mode=global",
];
const BAD: [&str; 7] = [
    "image=crash",
    "image=crash:1",
    "image=unhealthy",
    "image=unhealthy constraint=node.id!=n1",
    "image=unstartable",
    "image=broken",
    "image=crash cpus=99",
];

fn pick<'a>(world: &mut World, from: &[&'a str]) -> &'a str {
    from[world.dice.below(from.len())]
}

fn disturbance(world: &mut World, step: usize, is_global: bool, action: &str) -> String {
    let node = format!("n{}", world.dice.below(NODES) + 1);
    match world.dice.below(13) {
        0 => "leader".into(),
        1 => "crash web".into(),
        2 if !is_global => format!("update web replicas={}", world.dice.below(NODES) + 1),
        3 => format!("update web shoal.note={step}"),
        // A rollback would return to the first bad version, as in Docker, if that had no time to fail.
        4 if !is_global && action == "pause" => format!("update web {} env=N={step}", pick(world, &BAD)),
        _ => {
            let (fault, repair) = [
                ("kill", "boot"),
                ("cut", "mend"),
                ("silence", "mend"),
                ("drain", "activate"),
                ("fill", "free"),
            ][world.dice.below(5)];
            format!("{fault} {node}; run {}s; {repair} {node}", world.dice.below(15))
        }
    }
}

fn act(world: &mut World, story: &mut String, lines: &str) {
    *story += &format!("{lines}\n");
    for line in lines.split("; ") {
        match line.split_once(' ') {
            Some(("fill", node)) => report(world, node, DiskFull),
            Some(("free", node)) => world.redescribe(node, |node| node.description.conditions.clear()),
            _ => play(world, line),
        }
    }
}

fn image(world: &World) -> String {
    image_of(&world.service("web").unwrap().spec.task_template).into()
}

/// The story of a failure.
fn live(seed: u64) -> Option<String> {
    let (world, mut story) = (&mut unreliable(seed, NODES), format!("seed {seed}\n"));
    world.tracing = asked("SHOAL_SEEDS", 0) == 1;
    let kind = pick(world, &KINDS);
    let (order, action) = (
        pick(world, &["stop-first", "start-first"]),
        pick(world, &["pause", "pause", "rollback"]),
    );
    let is_global = kind.starts_with("mode=global");
    let nodes = if kind.contains("n1") { 1 } else { NODES };
    let policy = format!("order={order} action={action} parallelism=1 delay=3s monitor=5s deadline=30s");
    let create = format!("create web {kind} restart-delay=1s {policy}; run 10s");
    act(world, &mut story, &create);
    // A new constraint scales a global service down.
    let bad = Some(pick(world, &BAD)).filter(|bad| !(kind == "mode=global" && bad.contains("constraint")));
    act(world, &mut story, &format!("update web {}", bad?));
    let wanted = |world: &World| {
        let mode = world.service("web").unwrap().spec.mode;
        mode.replicated
            .map_or(nodes, |mode| mode.replicas.unwrap() as usize)
    };
    let overlaps = order == "start-first" && !["volume", "port"].iter().any(|word| kind.contains(word));
    let lanes = usize::from(!overlaps && action == "pause");
    // Added replicas get the service's version.
    let mut least = wanted(world) - lanes;
    for step in 0..=world.dice.below(asked("SHOAL_STEPS", 3) as usize) {
        // A task whose node falls silent before its crash counts as running.
        let soonest = if image(world) == "crash:1" { 1500 } else { 0 };
        let pause = soonest + world.dice.below(8000);
        let lines = format!("run {pause}ms; {}", disturbance(world, step, is_global, action));
        // A replica returns only once beside its successor, and may have only one attempt.
        let ends_tasks = |text: &str| text.contains("crash web") || text.contains("kill");
        // One that is down during a change is the first to be updated.
        let is_early = lines.contains("update") && pause < 2000 && story.ends_with("crash web\n");
        if is_early
            || (nodes == 1 && lines.contains("drain n1"))
            || (ends_tasks(&lines) && ends_tasks(&story))
        {
            continue;
        }
        act(world, &mut story, &lines);
        // Another version has its own lane.
        least = least.saturating_sub(lanes * usize::from(lines.contains("image")));
        least = least.min(wanted(world) - lanes);
    }
    play(world, "run 3m");
    // A change during a rollback continues it as an update.
    if working(world) >= least && (message(world) != "update completed" || image(world) == "web") {
        return None;
    }
    story += &format!("{} of {least} work: {}\n", working(world), message(world));
    command(world, "ps web", &mut story);
    command(world, "trace", &mut story);
    Some(story)
}

#[test]
fn a_bad_version_stays_within_the_parallelism() {
    let (first, count) = (asked("SHOAL_FIRST_SEED", 0), asked("SHOAL_SEEDS", 200));
    let mut failures: Vec<_> = (first..first + count).filter_map(live).collect();
    failures.sort_by_key(String::len);
    assert!(
        failures.is_empty(),
        "{} of {count} seeds failed:\n{}",
        failures.len(),
        failures[..failures.len().min(asked("SHOAL_SHOWN", 3) as usize)].join("\n")
    );
}

#[test]
fn only_a_forced_update_tries_a_vanished_version_on_the_last_replica() {
    for (options, bad, changes) in [
        ("replicas=3", "unhealthy", "update web replicas=1"),
        ("replicas=2 deadline=5s", "unhealthy", "update web replicas=1"),
        (
            "replicas=2",
            "crash",
            "update web replicas=1; run 4s; update web replicas=2",
        ),
        (
            "replicas=2",
            "crash",
            "update web replicas=1; run 4s; update web shoal.note=1",
        ),
        ("replicas=2 attempts=1", "crash", "update web shoal.note=1"),
        ("replicas=2 restart=none", "crash", "update web replicas=3"),
        ("replicas=2 restart=none", "crash", "update web"),
    ] {
        let mut world = deploy(World::new(1, 3), &format!("{options} delay=2s"));
        play(
            &mut world,
            &format!("update web image={bad}; run 20s; {changes}; run 60s"),
        );
        assert_eq!(working(&world), 1, "{options}: {changes}");
        assert!(
            message(&world).starts_with("update paused"),
            "{options}: {changes}"
        );
    }
    let mut world = deploy(World::new(1, 3), "replicas=2");
    play(
        &mut world,
        "update web image=unhealthy; run 5s; update web replicas=1; run 5s",
    );
    assert!(
        message(&world).contains("`shoal service update --force web`"),
        "{}",
        message(&world)
    );
    play(&mut world, "update web replicas=1; run 5s");
    assert_eq!(working(&world), 1);
    play(&mut world, "update web force=1; run 5s");
    assert_eq!((working(&world), &*message(&world)), (0, "update in progress"));
}

#[test]
fn a_resumed_update_pauses_again_if_its_only_replica_still_crashes() {
    let mut world = deploy(World::new(1, 3), "replicas=1");
    play(&mut world, "update web image=crash; run 20s");
    play(&mut world, "update web shoal.note=1; run 60s");
    assert!(
        message(&world).starts_with("update paused"),
        "{}",
        message(&world)
    );
}

#[test]
fn a_global_service_leaves_its_node_only_for_a_task_that_works() {
    for action in ["pause", "rollback"] {
        for bad in ["broken", "crash:1", "unhealthy"] {
            let options =
                format!("mode=global constraint=node.id==n1 monitor=3s deadline=9s action={action}");
            let mut world = deploy(World::new(1, 3), &options);
            play(
                &mut world,
                &format!("update web constraint=node.id==n2 image={bad}"),
            );
            watch(&mut world, 60, |world| {
                assert_eq!(working(world), 1, "{action}: {bad}")
            });
            let expected = if action == "pause" {
                "update paused"
            } else {
                "rollback completed"
            };
            assert!(
                message(&world).starts_with(expected),
                "{bad}: {}",
                message(&world)
            );
            play(&mut world, "crash web; run 20s");
            assert_eq!(working(&world), 1, "{action}: {bad}");
            play(&mut world, "update web constraint=node.id==n2 image=two");
            watch(&mut world, 30, |world| {
                assert!(running(world) > 0, "{action}: {bad}")
            });
            assert_eq!((working(&world), running(&world)), (0, 1), "{action}: {bad}");
            assert_eq!(message(&world), "update completed");
        }
    }
}

#[test]
fn a_global_update_awaits_the_node_of_its_only_new_task_until_the_deadline() {
    let mut world = deploy(World::new(1, 2), "mode=global deadline=60s");
    play(&mut world, "update web image=unhealthy; run 4s; kill n1; run 30s");
    assert_eq!((working(&world), &*message(&world)), (1, "update in progress"));
    play(&mut world, "run 60s");
    assert_eq!(working(&world), 1);
    assert!(message(&world).contains("node n1 is down"), "{}", message(&world));
    play(&mut world, "update web image=two; run 30s");
    assert_eq!(message(&world), "update completed");
}

#[test]
fn a_replica_that_is_lost_beside_its_unproven_successor_returns_with_its_version() {
    for successor in ["activate n2; pause n1", "leader"] {
        let mut world = World::new(1, 2);
        play(&mut world, "pause n2");
        let mut world = deploy(world, "replicas=1 order=start-first deadline=30s");
        play(
            &mut world,
            &format!("{successor}; update web image=unhealthy; run 4s"),
        );
        play(&mut world, "activate n2; kill n1; run 8s");
        assert_eq!(working(&world), 1, "{successor}");
        play(&mut world, "run 60s");
        assert_eq!(working(&world), 1, "{successor}");
    }
}

#[test]
fn a_replica_that_fails_together_with_its_successor_returns_with_its_version() {
    let mut world = deploy(World::new(1, 3), "replicas=2 order=start-first deadline=9s");
    play(&mut world, "update web image=unhealthy; run 40s");
    assert!(message(&world).starts_with("update paused"));
    let second_replica = |world: &World| -> Vec<_> {
        let tasks = world.state.tasks().iter();
        let started = tasks.filter(|task| task.slot == 2 && task.desired == TaskState::Running);
        started.cloned().collect()
    };
    let node = second_replica(&world)[0].node_id.clone();
    play(&mut world, &format!("drain {node}"));
    let mut moments = (0..1000).map(|_| {
        play(&mut world, "run 1ms");
        second_replica(&world)
    });
    let pair = moments.find(|tasks| tasks.len() == 2).unwrap();
    // One write, so that the leader sees both failures in the same step.
    let failures = pair.iter().map(|task| {
        let (task, mut status) = (task.id.clone(), task.status.clone());
        status.state = TaskState::Failed;
        Write::Status { task, status }
    });
    world.must(failures.collect());
    play(&mut world, "run 60s");
    assert_eq!(working(&world), 2);
}

#[test]
fn a_global_service_with_data_changes_its_node_without_a_second_writer() {
    for options in ["volume=data", "shoal.node-loss=wait", "restart=none"] {
        let options = format!("mode=global image=lingering constraint=node.id==n1 deadline=20s {options}");
        for (change, expected, node) in [
            ("image=slow", "update completed", "n2"),
            ("image=broken", "update paused", "n1"),
            ("cpus=99", "update paused", "n1"),
        ] {
            let mut world = deploy(World::new(1, 3), &options);
            play(&mut world, &format!("update web constraint=node.id==n2 {change}"));
            watch(&mut world, 60, |world| {
                assert!(running(world) < 2, "{options}: {change}")
            });
            assert!(
                message(&world).starts_with(expected),
                "{options}: {change}: {}",
                message(&world)
            );
            assert_eq!(
                world.hosts[&node.into()].agent.running().count(),
                1,
                "{options}: {change}"
            );
        }
    }
}

#[test]
fn a_bad_version_that_shifts_a_global_service_stops_no_task() {
    for bad in ["crash", "broken", "unhealthy"] {
        let mut world = deploy(
            World::new(1, 3),
            "mode=global constraint=node.id!=n1 delay=1s deadline=9s",
        );
        play(
            &mut world,
            &format!("update web constraint=node.id!=n3 image={bad}"),
        );
        watch(&mut world, 60, |world| assert_eq!(working(world), 2, "{bad}"));
        play(&mut world, "update web image=two; run 30s");
        assert_eq!((working(&world), running(&world)), (0, 2), "{bad}");
    }
}

#[test]
fn later_changes_keep_a_global_service_whose_move_has_failed() {
    for (action, expected) in [("pause", "update paused"), ("continue", "update completed")] {
        for bad in ["crash", "broken"] {
            let mut world = deploy(
                World::new(1, 3),
                &format!("mode=global constraint=node.id==n1 action={action}"),
            );
            play(
                &mut world,
                &format!("update web constraint=node.id==n2 image={bad}; run 20s"),
            );
            play(
                &mut world,
                "update web shoal.note=1; run 20s; label n1 a=b; run 20s",
            );
            assert_eq!(working(&world), 1, "{action}: {bad}");
            assert!(
                message(&world).starts_with(expected),
                "{bad}: {}",
                message(&world)
            );
        }
    }
}

#[test]
fn an_update_continues_through_a_scaling_that_leaves_two_replicas() {
    let mut world = deploy(World::new(1, 3), "replicas=3");
    play(
        &mut world,
        "update web image=unhealthy; run 2s; update web replicas=2; run 5s",
    );
    assert_eq!((working(&world), &*message(&world)), (1, "update in progress"));
}

#[test]
fn bad_versions_in_quick_succession_take_the_same_replica() {
    let mut world = deploy(World::new(1, 3), "replicas=2 delay=3s monitor=5s");
    play(
        &mut world,
        "update web replicas=3; run 10s; update web image=crash:2; run 1s",
    );
    for round in 0..8 {
        play(
            &mut world,
            &format!("update web env=A={round} replicas={}; run 700ms", 2 + round % 2),
        );
        assert!(working(&world) > 0, "{round}");
    }
}
