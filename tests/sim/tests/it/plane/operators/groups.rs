//! Moves and drains of groups, case by case.

use super::ALL;
use super::file::{File, Tool};
use super::model::{Model, node};
use serde_json::json;
use shoal_node_core_cluster::moves;
use shoal_node_core_cluster::volumes::records;
use shoal_raft_objects::MovePhase::{self, *};
use shoal_raft_objects::{Availability, CopyState, NodeId, ReplicaMove, TaskState};
use shoal_tests_sim::plane::disk::Volume;
use shoal_tests_sim::plane::story;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(200);

/// One group of all services, whose data is on n1.
fn deployed(file: File) -> Model {
    let mut model = Model::new(
        1,
        File {
            reads_data: true,
            ..file
        },
    );
    model.compose_up(1).unwrap();
    model.compose = None;
    model.deploy(Tool::Shoal, false, ALL).unwrap();
    model.run(Duration::from_secs(2));
    model.assert_all_on(1);
    model
}

impl Model {
    fn last_move(&self) -> ReplicaMove {
        moves::all(&self.world.state).last().unwrap().clone()
    }

    #[track_caller]
    fn reach(&mut self, phase: MovePhase) {
        let is_reached = self.run_until(LIMIT, |model| model.last_move().phase == phase);
        assert!(is_reached, "{}", self.describe());
    }

    #[track_caller]
    fn assert_all_on(&mut self, number: usize) {
        self.run(Duration::from_secs(5));
        self.check();
        let (places, replicas) = (self.places(), self.file.specs(Tool::Shoal).len() - 1);
        let there = places.values().filter(|place| **place == node(number).as_str());
        assert_eq!(there.count(), replicas, "{}", self.describe());
    }

    fn recorded(&self, name: &str, number: usize) -> Option<(CopyState, u64)> {
        records::get(&self.world.state, name, &node(number)).map(|record| (record.state, record.epoch))
    }

    fn command(&mut self, line: &str) {
        story::command(&mut self.world, line, &mut String::new());
    }

    fn job_nodes(&self) -> Vec<NodeId> {
        let tasks = self.users("app_files").into_iter();
        tasks
            .filter(|task| task.job_iteration.is_some())
            .map(|task| task.node_id)
            .collect()
    }
}

#[test]
fn a_group_moves_as_one_with_its_records() {
    let mut model = deployed(File {
        has_vpn: true,
        ..File::default()
    });
    let moving = model.move_replica("app_db", &node(2)).unwrap();
    let names: Vec<_> = moving
        .volumes
        .iter()
        .map(|volume| volume.source.as_str())
        .collect();
    assert_eq!(
        (names, moving.companions.len()),
        (vec!["app_data", "app_files", "app_web.1.state"], 4)
    );
    model.reach(Activating);
    let (state, epoch) = model.recorded("app_data", 1).unwrap();
    assert_eq!(
        (state, model.recorded("app_data", 2), model.places().len()),
        (CopyState::Current, None, 0)
    );
    model.reach(Starting);
    assert_eq!(model.recorded("app_data", 1), Some((CopyState::Outdated, epoch)));
    assert_eq!(
        model.recorded("app_data", 2),
        Some((CopyState::Current, epoch + 1))
    );
    model.reach(Cleaning);
    assert_eq!(
        model.places().len(),
        4,
        "the original outlives the start of all members"
    );
    model.reach(Done);
    assert_eq!(
        model.recorded("app_web.1.state", 1).unwrap().0,
        CopyState::Removed
    );
    assert!(model.disk(&node(1)).is_empty());
    model.assert_all_on(2);
    assert!(model.run_until(LIMIT, |model| model.job_nodes() == [node(2)]));
}

