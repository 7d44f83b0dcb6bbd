//! Generated sequences of what an operator does over ssh to a stack with data on three managers, while a visitor writes to it over HTTPS.
//! All `GUARANTEES` hold after each step. At the end all services must run again, and every node must serve the visitor.
//!
//! A new step is an `Action` that `steps.rs` draws, and a line in `Operator::perform`. A new guarantee is a line in `GUARANTEES`.
//!
//! `SHOAL_SEED` is the first seed, `SHOAL_SEQUENCES` their number and `SHOAL_ACTIONS` the length of a sequence. A failure is shrunk in at most
//! `SHOAL_SHRINK` further runs. `SHOAL_ONLY=2,5` then repeats those steps of the seed.

mod command;
mod disk_faults;
mod endurance;
pub mod laptop;
mod ledger;
mod mistakes;
mod observe;
mod operator;
pub mod project;
mod protection;
mod revisions;
mod site;
mod site_faults;
mod steps;
mod versions;
mod visitor;

use crate::conditions::Mounted;
use laptop::Laptop;
use operator::Operator;
use project::{Role, SITE, Tool};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::run_ok;
use std::time::Instant;
use steps::{Action, DataStep, Impossible, Place, SiteFault, Step};

type Guarantee = fn(&mut Operator<'_>) -> Result<(), Failure>;

const GUARANTEES: &[Guarantee] = &[
    // Data is not replaced or shared unless the operator confirms it.
    |operator| operator.check_data_owners(),
    // All acknowledged records are readable, or the service waits and says why.
    |operator| operator.settle(true),
    // What a restore or a promotion has replaced is kept.
    |operator| operator.check_kept(),
    // Backups and standby copies end only on request.
    |operator| operator.check_protection(),
    // The visitor is served, or `shoal status` names a problem.
    |operator| operator.check_site(),
];

#[derive(Debug)]
struct Failure {
    /// Equal for failures that shrinking takes for the same.
    kind: &'static str,
    detail: String,
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.kind, self.detail)
    }
}

/// Steps with their positions in the generated sequence.
type Sequence = Vec<(usize, Step)>;

/// Keeps one cluster until a sequence fails, or needs other disks.
#[derive(Default)]
struct Runner {
    cluster: Option<(Vec<Mounted>, Laptop, Cluster)>,
    /// How many steps were not refused.
    accepted: usize,
    runs: usize,
}

impl Runner {
    /// Returns the faults that `shoal status` had to report. A failure drops the steps that were not reached.
    fn run(&mut self, seed: u64, sequence: &mut Sequence) -> Result<Vec<SiteFault>, Failure> {
        self.runs += 1;
        let has_backups = steps::has_backups(seed);
        self.cluster
            .take_if(|(disks, ..)| disks.is_empty() == has_backups);
        let (_, laptop, cluster) = self.cluster.get_or_insert_with(|| form_cluster(has_backups));
        let mut operator = Operator::new(cluster, laptop, format!("s{}", self.runs), seed % 2 == 1);
        operator.project.has_backups = has_backups;
        operator.project.has_standby = steps::is_protected(seed);
        let result = play(&mut operator, sequence).map(|accepted| {
            self.accepted += accepted;
            operator.reported.clone()
        });
        if result.is_err() {
            let _ = operator.run(Tool::Shoal, "status");
            let _ = operator.run(Tool::Shoal, "volume where");
            let _ = operator.run(
                Tool::Docker,
                &format!("stack ps --no-trunc {}", operator.project.stack),
            );
            drop(operator);
            self.cluster = None;
        }
        result
    }

    /// Drops ever smaller ranges of steps while the same kind of failure remains.
    fn shrink(&mut self, seed: u64, sequence: &mut Sequence, failure: &mut Failure, runs_max: usize) {
        let (last_run, mut size) = (self.runs + runs_max, sequence.len() / 2);
        while size > 0 {
            let mut start = 0;
            while start < sequence.len() && self.runs < last_run {
                let mut shorter = sequence.clone();
                shorter.drain(start..sequence.len().min(start + size));
                match self.run(seed, &mut shorter) {
                    Err(again) if again.kind == failure.kind => (*sequence, *failure) = (shorter, again),
                    _ => start += size,
                }
            }
            size /= 2;
        }
    }
}

fn form_cluster(has_disks: bool) -> (Vec<Mounted>, Laptop, Cluster) {
    let mut cluster = Cluster::form_with_tool(3, 0, shoal_tests_harness::Tool::Restic);
    let disks = cluster
        .hosts
        .iter()
        .filter(|_| has_disks)
        .map(disk_faults::mount_disk)
        .collect();
    revisions::load_next_image(&cluster);
    let laptop = Laptop::connect(&mut cluster);
    // Nothing listens there: the site's name needs no external CA.
    let enable = "ingress enable --acme-directory https://127.0.0.1:14000/dir";
    run_ok(&mut laptop.client(Tool::Shoal, 0, enable));
    (disks, laptop, cluster)
}

fn check_guarantees(operator: &mut Operator<'_>) -> Result<(), Failure> {
    GUARANTEES.iter().try_for_each(|check| check(operator))
}

