//! Generated sequences of what operators do to a stack with data. No container may start on an empty or older copy, no volume may
//! have two undeclared writers, replaced records must be kept, no protection may end unasked,
//! and a service that does not run says why.
//!
//! `SHOAL_SEEDS` and `SHOAL_FIRST_SEED` choose the sequences. The first `SHOAL_SHRUNK` that fail are shrunk before they are shown.

mod commands;
mod data;
mod file;
mod groups;
mod model;
mod protection;
mod restores;

use commands::Outcome;
use file::{File, Tool};
use model::{Model, node};
use shoal_raft_objects::Availability;
use shoal_tests_sim::plane::dice::Dice;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

const STEPS: usize = 20;
const FAILOVERS: [Option<&str>; 4] = [None, None, Some("manual"), Some("auto")];
const ALL: usize = usize::MAX;

/// Numbers other than counts are those of nodes.
#[derive(Clone, Copy, Debug)]
enum Step {
    Deploy(Tool),
    /// Only so many services are written.
    InterruptedDeploy(usize),
    Edit,
    Regroup,
    Rename {
        prune: bool,
    },
    Scale(&'static str, u64),
    Remove,
    RemoveAndDeploy,
    RollBack,
    ComposeUp(usize),
    ComposeDown,
    Drain(usize),
    Evacuate(usize),
    Move(&'static str, usize),
    MoveVolume(&'static str, usize),
    Cancel(&'static str),
    Restore(&'static str, usize),
    Prune(usize),
    Kill(usize),
    Cut(usize),
    Heal,
    NewLeader,
    Label(Option<&'static str>),
    Promote(&'static str),
    /// Gives `db` a standby, kills its host, and promotes the copy.
    FailOver,
    ResetStandby,
    RunBackup,
    RestoreBackup(usize),
    SetBackup(&'static str),
    RenameVolume(Tool),
    SecondStack(Tool),
    BootWithoutDisk,
    FillDisk(usize),
    DestroyDisk,
    RevertDisk,
    /// Begins a restore of the last backup.
    RestoreData(Option<usize>),
    InterruptedRestore {
        node: Option<usize>,
        stages: usize,
        kills: bool,
    },
    GoBack,
}

/// A step, and the milliseconds until the next one.
type Sequence = Vec<(Step, u64)>;

fn generate(dice: &mut Dice) -> (File, Sequence) {
    let file = File {
        reads_data: dice.chance(30),
        has_vpn: dice.chance(30),
        has_path: dice.chance(15),
        failover: FAILOVERS[dice.below(4)],
        ..File::default()
    };
    let steps = (0..STEPS).map(|at| {
        let node = 1 + dice.below(3);
        let role = ["db", "db", "web", "worker"][dice.below(4)];
        let volume = ["app_data", "app_files"][dice.below(2)];
        let step = match dice.below(if at == 0 { 6 } else { 67 }) {
            0..=2 => Step::Deploy(Tool::Shoal),
            3 => Step::Deploy([Tool::Docker, Tool::Tied(node)][dice.below(2)]),
            4 => Step::InterruptedDeploy(dice.below(4)),
            5 => Step::ComposeUp(node),
            6 => Step::ComposeDown,
            7 | 8 => Step::Edit,
            9 => Step::Regroup,
            10 | 11 => Step::Rename {
                prune: dice.chance(50),
            },
            12 | 13 => Step::Scale(role, dice.below(3) as u64 / 2),
            14 => Step::Remove,
            15 | 16 => Step::RemoveAndDeploy,
            17 => Step::RollBack,
            18 => Step::Drain(node),
            19 | 20 => Step::Evacuate(node),
            21..=23 => Step::Move(role, node),
            24 | 25 => Step::MoveVolume(volume, node),
            26 => Step::Cancel(role),
            27 => Step::Restore(volume, node),
            28 => Step::Prune(node),
            29 => Step::Kill(node),
            30 => Step::Cut(node),
            31 => Step::NewLeader,
            32 => Step::Label(FAILOVERS[1 + dice.below(3)]),
            33 | 34 => Step::Promote(role),
            35 => Step::FailOver,
            36 => Step::ResetStandby,
            37 | 38 => Step::RunBackup,
            39 | 40 => Step::RestoreBackup(node),
            41..=44 => Step::SetBackup(if dice.chance(85) { "store" } else { "off" }),
            45 | 46 => Step::RenameVolume([Tool::Shoal, Tool::Docker][dice.below(2)]),
            47 | 48 => Step::BootWithoutDisk,
            49 | 50 => Step::SecondStack([Tool::Shoal, Tool::Docker][dice.below(2)]),
            51 => Step::FillDisk(node),
            52 => Step::DestroyDisk,
            53 | 54 => Step::RevertDisk,
            55 | 56 => Step::RestoreData(dice.chance(50).then_some(node)),
            57..=59 => Step::InterruptedRestore {
                node: dice.chance(50).then_some(node),
                stages: dice.below(3),
                kills: dice.chance(50),
            },
            60 => Step::GoBack,
            _ => Step::Heal,
        };
        let longest = [0, 100, 1_000, 5_000, 5_000, 30_000][dice.below(6)];
        (step, dice.below(longest) as u64)
    });
    let steps = steps.collect();
    (file, steps)
}

impl Model {
    fn name_of(&self, role: &str) -> String {
        if role == "db" {
            self.file.db().into()
        } else {
            format!("app_{role}")
        }
    }

    fn perform(&mut self, step: Step) -> Outcome {
        match step {
            Step::Deploy(tool) => return self.deploy(tool, false, ALL),
            Step::InterruptedDeploy(count) => {
                self.file.version += 1;
                return self.deploy(Tool::Shoal, true, count);
            }
            Step::Edit => {
                self.file.version += 1;
                return self.deploy(Tool::Shoal, false, ALL);
            }
            Step::Regroup => {
                self.file.reads_data ^= true;
                return self.deploy(Tool::Shoal, false, ALL);
            }
            Step::Rename { prune } => {
                self.file.is_renamed ^= true;
                return self.deploy(Tool::Shoal, prune, ALL);
            }
            Step::Scale(role, replicas) => self.scale(&self.name_of(role), replicas),
            Step::Remove => self
                .service_names()
                .iter()
                .for_each(|name| self.world.remove(name)),
            Step::RemoveAndDeploy => {
                self.perform(Step::Remove)?;
                return self.deploy(Tool::Shoal, false, ALL);
            }
            Step::RollBack => self.roll_back(),
            Step::ComposeUp(at) => return self.compose_up(at),
            Step::ComposeDown => self.compose = None,
            Step::Drain(at) => self.set_availability(&node(at), Availability::Drain),
            Step::Evacuate(at) => return self.evacuate(&node(at), false),
            Step::Move(role, to) => return self.move_replica(&self.name_of(role), &node(to)).map(drop),
            Step::MoveVolume(name, to) => {
                // Sometimes the user names a node with another copy.
                let stale = self.world.dice.chance(20).then(|| node(to % 3 + 1));
                let source = stale.or(self.holder(name)).ok_or("no data")?;
                return self.move_volume(name, &source, &node(to)).map(drop);
            }
            Step::Cancel(role) => return self.cancel(&self.name_of(role)),
            Step::Restore(name, at) => return self.restore(name, &node(at)),
            Step::Prune(at) => return self.prune(&node(at)),
            Step::Kill(at) => self.lose(&node(at), true),
            Step::Cut(at) => self.lose(&node(at), false),
            Step::Label(failover) => {
                self.file.failover = failover;
                return self.deploy(Tool::Shoal, false, ALL);
            }
            Step::Promote(role) => return self.promote(&self.name_of(role)),
            Step::FailOver => {
                self.heal();
                self.perform(Step::Label(self.file.failover.or(Some("manual"))))?;
                self.run(Duration::from_secs(6));
                self.lose(&self.holder("app_data").ok_or("no data")?, true);
                self.run(Duration::from_secs(6));
                return self.promote(self.file.db());
            }
            Step::ResetStandby => return self.reset_standby(self.file.db()),
            Step::RunBackup => return self.run_backup(),
            Step::RestoreBackup(at) => return self.restore_backup(&node(at)),
            Step::SetBackup(target) => return self.set_backup(target),
            Step::RenameVolume(tool) => return self.rename_volume(tool),
            Step::BootWithoutDisk => return self.boot_without_disk(),
            Step::SecondStack(tool) => return self.deploy_second_stack(tool),
            Step::FillDisk(at) => self.full = Some(node(at)),
            Step::DestroyDisk => return self.lose_volume(false),
            Step::RevertDisk => return self.lose_volume(true),
            Step::RestoreData(at) => {
                return self
                    .begin_restore(self.backup.clone(), at.map(node).as_ref())
                    .map(drop);
            }
            Step::InterruptedRestore {
                node: at,
                stages,
                kills,
            } => return self.interrupt_restore(at.map(node).as_ref(), stages, kills),
            Step::GoBack => return self.go_back(),
            Step::Heal => self.heal(),
            Step::NewLeader => self.world.change_leader(),
        }
        Ok(())
    }

    /// With all nodes back, a deploy that is accepted brings every service up.
    fn recover(&mut self) -> Outcome {
        self.compose = None;
        self.heal();
        self.run(Duration::from_secs(2));
        self.run_until(Duration::from_secs(40), |model| {
            !model.is_moving() && model.restoring.is_none()
        });
        assert!(self.restoring.is_none(), "the restore never ends");
        self.file.version += 1;
        self.deploy(Tool::Shoal, true, ALL)?;
        let replicas = self.file.specs(Tool::Shoal).len() - 1;
        self.run(Duration::from_secs(5));
        let is_up = self.run_until(Duration::from_secs(120), |model| {
            model.places().len() == replicas && !model.is_moving()
        });
        assert!(is_up, "only these run: {:?}", self.places());
        self.seen.insert("recovered");
        Ok(())
    }

    fn describe(&self) -> String {
        let state = &self.world.state;
        let records = state
            .volumes()
            .iter()
            .map(|copy| format!("  {} {}\n", copy.id, copy.state.name()));
        let tasks = state
            .tasks()
            .iter()
            .filter(|task| !shoal_node_core_cluster::is_over(task))
            .map(|task| {
                let status = &task.status;
                format!(
                    "  {} on {:?}: {:?}, {:?} {}\n",
                    task.name(),
                    task.node_id,
                    task.desired,
                    status.state,
                    status.err
                )
            });
        let moves = shoal_node_core_cluster::moves::statuses(state, None, self.world.now).into_iter();
        let moves = moves.map(|m| {
            format!(
                "  {} {:?} {:?}: {} {}\n",
                m.replica, m.companions, m.volumes, m.message, m.error
            )
        });
        let standbys = state.standbys().iter().map(|record| format!("  {record:?}\n"));
        let services = state.services().iter();
        let updates =
            services.filter_map(|it| Some(format!("  {} {:?}\n", it.spec.name, it.update_status.as_ref()?)));
        records
            .chain(updates)
            .chain(tasks)
            .chain(moves)
            .chain(standbys)
            .collect()
    }
}

/// What was seen, or the story of a failure.
fn play(seed: u64, file: &File, steps: &[(Step, u64)]) -> Result<BTreeSet<&'static str>, String> {
    let (mut model, mut story) = (Model::new(seed, file.clone()), format!("seed {seed}, {file:?}\n"));
    (model.world.jumble, model.world.leader_deaths) = (10, 3);
    let played = catch_unwind(AssertUnwindSafe(|| {
        for (step, pause) in steps {
            story += &format!("{step:?}");
            story += &format!(": {:?}, then {pause} ms\n", model.perform(*step));
            model.run(Duration::from_millis(*pause));
            model.check();
        }
        story += "recovery";
        story += &format!(": {:?}\n", model.recover());
        model.check();
    }));
    match played {
        Ok(()) => Ok(model.seen),
        Err(panic) => {
            let why = panic.downcast_ref::<String>().map_or("a panic", String::as_str);
            Err(format!("{story}\n{why}\n{}", model.describe()))
        }
    }
}

/// Plays the seeds on all cores.
fn play_all(seeds: Range<u64>) -> BTreeMap<u64, Result<BTreeSet<&'static str>, String>> {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let play_seed = |seed| {
        let (file, steps) = generate(&mut Dice::new(seed));
        (seed, play(seed, &file, &steps))
    };
    std::thread::scope(|scope| {
        let shares = (0..cores).map(|core| seeds.clone().skip(core).step_by(cores));
        let threads: Vec<_> = shares
            .map(|share| scope.spawn(move || Vec::from_iter(share.map(play_seed))))
            .collect();
        threads
            .into_iter()
            .flat_map(|thread| thread.join().unwrap())
            .collect()
    })
}

/// Leaves out steps for as long as the sequence still fails.
fn shrink(seed: u64, file: &File, mut steps: Sequence, mut story: String) -> String {
    loop {
        let before = steps.len();
        for at in (0..before).rev() {
            let fewer = [&steps[..at], &steps[at + 1..]].concat();
            if let Err(shorter) = play(seed, file, &fewer) {
                (steps, story) = (fewer, shorter);
            }
        }
        if steps.len() == before {
            return story;
        }
    }
}

#[test]
fn no_sequence_loses_a_record_or_adds_a_writer() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse::<u64>().unwrap());
    let (first, count) = (number("SHOAL_FIRST_SEED", 0), number("SHOAL_SEEDS", 50));
    let (mut seen, mut failed, mut stories) = (BTreeSet::new(), Vec::new(), String::new());
    for (seed, outcome) in play_all(first..first + count) {
        match outcome {
            Ok(more) => seen.extend(more),
            Err(story) => {
                failed.push(seed);
                if failed.len() as u64 <= number("SHOAL_SHRUNK", 3) {
                    let (file, steps) = generate(&mut Dice::new(seed));
                    stories += &shrink(seed, &file, steps, story);
                } else {
                    println!("{story}");
                }
            }
        }
    }
    assert!(failed.is_empty(), "seeds {failed:?} failed:\n{stories}");
    assert!(
        count < 50 || seen.len() == 14,
        "the sequences did little: {seen:?}"
    );
}

#[test]
fn tasks_that_only_waited_have_shared_nothing() {
    let steps = [
        (Step::Deploy(Tool::Shoal), 4_000),
        (Step::Rename { prune: true }, 0),
        (Step::InterruptedDeploy(1), 5_000),
        (Step::Rename { prune: false }, 500),
        (Step::Deploy(Tool::Docker), 5_000),
        (Step::Deploy(Tool::Tied(1)), 5_000),
    ];
    play(352, &File::default(), &steps).unwrap_or_else(|story| panic!("{story}"));
}

#[test]
fn an_expired_task_that_never_reported_its_start_keeps_its_volume() {
    let file = File {
        failover: Some("auto"),
        ..File::default()
    };
    let steps = [(Step::Deploy(Tool::Shoal), 0), (Step::Cut(1), 16_730)];
    play(988, &file, &steps).unwrap_or_else(|story| panic!("{story}"));
}

#[test]
fn a_renamed_service_keeps_its_backups_and_stays_off_a_restore() {
    for outcome in [256, 308, 341, 541, 746]
        .into_iter()
        .flat_map(|seed| play_all(seed..seed + 1).into_values())
    {
        outcome.unwrap_or_else(|story| panic!("{story}"));
    }
}

#[test]
fn an_earlier_version_that_fits_nowhere_does_not_postpone_its_fix() {
    let (file, steps) = generate(&mut Dice::new(310));
    play(310, &file, &steps).unwrap_or_else(|story| panic!("{story}"));
}

#[test]
fn a_job_ignores_an_old_copy_on_the_node_that_its_group_has_left() {
    let (file, steps) = generate(&mut Dice::new(752));
    play(752, &file, &steps).unwrap_or_else(|story| panic!("{story}"));
}