#[test]
fn a_running_job_is_awaited_and_the_next_one_held() {
    let mut model = deployed(File::default());
    assert!(model.run_until(LIMIT, |model| model.job_nodes() == [node(1)]));
    model.move_replica("app_db", &node(2)).unwrap();
    assert!(model.run_until(LIMIT, |model| model.last_move().awaits_job_since.is_some()));
    assert_eq!(model.places().len(), 3);
    model.reach(Stopping);
    let job = model.world.service("app_report").unwrap().id;
    assert!(
        model
            .world
            .state
            .tasks_of_service(&job)
            .all(|task| task.status.state == TaskState::Complete)
    );
    model.run(Duration::from_millis(100));
    model.world.run_job("app_report").unwrap();
    assert!(model.run_until(LIMIT, |model| !model.job_nodes().is_empty()));
    assert_eq!(model.job_nodes(), [node(2)]);
}

#[test]
fn a_failed_move_brings_back_members_that_never_restart() {
    for phase in [Copying, Stopping, Syncing, Starting] {
        let mut model = deployed(File::default());
        for name in ["app_db", "app_web", "app_worker"] {
            model.command(&format!("update {name} restart=none"));
        }
        model.run(Duration::from_secs(10));
        model.move_replica("app_web", &node(2)).unwrap();
        model.reach(phase);
        if phase == Starting {
            assert!(model.run_until(LIMIT, |model| model.places().len() == 3));
            model.world.remove_node("n2");
            // The user goes back to older data.
            let originals = model.disk(&node(1)).clone().into_iter();
            model.acknowledged = originals.map(|(name, volume)| (name, volume.records)).collect();
            model.run(Duration::from_secs(30));
            assert!(model.places().is_empty());
        }
        model.cancel("app_worker").unwrap();
        model.reach(Failed);
        model.assert_all_on(1);
        assert_eq!(model.recorded("app_files", 1).unwrap().0, CopyState::Current);
        let left = model.recorded("app_files", 2).map(|(state, _)| state);
        assert!(
            matches!(left, None | Some(CopyState::Removed | CopyState::Outdated)),
            "{left:?}"
        );
    }
}

#[test]
fn a_kept_original_is_named_once_the_target_is_lost() {
    let mut model = deployed(File::default());
    model.move_replica("app_web", &node(2)).unwrap();
    model.reach(Cleaning);
    assert_eq!(moves::kept_original(&model.world.state, "app_files"), None);
    model.world.kill("n2");
    model.world.remove_node("n2");
    // The next work on the nodes would delete the original.
    model.world.run(Duration::from_secs(1));
    assert_eq!(model.last_move().phase, Failed);
    let way = moves::kept_original(&model.world.state, "app_files").unwrap();
    assert!(way.contains("`shoal volume use n1/app_files`"), "{way}");
}

#[test]
fn the_target_has_to_suit_every_member() {
    let mut model = deployed(File::default());
    model.command("update app_report constraint=node.hostname!=n2");
    model.command("update app_web cpus=2");
    model.command("update app_worker cpus=2");
    model.command("resource n3 cpus=3");
    model.run(Duration::from_secs(10));
    assert!(
        model
            .move_replica("app_db", &node(2))
            .unwrap_err()
            .contains("(for app_report.1)")
    );
    assert!(
        model
            .move_replica("app_db", &node(3))
            .unwrap_err()
            .contains("(for app_w")
    );
    model.command("resource n3 cpus=4");
    model.evacuate(&node(1), false).unwrap();
    model.assert_all_on(3);
}

#[test]
fn a_drain_moves_the_data_of_idle_services() {
    let mut model = deployed(File::default());
    model.command("create old replicas=2 volume=old{{.Task.Slot}} constraint=node.hostname==n1");
    model.run(Duration::from_secs(2));
    model.command("update old replicas=0 constraint=node.hostname!=n9");
    ["app_db", "app_web", "app_worker"]
        .iter()
        .for_each(|name| model.scale(name, 0));
    model.run(Duration::from_secs(10));
    model.evacuate(&node(1), false).unwrap();
    assert!(model.disk(&node(1)).is_empty(), "{}", model.describe());
    model.command("update old replicas=2");
    model.recover().unwrap_or_else(|why| panic!("{why}"));
}

