//! The volume on n1 is from before its newest backup. Its standby copy on n2 was captured after that backup.

use super::World;
use super::restored_states::running;
use crate::standby::{self, rules};
use crate::volumes::records;
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{GoodBackup, Source};
use shoal_api_types::swarm::{StandbyProblem, StandbyProblemKind};
use shoal_api_types::transfer::{BackupCount, BackupCounts};
use shoal_raft_objects::standby::{Point, VolumeVersion};
use shoal_raft_objects::{BackupSource, StandbyReport, Time, Volume, Write};
use std::time::Duration;

fn counts(count: u64) -> BackupCounts {
    let created_at = "2026".into();
    [("data".into(), BackupCount { created_at, count })].into()
}

fn backed_up(problem: Option<StandbyProblemKind>) -> World {
    let (mut world, mut record) = running();
    (record.name, record.members) = ("db.1".into(), vec![("db".into(), 1)]);
    record.owner_problem = problem.map(|kind| StandbyProblem {
        kind,
        message: String::new(),
    });
    record.copy.as_mut().expect("a copy").point = Some(Point {
        epoch: 1,
        taken_at: Time(60_000_000_000),
        versions: [("data".into(), VolumeVersion::default())].into(),
        ..Point::default()
    });
    let mut source = Source {
        target: "store".into(),
        name: "db.1".into(),
        identities: [("data".into(), "a".into())].into(),
        last: Some(GoodBackup {
            counts: counts(2),
            ..GoodBackup::default()
        }),
        ..Source::default()
    };
    source.subject.node_id = "n1".into();
    let source = BackupSource::from(source);
    world.write(vec![Write::Create(record.into()), Write::Create(source.into())]);
    world
}

fn detect(world: &mut World) {
    let stored = records::get(&world.state, "data", &"n1".into()).expect("a record");
    let mut copy = Volume::clone(stored);
    (copy.missing, copy.reverted) = (true, true);
    let touched = copy.meta.touched;
    world.write(vec![Write::Update {
        touched,
        object: copy.into(),
    }]);
}

#[test]
fn both_nodes_refuse_a_round_until_a_user_accepts_the_data() {
    let mut world = backed_up(None);
    let admits = |world: &World, found: &BackupCounts| {
        ["n1", "n2"].map(|node| {
            let order = standby::orders(&world.state, &node.into()).remove(0);
            rules::check_backup_counts(&order, found).is_ok()
        })
    };
    assert_eq!(admits(&world, &counts(1)), [false; 2]);
    assert_eq!(admits(&world, &counts(2)), [true; 2]);
    assert_eq!(admits(&world, &BackupCounts::new()), [true; 2]);
    detect(&mut world);
    world.write(records::choose(&world.state, "data", &"n1".into()).expect("a choice"));
    assert_eq!(admits(&world, &counts(1)), [true; 2]);
}

#[test]
fn the_copy_is_advised_only_if_the_reverted_volume_is_behind_it() {
    for (problem, command) in [
        (None, "shoal data restore store/db.1"),
        (Some(StandbyProblemKind::Failed), "shoal data restore store/db.1"),
        (
            Some(StandbyProblemKind::SourceBehind),
            "shoal service promote db.1",
        ),
    ] {
        let mut world = backed_up(problem);
        detect(&mut world);
        let task = world.state.tasks().iter().next().expect("a task");
        let missing = crate::data::missing(&world.state, task, Some(&"n1".into())).expect("missing data");
        assert_eq!(missing.command.as_deref(), Some(command));
    }
}

#[test]
fn a_later_report_corrects_an_understated_age() {
    let mut world = backed_up(None);
    let order = standby::orders(&world.state, &"n2".into()).remove(0);
    let now = Time(1_000_000_000_000).into();
    for (reported, shown) in [(59, 59), (60, 59), (164, 164), (100, 164)] {
        let copy = world
            .state
            .standby(&order.id)
            .and_then(|record| record.copy.clone());
        let report = StandbyReport {
            point: copy.and_then(|copy| copy.point),
            age: Some(Duration::from_secs(reported)),
            ..order.report()
        };
        let writes = standby::report(&world.state, &"n2".into(), &report, now, Duration::ZERO);
        if !writes.is_empty() {
            world.write(writes);
        }
        let status = standby::statuses(&world.state, None, now).remove(0);
        assert_eq!(status.point.expect("a point").age, shown * 1_000_000_000);
    }
}

#[test]
fn a_backup_after_the_copy_has_writes_that_it_lacks() {
    for (seconds, expected) in [(59, false), (61, true)] {
        let mut world = backed_up(None);
        let mut source = Source {
            target: "other".into(),
            name: "db.1".into(),
            last: Some(GoodBackup {
                time: Timestamp::from_unix(seconds, 0),
                ..GoodBackup::default()
            }),
            ..Source::default()
        };
        (source.subject.members, source.subject.slot) = (vec!["db".into()], 1);
        world.write(vec![Write::Create(BackupSource::from(source).into())]);
        let record = world.state.standby(&"s".into()).expect("a record");
        assert_eq!(standby::lacks_saved_writes(&world.state, record), expected);
    }
}
