//! Schedules under changes of leader, steps of the clock and daylight saving.
//!
//! The oracle uses no cron parser and no time zone database, and it counts the containers on the nodes.

use super::random::seeds;
use super::{perform, unreliable, watch};
use shoal_raft_objects::{TaskId, TaskState};
use shoal_tests_sim::plane::world::World;
use std::collections::{BTreeMap, BTreeSet};

const SECOND: i64 = 1_000_000_000;
const HOUR: i64 = 3600;

/// A zone, the time of one of its transitions in 2024, and its offsets in minutes before and after that.
const TRANSITIONS: [(&str, i64, i64, i64); 6] = [
    ("Europe/Berlin", 1_711_846_800, 60, 120),
    ("Europe/Berlin", 1_729_990_800, 120, 60),
    ("America/New_York", 1_710_054_000, -300, -240),
    ("America/New_York", 1_730_613_600, -240, -300),
    ("Australia/Lord_Howe", 1_712_415_600, 660, 630),
    ("Australia/Lord_Howe", 1_728_142_200, 630, 660),
];

/// Minute and hour fields, and the same as a test of the local hour and minute.
const PATTERNS: [(&str, fn(i64, i64) -> bool); 5] = [
    ("*/20~*", |_, minute| minute % 20 == 0),
    ("15~2", |hour, minute| (hour, minute) == (2, 15)),
    ("15,45~1-3", |hour, minute| {
        (1..=3).contains(&hour) && minute % 30 == 15
    }),
    ("0~*", |_, minute| minute == 0),
    ("45~1", |hour, minute| (hour, minute) == (1, 45)),
];

/// Walks the minutes. A pattern with `*` follows the local clock; any other runs when that clock first reaches or passes it.
fn scheduled_times(seed: usize, start: i64) -> BTreeSet<i64> {
    let ((_, transition, before, after), (fields, matches)) = (TRANSITIONS[seed % 6], PATTERNS[seed % 5]);
    let mut reached = start / 60 + before;
    let is_scheduled = |minute: &i64| {
        let local = minute + if minute * 60 < transition { before } else { after };
        let from = if fields.contains('*') { local } else { reached + 1 };
        reached = reached.max(local);
        (from..=local).any(|local| matches(local / 60 % 24, local % 60))
    };
    (start / 60 + 1..)
        .take(26 * 24 * 60)
        .filter(is_scheduled)
        .map(|minute| minute * 60)
        .collect()
}

fn wall(world: &World) -> i64 {
    (world.now.0 + world.wall_error) / SECOND
}

/// Returns how many times ran and how many were skipped.
fn simulate(seed: usize) -> (usize, usize) {
    let mut world = unreliable(seed as u64, 2);
    let ((zone, transition, ..), (fields, _)) = (TRANSITIONS[seed % 6], PATTERNS[seed % 5]);
    let start = transition - 2 * HOUR + 90;
    let times = scheduled_times(seed, start);
    let (catch_up, overlap, length) = (
        [60, 1800][world.dice.below(2)],
        ["skip", "replace"][world.dice.below(2)],
        [1, 1, 25][world.dice.below(3)],
    );
    world.wall_error = start * SECOND - world.now.0;
    let options =
        format!("shoal.cron.timezone={zone} shoal.cron.overlap={overlap} shoal.cron.catch-up={catch_up}s");
    perform(
        &mut world,
        &format!("create job job=1 image=once:{length} shoal.cron={fields}~*~*~* {options}"),
    );

    let mut ran: BTreeMap<i64, TaskId> = BTreeMap::new();
    let mut reached = start;
    for _ in 0..24 {
        let next = *times.range(reached + 1..).next().unwrap();
        let stepped = match world.dice.below(6) {
            0 => reached - world.dice.below(7200) as i64,
            1 => {
                times
                    .range(reached - 2 * HOUR..=reached)
                    .last()
                    .unwrap_or(&reached)
                    - 3
            }
            2 => reached + world.dice.below(3600) as i64,
            3 => next + world.dice.below(120) as i64,
            _ => next - world.dice.below(12) as i64,
        };
        world.wall_error = stepped * SECOND - world.now.0;
        if world.dice.chance(40) {
            world.change_leader();
        }
        let mut was_busy = false;
        watch(&mut world, 14, |world| {
            let job = world.state.service_named("job").unwrap();
            assert!(world.running(&job.id) <= 1, "seed {seed}: runs overlap");
            for (id, task, state) in world.hosts.values().flat_map(|host| host.agent.held()) {
                let run = job
                    .runs
                    .iter()
                    .find(|run| Some(run.iteration) == task.job_iteration);
                let time = run.and_then(|run| run.scheduled_for).expect("a scheduled run").0 / SECOND;
                let first = ran.entry(time).or_insert_with(|| {
                    assert!(times.contains(&time), "seed {seed}: {time} is not scheduled");
                    let late = wall(world) - time;
                    assert!(
                        (0..=catch_up + 1).contains(&late),
                        "seed {seed}: {time} ran {late} s late"
                    );
                    id.clone()
                });
                assert_eq!(first, id, "seed {seed}: {time} ran twice");
                assert!(
                    overlap == "replace" || state != TaskState::Shutdown,
                    "seed {seed}: a run was stopped"
                );
                was_busy |= !state.is_terminal() && wall(world) >= next;
            }
        });
        let end = wall(&world);
        if let Some(time) = times.range(..=end).last().filter(|time| **time > reached) {
            let may_skip = end - time >= catch_up || (overlap == "skip" && was_busy);
            assert!(
                may_skip || ran.contains_key(time),
                "seed {seed}: {time} did not run"
            );
        }
        reached = reached.max(end);
    }
    assert!(reached > transition, "seed {seed} ended before the transition");
    (ran.len(), times.range(..=reached).count() - ran.len())
}

#[test]
fn each_time_runs_once_or_is_skipped_by_rule() {
    let counts = seeds(12).map(|seed| simulate(seed as usize));
    let (ran, skipped) = counts.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    println!("{ran} times ran, {skipped} were skipped");
    assert!(ran > skipped && skipped > 0);
}