#[test]
fn replicas_that_wait_for_a_drained_node_can_move() {
    let mut model = deployed(File::default());
    model.set_availability(&node(1), Availability::Drain);
    model.file.version += 1;
    model.deploy(Tool::Shoal, false, ALL).unwrap();
    model.run(Duration::from_secs(10));
    let state = &model.world.state;
    let waiting = moves::bound_replicas(state, state.node(&node(1)).unwrap());
    assert_eq!(waiting, ["app_db.1", "app_report.1", "app_web.1", "app_worker.1"]);
    model.move_replica("app_worker", &node(3)).unwrap();
    model.reach(Done);
    model.assert_all_on(3);
}

#[test]
fn a_volume_moves_while_its_stack_is_removed() {
    let mut model = deployed(File::default());
    model
        .service_names()
        .iter()
        .for_each(|name| model.world.remove(name));
    model.run(Duration::from_secs(5));
    model.move_volume("app_data", &node(1), &node(2)).unwrap();
    model.reach(Done);
    assert!(
        model
            .move_volume("app_data", &node(1), &node(3))
            .unwrap_err()
            .contains("no such volume")
    );
    model.file.reads_data = false;
    model.recover().unwrap();
    assert_eq!(
        (&*model.places()["app_db"], &*model.places()["app_web"]),
        ("n2", "n1")
    );
}

#[test]
fn a_groups_host_path_moves_unless_it_is_left_by_force() {
    let mut model = deployed(File {
        has_path: true,
        ..File::default()
    });
    for target in [2, 1] {
        model.move_replica("app_db", &node(target)).unwrap();
        model.reach(Done);
        model.assert_all_on(target);
    }
    model.acknowledged.remove("/srv/spool");
    let state = model.world.state.clone();
    let forced = model.change_moves((&node(1), None), |_, all, ids| {
        moves::evacuate(&state, all, state.node(&node(1)).unwrap(), true, ids)
    });
    let target = forced.unwrap()[0].target.clone();
    model.reach(Syncing);
    model.acknowledged.remove("/srv/spool");
    model.reach(Done);
    model.assert_all_on(if target == node(2) { 2 } else { 3 });

    for (path, is_refused) in [("/srv/own", true), ("/var/run/docker.sock", false)] {
        let mut model = Model::new(1, File::default());
        let container = json!({"Image": "web", "Mounts": [{"Type": "bind", "Source": path, "Target": "/d"}]});
        model.write(
            serde_json::from_value(json!({"Name": "a", "TaskTemplate": {"ContainerSpec": container}}))
                .unwrap(),
        );
        model.run(Duration::from_secs(2));
        let source = model.places()["a"].as_str().into();
        assert_eq!(model.evacuate(&source, false).is_err(), is_refused);
    }
}

#[test]
fn a_constraint_of_an_earlier_release_ends_with_one_deploy() {
    let mut model = Model::new(1, File::default());
    model.deploy(Tool::Tied(1), false, 1).unwrap();
    model.run(Duration::from_secs(2));
    assert!(model.move_replica("app_db", &node(2)).is_err());
    let task = model.users("app_data").remove(0);
    model.deploy(Tool::Shoal, false, ALL).unwrap();
    model.run(Duration::from_secs(5));
    assert_eq!(model.users("app_data")[0].id, task.id);
    model.move_replica("app_db", &node(2)).unwrap();
    model.reach(Done);
    assert_eq!(model.places()["app_db"], "n2");
}

#[test]
fn a_leftover_copy_is_named_and_never_just_removed() {
    let mut model = deployed(File::default());
    model.disk(&node(2)).insert("app_data".into(), Volume::default());
    model
        .disk(&node(3))
        .insert("app_data".into(), Volume::filled(vec![0]));
    let other = model.move_replica("app_db", &node(3)).unwrap_err();
    assert!(
        other.contains("the current copy is on n1") && other.contains("backup -o FILE n3/app_data"),
        "{other}"
    );
    let stale = model.move_volume("app_data", &node(3), &node(2)).unwrap_err();
    assert!(stale.contains("the one on n1 is current"), "{stale}");
    // Only its node knows whether an empty volume is a disk that awaits the data.
    model.move_replica("app_db", &node(2)).unwrap();
}
