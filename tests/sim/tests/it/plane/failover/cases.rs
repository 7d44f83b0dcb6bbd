//! Standby copies and promotions, case by case.

use super::Step;
use super::model::Model;
use shoal_node_core_cluster::{explain, standby};
use shoal_raft_objects::standby::Phase;
use std::time::Duration;

pub const MANUAL: &str = "replicas=1 volume=data shoal.volumes.standby=5s";
pub const AUTO: &str = "replicas=1 volume=data shoal.volumes.standby=5s shoal.volumes.failover=auto";

/// A service `db` with a whole copy, its owner and its standby.
pub fn protected(options: &str) -> (Model, String, String) {
    let mut model = Model::new(1, 4);
    model.perform(&format!("create db {options}"));
    model.expect(10, Model::is_protected);
    model.run(2);
    let (owner, standby) = model.pair();
    (model, owner, standby)
}

impl Model {
    #[track_caller]
    pub fn expect(&mut self, seconds: u64, done: impl Fn(&Self) -> bool) {
        assert!(self.run_until(seconds, done), "{}", self.describe());
    }

    #[track_caller]
    fn stays_down(&mut self, reason: &str) {
        self.run(50);
        assert!(
            self.writers.is_empty() && self.statuses()[0].message.contains(reason),
            "{}",
            self.describe()
        );
    }

    fn copies(&self) -> usize {
        self.standbys.nodes.values().map(|node| node.copies.len()).sum()
    }

    pub fn reset(&mut self) {
        self.world
            .must(standby::reset(&self.world.state, "db", None).unwrap());
    }
}

#[test]
fn a_lost_owner_is_replaced_within_45_seconds_whatever_the_restart_policy() {
    for fault in [Step::Kill, Step::Isolate, Step::CutFromManagers, Step::Remove] {
        let (mut model, owner, standby) = protected(&format!("{AUTO} restart=none"));
        model.step(fault, &owner);
        model.run(2);
        model.world.change_leader();
        model.expect(42, |model| model.writes_on(&standby));
        model.step(Step::RepairAll, "");
        model.expect(10, |model| {
            model.is_protected() && model.record().retired.is_empty()
        });
        assert!(model.writes_on(&standby));
    }
}

#[test]
fn a_waiting_task_names_the_command_which_takes_under_5_seconds() {
    for options in ["restart=none", "shoal.node-loss=wait"] {
        let (mut model, owner, standby) = protected(&format!("{MANUAL} {options}"));
        model.world.kill(&owner);
        model.stays_down("shoal service promote db.1");
        let explanation = explain(&model.world.state, &model.world.service("db").unwrap());
        assert!(
            format!("{explanation:?}").contains("shoal service promote db.1"),
            "{explanation:?}"
        );
        model.promote("db").unwrap();
        model.expect(4, |model| model.writes_on(&standby));
    }
}

#[test]
fn no_task_starts_on_the_data_of_a_returning_owner() {
    let (mut model, owner, standby) = protected(MANUAL);
    model.perform(&format!(
        "create other replicas=1 volume=data constraint=node.hostname=={owner}"
    ));
    model.run(2);
    model.world.kill(&owner);
    model.run(10);
    model.promote("db").unwrap();
    model.expect(4, |model| model.writes_on(&standby));
    model.step(Step::RepairAll, "");
    // The nodes carry out their orders only in `tick`.
    model.world.run(Duration::from_secs(20));
    let explanation = explain(&model.world.state, &model.world.service("other").unwrap());
    assert!(
        format!("{explanation:?}").contains("outdated volume data aside"),
        "{explanation:?}"
    );
    for _ in 0..10 {
        model.standbys.tick(&mut model.world);
        model.world.run(Duration::from_secs(1));
    }
    assert!(model.standbys.nodes.values().any(|node| !node.kept.is_empty()));
    assert!(
        model.disk(&owner)["data"].records.is_empty(),
        "the task has a new volume"
    );
}

#[test]
fn a_promotion_warns_that_a_removed_owner_may_still_run() {
    let (mut model, owner, _) = protected(MANUAL);
    model.step(Step::Remove, &owner);
    model.run(5);
    let (world, request) = (&model.world, Default::default());
    let promotion = standby::promote(
        &world.state,
        &world.service("db").unwrap(),
        &request,
        world.now.into(),
    );
    let warnings = promotion.unwrap().response.warnings;
    assert!(warnings.concat().contains("only cut off"), "{warnings:?}");
}

#[test]
fn the_standby_renews_the_lease_without_a_quorum() {
    let (mut model, owner, _) = protected(AUTO);
    model.without_quorum(|model| assert!(!model.run_until(70, |model| !model.writes_on(&owner))));
}

#[test]
fn a_returning_owner_lifts_the_fence_and_keeps_its_task() {
    let (mut model, owner, _) = protected(AUTO);
    model.step(Step::Isolate, &owner);
    model.expect(32, |model| model.writers.is_empty());
    model.step(Step::RepairAll, "");
    model.expect(2, |model| model.writes_on(&owner));
    assert_eq!((model.record().epoch, model.world.state.tasks().len()), (1, 1));
}

