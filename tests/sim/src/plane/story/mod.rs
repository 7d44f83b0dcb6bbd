//! Stories: commands in, text out.
//!
//! A story file holds blocks of commands, each followed by `----` and by what they print, up to an empty line.

mod options;
mod views;

use crate::plane::world::World;
use options::options;
use serde_json::json;
use shoal_raft_objects::node::{GenericResource, Role};
use shoal_raft_objects::{Availability, Node, ServiceSpec, VolumeStorage, held_image, held_volume};
use std::fmt::Write as _;
use std::time::Duration;
use views::{explain, nodes, ps, secrets, settled, spread, status, why};

/// Plays a whole story and answers it with the outputs that really came.
pub fn play(story: &str) -> String {
    let mut world = World::new(1, 3);
    let mut out = String::new();
    for block in story
        .split("\n\n")
        .map(str::trim)
        .filter(|block| !block.is_empty())
    {
        let commands = block.split("\n----").next().unwrap_or_default();
        let _ = writeln!(out, "{commands}");
        if commands.lines().all(|line| line.starts_with('#')) {
            out.push('\n');
            continue;
        }
        out.push_str("----\n");
        for line in commands.lines().filter(|line| !line.starts_with('#')) {
            command(&mut world, line, &mut out);
        }
        out.push('\n');
    }
    out
}

/// Carries out one line of a story.
pub fn command(world: &mut World, line: &str, out: &mut String) {
    let words: Vec<&str> = line.split_whitespace().collect();
    let Some((verb, rest)) = words.split_first() else {
        return;
    };
    let name = rest.first().copied().unwrap_or_default();
    match *verb {
        "cluster" => *world = World::new(number(rest.get(1)).max(1), number(Some(&name)) as usize),
        "join" => world.join(name, Role::Worker),
        "create" => {
            let mut spec = json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "web"}}});
            options(&world.state, &mut spec, &rest[1..]);
            let spec: ServiceSpec = serde_json::from_value(spec).expect("a spec from options");
            world.create(spec);
            world.settle();
        }
        "update" => {
            let state = world.state.clone();
            world.change(name, |service| {
                let mut spec = serde_json::to_value(&service.spec).expect("a spec is JSON");
                options(&state, &mut spec, &rest[1..]);
                service.spec = serde_json::from_value(spec).expect("a spec from options");
            });
            world.settle();
        }
        "rollback" => world.roll_back(name),
        "start" => {
            let _ = writeln!(out, "{:?}", world.run_job(name));
        }
        "rebalance" => {
            let _ = writeln!(out, "{:?}", world.rebalance(name));
        }
        "clock-ahead" => world.wall_error = duration(name).as_nanos() as i64,
        "runs" => views::runs(world, name, out),
        "crash" => world.crash(name),
        "secret" => world.deploy_secret(name, rest[1]),
        "rm" => world.remove(name),
        "rmnode" => world.remove_node(name),
        "run" => world.run(duration(name)),
        "kill" => world.kill(name),
        "boot" => world.boot(name),
        "cut" => world.disconnect(name),
        "silence" => world.silence(name),
        "mend" => world.connect(name),
        "leader" => world.change_leader(),
        "drain" => world.change_node(name, |node| node.spec.availability = Availability::Drain),
        "pause" => world.change_node(name, |node| node.spec.availability = Availability::Pause),
        "activate" => world.change_node(name, |node| node.spec.availability = Availability::Active),
        "label" => world.change_node(name, |node| label(node, rest[1])),
        "resource" => describe(world, name, rest[1]),
        "image" => world.redescribe(name, |node| {
            node.description.images = vec![held_image(rest[1])];
        }),
        "volume" => world.redescribe(name, |node| {
            let storage = if rest[2] == "local" {
                VolumeStorage::Local
            } else {
                VolumeStorage::External
            };
            node.description.images = vec![held_volume(rest[1], storage)];
        }),
        "why" => why(world, name, out),
        "explain" => explain(world, name, out),
        "secrets" => secrets(world, out),
        "settled" => settled(world, name, duration(rest[1]), out),
        "ps" => ps(world, name, out),
        "spread" => spread(world, name, out),
        "status" => status(world, name, out),
        "nodes" => nodes(world, out),
        // For whoever writes a story: every change since the last of these lines. Not for a story that is kept.
        "trace" => {
            world.tracing = true;
            for line in world.trace.drain(..) {
                let _ = writeln!(out, "{line}");
            }
        }
        "log" => {
            let _ = writeln!(out, "{} entries, {} writes", world.entries, world.writes);
            world.entries = 0;
            world.writes = 0;
        }
        other => panic!("a story does not know {other:?}"),
    }
}

fn label(node: &mut Node, label: &str) {
    let (key, value) = label.split_once('=').expect("key=value");
    node.spec.labels.insert(key.into(), value.into());
}

fn describe(world: &mut World, name: &str, what: &str) {
    let (key, value) = what.split_once('=').expect("key=value");
    let value = number(Some(&value)) as i64;
    world.redescribe(name, |node| match key {
        "cpus" => node.description.nano_cpus = value * 1_000_000_000,
        kind => node.description.generic.push(GenericResource::Discrete {
            kind: kind.into(),
            value,
        }),
    });
}

fn number(word: Option<&&str>) -> u64 {
    word.and_then(|word| word.parse().ok()).unwrap_or(0)
}

fn duration(word: &str) -> Duration {
    if let Some(millis) = word.strip_suffix("ms") {
        return Duration::from_millis(millis.parse().expect("milliseconds"));
    }
    let seconds = word
        .trim_end_matches(['s', 'm', 'h'])
        .parse::<u64>()
        .expect("a duration");
    Duration::from_secs(match word.as_bytes().last() {
        Some(b'm') => seconds * 60,
        Some(b'h') => seconds * 3600,
        _ => seconds,
    })
}
