//! Automatic failover under random faults. The survivor has a prefix of the acknowledged writes that is no older than the bound, two
//! copies never acknowledge at once, nothing starts empty, and the old data is kept. Once all faults end, the service runs.
//!
//! `SHOAL_SEEDS` and `SHOAL_FIRST_SEED` choose the runs.

mod cases;
mod health;
mod model;

use model::Model;
use shoal_raft_objects::standby::Phase;
use shoal_tests_sim::plane::standby::Flaw;
use std::panic::{AssertUnwindSafe, catch_unwind};

const STEPS: usize = 16;
const OPTIONS: &str = "replicas=1 shoal.volumes.standby=3s shoal.volumes.failover=auto shoal.node-loss.lease=6s \
    shoal.volumes.failover.max-loss=22s shoal.volumes.group=app restart-delay=1s";

#[derive(Clone, Copy, Debug)]
enum Step {
    Kill,
    Reboot,
    ShutDown,
    /// Together with the renewer.
    KillDaemon,
    StopDaemon,
    FailDisk,
    RevertOwner,
    Isolate,
    CutFromManagers,
    CutFromPeers,
    CutOneWay,
    Remove,
    Drain,
    Repair,
    RepairAll,
    NewLeader,
    LoseQuorum,
    Update,
    Recreate,
    Promote,
}

impl Model {
    fn step(&mut self, step: Step, node: &str) {
        match step {
            Step::Kill => self.world.kill(node),
            Step::Reboot => {
                self.world.kill(node);
                self.run(1);
                self.world.boot(node);
            }
            Step::ShutDown => self.standbys.shut_down(&mut self.world, &node.into()),
            Step::FailDisk => self.standbys.nodes.entry(node.into()).or_default().is_disk_dead = true,
            Step::RevertOwner => self.revert_owner(),
            Step::KillDaemon | Step::StopDaemon => {
                self.world.silence(node);
                let node = self.standbys.nodes.entry(node.into()).or_default();
                (node.is_stopped, node.has_renewer) = (true, matches!(step, Step::StopDaemon));
            }
            Step::Isolate => {
                self.world.disconnect(node);
                self.cut_from_peers(node);
            }
            Step::CutFromManagers => self.world.disconnect(node),
            Step::CutFromPeers => self.cut_from_peers(node),
            Step::CutOneWay => drop(
                self.standbys
                    .cuts
                    .insert((node.into(), self.record().owner.clone())),
            ),
            // Without its standby, a reverted disk has the newest data that exists.
            Step::Remove if self.world.state.nodes().len() > 3 && self.destroyed.is_empty() => {
                self.world.expel(node)
            }
            Step::Remove => {}
            Step::Drain => self.perform(&format!("drain {node}")),
            Step::Repair if self.world.state.node(&node.into()).is_none() => {}
            Step::Repair => {
                let own = self.standbys.nodes.entry(node.into()).or_default();
                (own.is_stopped, own.is_disk_dead) = (false, false);
                self.standbys
                    .cuts
                    .retain(|(from, to)| from.as_str() != node && to.as_str() != node);
                ["boot", "mend", "activate"]
                    .iter()
                    .for_each(|verb| self.perform(&format!("{verb} {node}")));
            }
            Step::RepairAll => (1..=4).for_each(|number| self.step(Step::Repair, &format!("n{number}"))),
            Step::NewLeader => self.world.change_leader(),
            Step::LoseQuorum => self.without_quorum(|model| model.run(12)),
            Step::Update => self.perform(&format!("update db force={}", self.world.state.applied())),
            Step::Recreate => {
                let spec = self.world.service("db").unwrap().spec;
                self.world.remove("db");
                self.run(0);
                self.world.create(spec);
            }
            Step::Promote => drop(self.promote("db")),
        }
    }

    fn without_quorum(&mut self, meanwhile: impl FnOnce(&mut Self)) {
        let connected = self.world.lose_quorum();
        meanwhile(self);
        connected
            .iter()
            .for_each(|node| self.world.connect(node.as_str()));
        self.world.change_leader();
    }

