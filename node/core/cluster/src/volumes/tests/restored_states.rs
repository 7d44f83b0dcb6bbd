//! A state that may be from before a failover.

use super::{STRICT, World, spec};
use crate::volumes::survey::{self, Reports};
use crate::{recovery, standby};
use shoal_api_types::transfer::BackupCount;
use shoal_raft_objects::standby::{Phase, StandbyCopy};
use shoal_raft_objects::{
    Cluster, Duty, FoundVolume, Node, NodeState, Now, Proposal, Standby, StandbyOrder, Time, VolumeQuery,
    Write,
};
use shoal_raft_store::Outcome;
use std::time::Duration;

/// The replica runs on n1. Returns the record of a standby on n2.
pub(super) fn running() -> (World, Standby) {
    let mut world = World::new();
    world.find("data", &["n1"]);
    world.deploy(spec("db", STRICT, "data", 1));
    assert_eq!(world.places("db"), "n1");
    let record = Standby {
        id: "s".into(),
        volumes: vec!["data".into()],
        owner: "n1".into(),
        epoch: 1,
        copy: Some(StandbyCopy {
            node: "n2".into(),
            ..StandbyCopy::default()
        }),
        ..Standby::default()
    };
    (world, record)
}

fn write_later(world: &mut World, writes: Vec<Write>) {
    let proposal = Proposal {
        at: Time(2),
        writes,
        ..Proposal::default()
    };
    let outcome = world.state.apply(world.state.applied() + 1, &proposal);
    assert!(matches!(outcome, Outcome::Applied(_)), "{outcome:?}");
}

fn restored(has_standby: bool) -> World {
    let (mut world, record) = running();
    if has_standby {
        world.write(vec![Write::Create(record.into())]);
    }
    let cluster = Cluster {
        id: "new".into(),
        required_levels: world.state.cluster().expect("a cluster").required_levels,
        ..Cluster::default()
    };
    world.write(recovery::left_behind(&world.state));
    write_later(&mut world, vec![Write::Create(cluster.into())]);
    world
}

/// The hosts have joined, each with the year in which its volume was created, or without one.
fn survey_of(world: &mut World, hosts: &[(&str, &str)]) {
    let mut reports = Reports::new();
    for (host, created_at) in hosts {
        let mut node = Node {
            id: format!("new-{host}").into(),
            ..Node::default()
        };
        (node.description.hostname, node.status.state) = ((*host).into(), NodeState::Ready);
        let found = FoundVolume {
            name: "data".into(),
            backups: Some(BackupCount {
                created_at: (*created_at).into(),
                count: 0,
            }),
            ..FoundVolume::default()
        };
        reports.insert(
            node.id.clone(),
            Vec::from_iter((!created_at.is_empty()).then_some(found)),
        );
        if world.state.node(&node.id).is_none() {
            write_later(world, vec![Write::Create(node.into())]);
        }
    }
    let query = VolumeQuery {
        names: vec!["data".into()],
        ..VolumeQuery::default()
    };
    world.write(survey::forget_unused(&world.state));
    world.write(survey::apply(&world.state, &query, &reports));
    world.settle();
}

#[test]
fn the_owner_waits_for_the_host_of_its_standby() {
    let mut world = restored(true);
    survey_of(&mut world, &[("n1", "2025"), ("n3", "")]);
    world.expect_waiting("db", "standby copy on n2 may have been promoted");
    world.expect_waiting("db", "`shoal volume use n1/data`");
    survey_of(&mut world, &[("n1", "2025"), ("n2", ""), ("n3", "")]);
    assert_eq!(world.places("db"), "new-n1");
}

#[test]
fn only_a_later_copy_needs_the_users_choice() {
    for has_standby in [true, false] {
        let mut world = restored(has_standby);
        for _ in 0..2 {
            survey_of(&mut world, &[("n1", "2025"), ("n2", "2026")]);
            world.expect_waiting(
                "db",
                "`shoal volume use n2/data`, or with the former by `shoal volume use n1/data`",
            );
        }
        let mut world = restored(has_standby);
        survey_of(&mut world, &[("n1", "2025"), ("n2", "2024")]);
        assert_eq!(world.places("db"), "new-n1");
    }
}

#[test]
fn an_activation_that_has_ended_is_not_repeated() {
    let (mut world, mut record) = running();
    (record.owner, record.phase) = ("n2".into(), Phase::Activating { reversible: true });
    let saved = StandbyOrder {
        id: record.id.clone(),
        epoch: record.epoch,
        duty: Duty::Send,
        ..StandbyOrder::default()
    };
    world.write(vec![Write::Create(record.into())]);
    let is_forgotten = |world: &World| {
        standby::rules::may_be_forgotten(&saved, &standby::orders(&world.state, &"n2".into()))
    };
    let now = Now {
        clock: Time(1),
        wall: Time(1),
    };
    assert!(is_forgotten(&world));
    assert!(standby::report(&world.state, &"n3".into(), &saved.report(), now, Duration::ZERO).is_empty());
    world.write(standby::report(
        &world.state,
        &"n2".into(),
        &saved.report(),
        now,
        Duration::ZERO,
    ));
    assert!(!is_forgotten(&world));
    let record = world.state.standby(&saved.id).expect("a record");
    assert_eq!((record.phase, record.epoch), (Phase::Copying, 1));
}

#[test]
fn a_volume_that_its_service_has_left_is_not_lost() {
    let mut world = World::new();
    world.find("old", &["n1"]);
    world.find("kept", &["n1"]);
    world.deploy(spec("db", STRICT, "old kept", 1));
    world.deploy(spec("db", STRICT, "kept", 1));
    assert_eq!(world.places("db"), "n1");
    world.write(vec![Write::Delete {
        kind: shoal_raft_objects::Kind::Node,
        id: "n1".into(),
        touched: None,
    }]);
    let lost = crate::volumes::restore::lost(&world.state).map(|(copy, _)| copy.name.as_str());
    assert_eq!(Vec::from_iter(lost), ["kept"]);
}
