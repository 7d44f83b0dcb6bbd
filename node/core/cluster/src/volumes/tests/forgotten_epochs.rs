//! Reports of a failover that the managers lack. The record has n1 as the owner of epoch 1, and n2 as its standby.

use super::World;
use super::restored_states::running;
use crate::standby::{self, rules};
use shoal_api_types::swarm::PromoteRequest;
use shoal_raft_objects::{Cluster, CopyState, Duty, Now, Standby, StandbyOrder, Time, Write};
use std::time::Duration;

const NOW: Now = Now {
    clock: Time(1),
    wall: Time(1),
};
const RECEIVE: Duty = Duty::Receive { recorded: true };

fn reverted(is_restricted: bool) -> World {
    let (mut world, mut record) = running();
    (record.name, record.members) = ("db.1".into(), vec![("db".into(), 1)]);
    let mut cluster = Cluster::clone(world.state.cluster().expect("a cluster"));
    cluster.spec.worker_forwarding = !is_restricted;
    let settings = Write::Update {
        touched: cluster.meta.touched,
        object: cluster.into(),
    };
    world.write(vec![Write::Create(record.into()), settings]);
    world
}

fn order(epoch: u64, duty: Duty, peer: &str) -> StandbyOrder {
    StandbyOrder {
        id: "s".into(),
        epoch,
        generation: 2,
        duty,
        peer: peer.into(),
        ..StandbyOrder::default()
    }
}

fn report(world: &mut World, node: &str, order: &StandbyOrder) {
    report_after(world, node, order, 0);
}

/// The record's owner has first reported `seconds` ago.
fn report_after(world: &mut World, node: &str, order: &StandbyOrder, seconds: u64) {
    let heard = Duration::from_secs(seconds);
    world.write(standby::report(
        &world.state,
        &node.into(),
        &order.report(),
        NOW,
        heard,
    ));
    world.settle();
}

fn record(world: &World) -> &Standby {
    world.state.standby(&"s".into()).expect("a record")
}

fn is_forgotten(world: &World, node: &str, saved: &StandbyOrder) -> bool {
    rules::may_be_forgotten(saved, &standby::orders(&world.state, &node.into()))
}

#[test]
fn the_standby_of_a_later_epoch_names_its_owner() {
    for (witness, is_restricted) in [("n1", false), ("n1", true), ("n3", false)] {
        let (mut world, saved) = (reverted(is_restricted), order(2, RECEIVE, "n2"));
        assert!(is_forgotten(&world, witness, &saved));
        report(&mut world, witness, &saved);
        assert!(!is_forgotten(&world, witness, &saved));
        let (record, copy) = (record(&world), record(&world).copy.as_ref().expect("a copy"));
        assert_eq!((record.owner.as_str(), record.epoch), ("n2", 2));
        assert_eq!((copy.node.as_str(), copy.generation), (witness, 2));
    }
}

#[test]
fn an_owner_that_serves_is_not_replaced() {
    let (send, receive) = (order(2, Duty::Send, ""), order(2, RECEIVE, "n2"));
    for (witness, saved, is_restricted) in
        [("n2", &send, false), ("n2", &send, true), ("n3", &receive, false)]
    {
        let mut world = reverted(is_restricted);
        let tasks = |world: &World| {
            Vec::from_iter(
                world
                    .state
                    .tasks()
                    .iter()
                    .map(|task| (task.id.clone(), task.desired)),
            )
        };
        let before = tasks(&world);
        report_after(&mut world, witness, saved, 40);
        // The promoted node's own report changes nothing more.
        report_after(&mut world, "n2", &send, 41);
        assert_eq!(tasks(&world), before);
        assert_eq!(
            (record(&world).owner.as_str(), record(&world).replaced),
            ("n1", 3)
        );
        assert!(!is_forgotten(&world, "n2", &send));
        assert_eq!(standby::diverged_on(&world.state, &send.id), Some("n2"));

        // It is no dispute: a promotion goes to the standby's copy, and there is nothing to reset.
        assert!(standby::reset(&world.state, "db", None).is_err());
        let mut done = standby::orders(&world.state, &"n2".into()).remove(0).report();
        assert_eq!(done.duty, Duty::Retire);
        done.done = true;
        world.write(standby::report(
            &world.state,
            &"n2".into(),
            &done,
            NOW,
            Duration::ZERO,
        ));
        assert_eq!(
            standby::diverged_on(&world.state, &send.id),
            None,
            "no volume is kept"
        );
    }
}