    fn play(&mut self, story: &mut String) {
        use Step::*;
        #[rustfmt::skip]
        const ALL: [Step; 31] = [
            Kill, Kill, Reboot, ShutDown, KillDaemon, Isolate, Isolate, CutFromManagers, CutFromManagers, CutFromPeers, CutOneWay,
            Remove, Drain, Repair, Repair, RepairAll, RepairAll, RepairAll, RepairAll, NewLeader, LoseQuorum, Update, Recreate,
            Promote, Promote, StopDaemon, FailDisk, FailDisk, RevertOwner, RepairAll, Promote,
        ];
        self.perform(&format!("create db volume=data {OPTIONS}"));
        if self.world.dice.chance(40) {
            self.perform(&format!(
                "create files volume=files shoal.volumes.follow=data {OPTIONS}"
            ));
        }
        self.run_until(5, |model| !model.world.state.standbys().is_empty());
        if self.world.dice.chance(80) {
            self.run(5);
        }
        for _ in 0..STEPS {
            let ((owner, standby), dice) = (self.pair(), &mut self.world.dice);
            let any = format!("n{}", 1 + dice.below(4));
            let (step, node) = (
                ALL[dice.below(ALL.len())],
                [&owner, &owner, &standby, &any][dice.below(4)],
            );
            let (pause, is_cut_short) = ([0, 2, 6, 18, 18, 30][dice.below(6)], dice.chance(30));
            *story += &format!("{step:?} {node} (owner {owner}, standby {standby}), then {pause} s\n");
            self.step(step, node);
            // Faults in the middle of a promotion would otherwise be rare.
            let phase = self.record().phase;
            self.run_until(pause, |model| is_cut_short && model.record().phase != phase);
        }
        self.standbys.delay_max = 0;
        self.step(RepairAll, "");
        self.run(12);
        // Only a user can decide to continue without a removed owner's last writes.
        let is_removed = self.world.state.node(&self.record().owner).is_none();
        if is_removed && self.record().phase == Phase::Copying && self.promote("db").is_err() {
            return;
        }
        if self.describe().contains("SourceBehind") && self.record().phase == Phase::Copying {
            self.promote("db").unwrap();
        }
        assert!(self.spared().is_empty(), "a copy was set aside for its successor");
        let is_well =
            |model: &Self| model.writers.len() == model.world.state.services().len() && model.is_protected();
        assert!(
            self.run_until(60, is_well),
            "no recovery: {:?} write",
            self.writers
        );
    }
}

/// The number of volumes that promotions have replaced, or the story of a failure.
fn play(seed: u64, flaw: Option<Flaw>) -> Result<usize, String> {
    let (mut model, mut story) = (Model::new(seed, 4), format!("seed {seed}\n"));
    let world = &mut model.world;
    (world.jumble, world.leader_deaths) = (10, 3);
    for host in world.hosts.values_mut() {
        host.agent.clock_rate = [0.99, 1.0, 1.01][world.dice.below(3)];
    }
    (model.standbys.delay_max, model.standbys.flaw) = ([0, 1_500, 10_000][world.dice.below(3)], flaw);
    match catch_unwind(AssertUnwindSafe(|| model.play(&mut story))) {
        Ok(()) => Ok(model.replaced.len()),
        Err(panic) => {
            let why = panic.downcast_ref::<String>().map_or("a panic", String::as_str);
            Err(format!("{story}{why}\n{}", model.describe()))
        }
    }
}

#[test]
fn no_fault_breaks_a_safety_rule() {
    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse::<u64>().unwrap());
    let (first, count) = (number("SHOAL_FIRST_SEED", 0), number("SHOAL_SEEDS", 20));
    let outcomes: Vec<_> = (first..first + count).map(|seed| play(seed, None)).collect();
    let failures: Vec<_> = outcomes
        .iter()
        .filter_map(|outcome| outcome.clone().err())
        .collect();
    assert!(
        failures.is_empty(),
        "{} seeds failed:\n{}",
        failures.len(),
        failures[..failures.len().min(3)].join("\n")
    );
    let replaced: usize = outcomes.into_iter().flatten().sum();
    println!("promotions have replaced {replaced} volumes in {count} runs");
    assert!(
        count < 20 || replaced as u64 > count / 3,
        "the faults caused few promotions"
    );
}

#[test]
#[ignore = "searches many seeds"]
fn each_broken_rule_is_noticed() {
    for (flaw, violation) in [
        (Flaw::LeaseNeverEnds, model::TWO_WRITERS),
        (Flaw::FenceStillRenews, model::TWO_WRITERS),
        (Flaw::LeaseCountsFromGrant, model::TWO_WRITERS),
        (Flaw::AgeIsZero, model::TOO_OLD),
        (Flaw::PartialCopyCounts, model::EMPTY),
        (Flaw::RoundIsNotAtomic, model::NO_PREFIX),
        (Flaw::OldDataIsDeleted, model::NOT_KEPT),
    ] {
        let seed =
            (0..1_000).find(|seed| play(*seed, Some(flaw)).is_err_and(|story| story.contains(violation)));
        println!(
            "{flaw:?}: {violation}, with seed {}",
            seed.unwrap_or_else(|| panic!("{flaw:?} went unnoticed"))
        );
    }
}