/// Returns how many steps were not refused.
fn play(operator: &mut Operator<'_>, sequence: &mut Sequence) -> Result<usize, Failure> {
    if operator.project.has_backups {
        operator.add_backup_target()?;
    }
    deploy_all(operator)?;
    operator.await_no_problems()?;
    operator.check_protection()?;
    let mut count = 0;
    for (done, (position, step)) in sequence.clone().into_iter().enumerate() {
        println!("  step {position}: {:?}", step.action);
        let start = Instant::now();
        let result = operator
            .perform(step)
            .and_then(|accepted| check_guarantees(operator).map(|()| accepted));
        let accepted = result.inspect_err(|_| sequence.truncate(done + 1))?;
        count += usize::from(accepted);
        println!(
            "    {} in {:.1?}",
            if accepted {
                "done"
            } else {
                "refused or interrupted"
            },
            start.elapsed()
        );
    }
    println!("  recovery");
    operator.bring_up()?;
    operator.activate()?;
    check_guarantees(operator)?;
    deploy_all(operator)?;
    operator.visitor.stop();
    println!("  {}", operator.describe_visits());
    operator.settle(false)?;
    operator.run(Tool::Shoal, &format!("stack rm {}", operator.project.stack))?;
    Ok(count)
}

/// Keeps a sequence from passing by refusals and waits alone.
fn deploy_all(operator: &mut Operator<'_>) -> Result<(), Failure> {
    let mut is_deployed = operator.deploy(Tool::Shoal, "--detach --prune")?;
    if !is_deployed && operator.has_diverged {
        operator.choose_copies()?;
        is_deployed = operator.deploy(Tool::Shoal, "--detach --prune")?;
    }
    if !is_deployed {
        let detail = operator.output.clone();
        return Err(Failure {
            kind: "a deploy on a healthy cluster is refused",
            detail,
        });
    }
    // A file without `replicas` keeps the number that a step has set.
    let all = Role::ALL.map(|role| format!("{}=1", operator.project.service(role)));
    operator.run(Tool::Docker, &format!("service scale --detach {}", all.join(" ")))?;
    operator.settle(false)?;
    operator.await_visits()
}

fn number<T: std::str::FromStr>(variable: &str, default: T) -> T {
    let parse = |text: String| {
        text.parse()
            .unwrap_or_else(|_| panic!("{variable} is not a number"))
    };
    std::env::var(variable).map_or(default, parse)
}

fn is_kept(position: usize) -> bool {
    let only = std::env::var("SHOAL_ONLY").ok();
    only.is_none_or(|only| only.split(',').any(|kept| kept == position.to_string()))
}

fn check_seeds(seeds: std::ops::Range<u64>, length: usize, shrink_runs: usize) {
    let (mut runner, mut reports) = (Runner::default(), Vec::new());
    for seed in seeds {
        println!("seed {seed}");
        let all = steps::generate(seed, length).into_iter().enumerate();
        let (mut sequence, start): (Sequence, _) = (
            all.filter(|(position, _)| is_kept(*position)).collect(),
            Instant::now(),
        );
        let Err(mut failure) = runner.run(seed, &mut sequence) else {
            println!("seed {seed} passed in {:.0?}", start.elapsed());
            continue;
        };
        println!("seed {seed} failed: {failure}");
        runner.shrink(seed, &mut sequence, &mut failure, shrink_runs);
        let positions: Vec<_> = sequence
            .iter()
            .map(|(position, _)| position.to_string())
            .collect();
        let actions: Vec<_> = sequence.iter().map(|(_, step)| step.action).collect();
        reports.push(format!(
            "SHOAL_SEED={seed} SHOAL_SEQUENCES=1 SHOAL_ACTIONS={length} SHOAL_ONLY={} tests/run long sequences\n{actions:?}\n{failure}",
            positions.join(",")
        ));
    }
    assert!(reports.is_empty(), "{}", reports.join("\n\n"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_short_sequence_keeps_all_records() {
    check_seeds(2..3, 8, 0);
}

/// Shows that the visitor notices each fault, and so that the guarantee to visitors is really checked.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn long_outages_are_reported_for_each_site_fault() {
    let faults = SiteFault::all(Place(SITE, 0), steps::UNUSABLE_MTU);
    let step = |(position, fault)| {
        let (action, via) = (Action::BreakSite(fault), position % 3);
        (position, Step { action, via })
    };
    let mut sequence: Sequence = faults.into_iter().enumerate().map(step).collect();
    assert_eq!(Runner::default().run(2, &mut sequence).unwrap(), faults);
}

/// A generated sequence skips these steps while its database does not run.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn long_records_survive_each_data_fault() {
    let step = |(position, step)| {
        let (action, via) = (Action::Data(step), position % 3);
        is_kept(position).then_some((position, Step { action, via }))
    };
    let mut sequence: Sequence = DataStep::all(2)
        .into_iter()
        .enumerate()
        .filter_map(step)
        .collect();
    let mut runner = Runner::default();
    runner.run(6, &mut sequence).unwrap();
    assert_eq!(runner.accepted, sequence.len());
}

/// A generated sequence skips these steps while a node is unavailable.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn long_records_survive_impossible_updates_and_lost_managers() {
    let actions = Impossible::ALL.map(Action::UpdateImpossibly).into_iter();
    let step = |(position, action)| {
        (
            position,
            Step {
                action,
                via: position % 3,
            },
        )
    };
    let mut sequence: Sequence = actions
        .chain([Action::LoseManagers])
        .enumerate()
        .map(step)
        .collect();
    let mut runner = Runner::default();
    runner.run(2, &mut sequence).unwrap();
    assert_eq!(runner.accepted, sequence.len());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn long_deploys_end_with_one_whole_revision() {
    let first = steps::RELEASE_SEEDS + number("SHOAL_SEED", 2) % steps::RELEASE_SEEDS;
    let seeds = first..first + number("SHOAL_SEQUENCES", 2);
    check_seeds(seeds, 4, number("SHOAL_SHRINK", 0));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn long_sequences_keep_all_records() {
    let first = number("SHOAL_SEED", 2);
    let seeds = first..first + number("SHOAL_SEQUENCES", 2);
    check_seeds(seeds, number("SHOAL_ACTIONS", 12), number("SHOAL_SHRINK", 0));
}