#[test]
fn an_owner_yields_if_it_was_only_first_or_was_retired() {
    for (witness, saved, seconds) in [
        ("n2", order(2, Duty::Send, ""), 5),
        ("n1", order(2, RECEIVE, "n2"), 40),
    ] {
        let mut world = reverted(false);
        report_after(&mut world, witness, &saved, seconds);
        assert_eq!(record(&world).owner.as_str(), "n2");
        assert_eq!(standby::diverged_on(&world.state, &saved.id), None);
    }
}

#[test]
fn a_task_whose_end_is_reported_late_does_not_revive_a_retired_copy() {
    let mut world = reverted(false);
    let claim = order(2, Duty::Send, "").report();
    world.write(standby::report(
        &world.state,
        &"n2".into(),
        &claim,
        NOW,
        Duration::ZERO,
    ));
    let mut done = standby::orders(&world.state, &"n1".into()).remove(0).report();
    done.done = true;
    assert_eq!(done.duty, Duty::Retire);
    world.write(standby::report(
        &world.state,
        &"n1".into(),
        &done,
        NOW,
        Duration::ZERO,
    ));
    world.settle();
    let current = world
        .state
        .volumes()
        .iter()
        .filter(|copy| copy.state == CopyState::Current);
    assert_eq!(Vec::from_iter(current.map(|copy| copy.node.as_str())), ["n2"]);
}

#[test]
fn a_later_epoch_of_the_same_owner_stops_nothing() {
    let (mut world, saved) = (reverted(true), order(2, RECEIVE, "n1"));
    assert!(!is_forgotten(&world, "n2", &saved));
    report(&mut world, "n2", &saved);
    assert_eq!(world.places("db"), "n1");
}

#[test]
fn a_restricted_worker_that_was_no_standby_stops_nothing() {
    for saved in [order(2, Duty::Send, ""), order(2, RECEIVE, "n2")] {
        let mut world = reverted(true);
        report(&mut world, "n3", &saved);
        assert_eq!(world.places("db"), "n1");
    }
}

#[test]
fn a_restricted_standby_makes_the_replica_wait_for_a_user() {
    for accepts in [true, false] {
        let (mut world, saved) = (reverted(true), order(2, Duty::Send, ""));
        report(&mut world, "n2", &saved);
        // Neither the owner nor a stranger ends that.
        let own = standby::orders(&world.state, &"n1".into()).remove(0);
        report(&mut world, "n1", &own);
        report(&mut world, "n3", &order(3, Duty::Send, ""));
        world.expect_waiting("db", "`shoal service promote db.1`");
        world.expect_waiting("db", "`shoal service standby --reset db.1`");

        let service = world.state.service_named("db").expect("a service");
        let writes = match accepts {
            true => standby::promote(&world.state, service, &PromoteRequest::default(), NOW)
                .map(|promotion| promotion.writes),
            false => standby::reset(&world.state, "db", None),
        };
        world.write(writes.expect("a choice"));
        world.settle();
        let (live, kept) = if accepts { ("n2", "n1") } else { ("n1", "n2") };
        assert_eq!(world.places("db"), live);
        assert_eq!(record(&world).retired[0].node.as_str(), kept);
        assert!(!is_forgotten(&world, "n2", &saved));
    }
}
