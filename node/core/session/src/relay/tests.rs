use super::*;

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn accepted_round(relay: &mut Relay, cold_start: bool, now: Duration) -> Report {
    let report = relay.begin_round(now);
    let outcome = Outcome::Accepted {
        leader: "leader".into(),
        applied: 1,
        cold_start,
    };
    assert_eq!(relay.end_round(outcome, 1, now), End::None);
    report
}

fn alive(nodes: &[&str]) -> Report {
    Report {
        alive: nodes.iter().map(|node| NodeId::from(*node)).collect(),
        ..Report::default()
    }
}

#[test]
fn a_late_report_does_not_revive_a_node_that_left() {
    let (mut relay, node) = (Relay::default(), NodeId::from("n"));
    relay.record(&node, Signal::Left, ms(0));
    for (now, signal) in [(ms(1000), Signal::Left), (ms(2000), Signal::Alive)] {
        relay.receive_report(&"follower".into(), alive(&["n"]), now);
        assert_eq!(relay.take_update(true, now).inbox.signals[&node].0, signal);
    }
}

#[test]
fn a_session_opens_only_once_the_leader_knows_of_it() {
    let mut relay = Relay::default();
    let ticket = relay.submit(&"n".into(), Signal::Alive, ms(0));
    assert!(accepted_round(&mut relay, false, ms(0)).alive.is_empty());
    assert!(relay.delivered() < ticket && relay.pause(ms(0)).max.is_zero());
    assert_eq!(accepted_round(&mut relay, false, ms(1)).alive.len(), 1);
    assert!(relay.delivered() >= ticket);
}

#[test]
fn a_silent_follower_excuses_its_agents_once_and_not_itself() {
    let (mut relay, follower) = (Relay::default(), NodeId::from("follower"));
    relay.receive_report(&follower, alive(&["follower", "worker"]), ms(100));
    relay.receive_report(&follower, alive(&[]), ms(2000));
    let unreported = relay.take_update(true, ms(4000)).observed.unreported;
    assert_eq!(unreported, BTreeMap::from([("worker".into(), ms(100))]));
}

#[test]
fn a_follower_inherits_the_cold_start_until_it_is_over() {
    for cold_start in [true, false] {
        let mut relay = Relay::default();
        accepted_round(&mut relay, cold_start, ms(0));
        let takeover = relay.take_over(ms(700));
        assert_eq!(takeover.cold_start, cold_start);
        relay.end_cold_start(ms(800));
        assert_eq!(relay.warm_for(ms(900)), ms(if cold_start { 100 } else { 900 }));
        assert_eq!(takeover.former, Some(("leader".into(), ms(700))));
    }
}

#[test]
fn a_session_waits_for_the_replica_to_catch_up() {
    let mut relay = Relay::default();
    accepted_round(&mut relay, false, ms(0));
    let ticket = relay.submit(&"n".into(), Signal::Alive, ms(1));
    for (applied, own_index, opens) in [(5, 1, false), (7, 4, false), (9, 5, true)] {
        relay.begin_round(ms(applied));
        relay.end_round(
            Outcome::Accepted {
                leader: "leader".into(),
                applied,
                cold_start: false,
            },
            own_index,
            ms(applied),
        );
        assert_eq!(relay.delivered() >= ticket, opens);
    }
}
