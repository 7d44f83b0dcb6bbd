//! Failover follows the health and the version of the data, not the daemon.

use super::Step;
use super::cases::{AUTO, MANUAL, protected};
use super::model::Model;
use shoal_node_core_cluster::standby::{layout, promote};
use shoal_node_core_cluster::volumes::records;
use shoal_node_core_cluster::{is_wanted, waits_for};
use shoal_raft_objects::{Condition, ConditionKind, CopyState, Role, Task, TaskState};
use shoal_tests_sim::plane::disk::Volume;

impl Model {
    /// The user chooses to continue with the data on `node`.
    fn accept_data(&mut self, node: &str) {
        let records = self.disk(node)["data"].records.clone();
        self.acknowledged.insert("data".into(), (node.into(), 0, records));
    }

    #[track_caller]
    fn has_problem(&self, text: &str) {
        let problem = self.statuses().remove(0).problem.unwrap_or_default();
        assert!(problem.message.contains(text), "{}", self.describe());
    }
}

#[test]
fn a_reverted_owner_waits_for_a_promotion_or_a_reset() {
    for (options, resets) in [(MANUAL, false), (AUTO, false), (AUTO, true)] {
        let (mut model, owner, standby) = protected(options);
        model.run(10);
        model.revert_owner();
        assert!(!model.run_until(90, |model| !model.writers.is_empty()));
        model.has_problem("shoal service promote db.1");
        if resets {
            model.accept_data(&owner);
            model.reset();
            model.expect(10, |model| model.writes_on(&owner) && !model.spared().is_empty());
            assert!(model.destroyed[0].starts_with(model.spared()[0]));
        } else {
            model.promote("db").unwrap();
            model.expect(10, |model| model.writes_on(&standby));
        }
    }
}

#[test]
fn a_task_that_waits_on_a_full_disk_names_the_promotion() {
    let (mut model, owner, standby) = protected(AUTO);
    let (kind, message) = (ConditionKind::DiskFull, String::new());
    model.world.redescribe(&owner, |node| {
        node.description.conditions = vec![Condition { kind, message }]
    });
    let state = &model.world.state;
    let mut task = Task::clone(state.tasks().iter().find(|task| is_wanted(task)).unwrap());
    task.status.state = TaskState::Preparing;
    assert_eq!(
        waits_for(state, &task),
        format!(
            "the disk of {owner} is full: free some space there, or move the replica to {standby} by `shoal service promote db.1`"
        )
    );
}

#[test]
fn other_data_on_any_node_sets_the_copy_aside() {
    for target in ["n1", "n2", "n3", "n4"] {
        let (mut model, owner, _) = protected(MANUAL);
        model.perform("update db replicas=0");
        model.run(12);
        let written = model.acknowledged.remove("data").unwrap().2;
        model.disk(target).insert("data".into(), Volume::filled(vec![1]));
        model.accept_data(target);
        if target != owner {
            let found = records::mark(&model.world.state, "data", &target.into(), CopyState::Found);
            model.world.must(Vec::from_iter(found));
            model
                .world
                .must(records::choose(&model.world.state, "data", &target.into()).unwrap());
        }
        model.perform("update db replicas=1");
        model.run(20);
        assert!(
            model.writes_on(target) && model.is_protected(),
            "{}",
            model.describe()
        );
        assert_eq!(model.spared(), [&written], "{target}");
    }
}

#[test]
fn no_failover_undoes_a_restore_on_the_owner() {
    let (mut model, owner, _) = protected(AUTO);
    model.perform("update db replicas=0");
    model.run(12);
    // No round succeeds from here on.
    model.cut_from_peers(&owner);
    model.disk(&owner).insert("data".into(), Volume::filled(vec![1]));
    model.accept_data(&owner);
    model.perform("update db replicas=1");
    model.expect(10, |model| model.writes_on(&owner));
    model.world.kill(&owner);
    model.run(90);
    assert!(model.writers.is_empty(), "{}", model.describe());
    model.has_problem("from before the last restore");
    let (world, request) = (&model.world, Default::default());
    let promotion = promote(
        &world.state,
        &world.service("db").unwrap(),
        &request,
        world.now.into(),
    );
    let warnings = promotion.unwrap().response.warnings.concat();
    assert!(warnings.contains("replaced data becomes live"), "{warnings}");
}