#[test]
fn a_refused_failover_says_why_and_leaves_the_command() {
    type Prepare = fn(&mut Model, &str, &str);
    let cases: [(&str, Prepare); 4] = [
        ("announced its shutdown", |model, owner, _| {
            model.world.shut_down(owner)
        }),
        ("age is unknown", |model, owner, standby| {
            model.world.kill(owner);
            model.step(Step::Reboot, standby);
        }),
        ("max-loss=1m", |model, owner, _| {
            model.cut_from_peers(owner);
            model.run(40);
        }),
        ("other.1 writes to the volumes without a lease", |model, _, _| {
            model.perform("create other replicas=1 volume=data affinity=strict shoal.volumes.group=app");
            model.run(2);
        }),
    ];
    for (reason, prepare) in cases {
        let (mut model, owner, standby) = protected(&format!(
            "{AUTO} shoal.volumes.group=app shoal.volumes.failover.max-loss=1m"
        ));
        prepare(&mut model, &owner, &standby);
        model.world.kill(&owner);
        model.stays_down(reason);
        model.promote("db").unwrap();
        model.expect(4, |model| model.writes_on(&standby));
    }
}

#[test]
fn a_hold_delays_the_failover_but_does_not_count_as_loss() {
    let (mut model, owner, standby) = protected(&format!("{AUTO} shoal.volumes.failover.max-loss=45s"));
    model.step(Step::KillDaemon, &owner);
    model.stays_down("the host still responds");
    model.expect(20, |model| model.writes_on(&standby));
}

#[test]
fn the_previous_owner_continues_if_the_standby_dies_while_activating() {
    let (mut model, owner, standby) = protected(AUTO);
    model.world.kill(&owner);
    model.run(30);
    model
        .standbys
        .nodes
        .get_mut(&standby.as_str().into())
        .unwrap()
        .is_stopped = true;
    model.expect(15, |model| {
        matches!(model.record().phase, Phase::Activating { .. })
    });
    model.world.kill(&standby);
    model.stays_down("while it activated");
    model.world.boot(&owner);
    model.expect(10, |model| model.writes_on(&owner));
    assert!(model.replaced.is_empty());
}

#[test]
fn a_standby_is_replaced_after_a_drain_a_removal_or_ten_minutes() {
    for (fault, kept) in [(Step::Drain, 0), (Step::Remove, 0), (Step::Kill, 595)] {
        let (mut model, _, standby) = protected(MANUAL);
        model.step(fault, &standby);
        model.run(kept);
        assert!(kept == 0 || model.pair().1 == standby);
        model.expect(20, |model| model.pair().1 != standby && model.is_protected());
    }
}

#[test]
fn a_replaced_copy_can_be_promoted_until_its_successor_is_whole() {
    let (mut model, owner, standby) = protected(MANUAL);
    model.cut_from_peers(&owner);
    model.step(Step::Drain, &standby);
    model.expect(5, |model| model.pair().1 != standby);
    model.world.kill(&owner);
    model.step(Step::Repair, &standby);
    model.run(6);
    model.promote("db").unwrap();
    model.expect(4, |model| model.writes_on(&standby));
}

#[test]
fn the_record_outlives_its_service_but_not_its_label() {
    let (mut model, ..) = protected(MANUAL);
    let id = model.record().id.clone();
    for line in [
        "update db replicas=0",
        "rm db",
        &format!("create renamed {MANUAL}"),
    ] {
        model.perform(line);
        model.run(6);
        assert_eq!(
            (&model.record().id, model.statuses().len(), model.copies()),
            (&id, 1, 1),
            "{line}"
        );
    }
    assert_eq!(model.record().name, "renamed.1");
    model
        .world
        .change("renamed", |service| service.spec.labels.clear());
    model.expect(3, |model| {
        model.world.state.standbys().is_empty() && model.copies() == 0
    });
}

#[test]
fn a_reset_deletes_the_copy_of_a_removed_service() {
    let (mut model, ..) = protected(MANUAL);
    assert!(standby::reset(&model.world.state, "db", None).is_err());
    model.perform("rm db");
    model.reset();
    model.expect(3, |model| {
        model.world.state.standbys().is_empty() && model.copies() == 0
    });
}

#[test]
fn a_recreated_volume_is_copied_only_after_a_reset_and_a_promotion_recovers_the_data() {
    for resets in [true, false] {
        let (mut model, owner, standby) = protected(MANUAL);
        let first = model
            .disk(&owner)
            .insert("data".into(), Default::default())
            .unwrap()
            .records[0];
        model.acknowledged.clear();
        model.run(12);
        assert!(model.describe().contains("was recreated"), "{}", model.describe());
        if resets {
            model.reset();
            model.run(12);
            assert!(model.is_protected());
            assert_eq!(model.spared()[0][0], first);
        } else {
            model.promote("db").unwrap();
            model.expect(5, |model| !model.standbys.activated.is_empty());
            assert_eq!(model.disk(&standby)["data"].records[0], first);
        }
    }
}

#[test]
fn the_standby_suits_the_service_and_has_no_other_replicas_volume() {
    let mut model = Model::new(1, 3);
    model.perform(&format!(
        "create db {MANUAL} replicas=2 constraint=node.hostname!=n3"
    ));
    model.perform("run 3s");
    let text = model.describe();
    assert!(
        text.contains("another volume data in use") && text.contains("n3: "),
        "{text}"
    );
    model.perform("update db constraint=node.hostname!=n4");
    model.perform("run 3s");
    assert!(
        model.statuses().iter().all(|status| status.standby == "n3"),
        "{}",
        model.describe()
    );
}