#[test]
fn a_dead_or_hung_disk_fails_over_unless_it_recovers() {
    let (mut model, owner, standby) = protected(AUTO);
    model.step(Step::FailDisk, &owner);
    model.run(20);
    model.step(Step::RepairAll, "");
    model.run(40);
    assert!(model.writes_on(&owner) && model.record().epoch == 1);
    model.step(Step::FailDisk, &owner);
    model.expect(45, |model| model.writes_on(&standby));
    model.run(10);
    let third = model.pair().1;
    model.step(Step::RepairAll, "");
    model.world.redescribe(&standby, |node| {
        node.description.conditions = vec![Condition {
            kind: ConditionKind::DiskHung,
            message: String::new(),
        }]
    });
    model.expect(45, |model| model.writes_on(&third));
}

#[test]
fn a_dead_disk_beyond_max_loss_needs_the_command() {
    for options in [MANUAL, &format!("{AUTO} shoal.volumes.failover.max-loss=1m")] {
        let (mut model, owner, standby) = protected(options);
        model.cut_from_peers(&owner);
        model.run(40);
        model.step(Step::FailDisk, &owner);
        model.run(5);
        let touched = model.record().meta.touched;
        model.run(60);
        assert_eq!(model.record().meta.touched, touched, "the fence is not repeated");
        model.has_problem("shoal service promote db.1");
        model.promote("db").unwrap();
        model.expect(10, |model| model.writes_on(&standby));
    }
}

#[test]
fn a_stopped_daemon_interrupts_no_write() {
    let (mut model, owner, standby) = protected(AUTO);
    model.step(Step::StopDaemon, &owner);
    assert!(!model.run_until(200, |model| !model.writes_on(&owner)));
    model.has_problem("daemon-stopped");
    model.world.kill(&owner);
    model.expect(45, |model| model.writes_on(&standby));
}

#[test]
fn a_shutdown_fails_over_only_with_all_writes() {
    let (mut model, owner, standby) = protected(AUTO);
    model.step(Step::ShutDown, &owner);
    model.run(5);
    // The last point of the first shutdown lacks the writes since the reboot.
    model.cut_from_peers(&owner);
    model.world.boot(&owner);
    model.expect(15, |model| model.writes_on(&owner));
    model.step(Step::ShutDown, &owner);
    model.run(60);
    model.has_problem("announced its shutdown");
    model.step(Step::RepairAll, "");
    model.run(17);
    model.step(Step::ShutDown, &owner);
    model.expect(45, |model| model.writes_on(&standby));
    assert!(model.replaced.is_empty());
}

#[test]
fn a_layout_that_depends_on_one_host_is_named() {
    let (mut model, owner, standby) = protected(AUTO);
    let mut risk = |managers: &[&str]| {
        for name in ["n1", "n2", "n3", "n4"] {
            let role = if managers.contains(&name) {
                Role::Manager
            } else {
                Role::Worker
            };
            model.world.redescribe(name, |node| node.spec.role = role);
        }
        let warning = layout::warning(&model.world.state, &model.world.service("db").unwrap().spec);
        assert_eq!(warning.is_some(), managers.len() < 3);
        layout::risk(&model.world.state, model.record()).unwrap_or_default()
    };
    assert!(risk(&[&standby]).contains(&format!("freezes while {standby} is down")));
    assert!(risk(&[&owner]).contains("cannot fail over"));
    assert_eq!(risk(&["n1", "n2", "n3"]), "");
}

#[test]
fn a_task_without_quorum_and_standby_freezes_and_loses_nothing() {
    let (mut model, owner, standby) = protected(AUTO);
    model.step(Step::StopDaemon, &standby);
    model.without_quorum(|model| model.expect(32, |model| model.writers.is_empty()));
    model.expect(5, |model| model.writes_on(&owner));
    assert!(model.replaced.is_empty());
}
