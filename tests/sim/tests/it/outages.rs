//! Sessions, heartbeats and liveness under faults. `SHOAL_SWEEP=1` tries every length of each fault instead of a few;
//! `SHOAL_SEEDS` and `SHOAL_FIRST_SEED` choose the random outages.

use shoal_raft_objects::HoldReason;
use shoal_tests_sim::cluster::fault::{Fault, Kind};
use shoal_tests_sim::cluster::outage::{self, Outage, Report};
use std::time::Duration;

/// Places in a cluster with three managers.
const LEADER: usize = 0;
const FOLLOWER: usize = 1;
const OTHER_FOLLOWER: usize = 2;
const WORKER: usize = 3;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Runs them all, so that a failure shows which lengths or seeds are affected.
fn run_all(outages: impl Iterator<Item = Outage>, expected: impl Fn(&Report) -> bool) {
    let failures = outages.filter_map(|outage| match outage.run() {
        Ok(report) => (!expected(&report)).then(|| format!("{report:?}\n  {outage:?}")),
        Err(violation) => Some(violation),
    });
    assert_eq!(
        failures.inspect(|failure| println!("{failure}")).count(),
        0,
        "failed runs"
    );
}

/// `sample` has the lengths for the default run. Each length is also its run's seed.
fn sweep(
    managers: u64,
    sample: &[u64],
    faults: impl Fn(u64) -> Vec<Fault>,
    expected: impl Fn(&Report) -> bool,
) {
    let lengths =
        outage::lengths().filter(|length| number("SHOAL_SWEEP").is_some() || sample.contains(length));
    run_all(
        lengths.map(|length| Outage::new(length, managers, faults(length))),
        expected,
    );
}

fn only_down(allowed: &[usize]) -> impl Fn(&Report) -> bool {
    move |report| report.down.keys().all(|place| allowed.contains(place))
}

fn is_replaced_by(place: usize, limit: u64) -> impl Fn(&Report) -> bool {
    move |report| matches!(report.down.get(&place), Some((at, None)) if *at <= limit)
}

fn is_held(place: usize, reason: HoldReason) -> impl Fn(&Report) -> bool {
    move |report| {
        report
            .down
            .get(&place)
            .is_some_and(|(_, hold)| *hold == Some(reason))
    }
}

#[test]
fn a_follower_that_is_cut_off_takes_no_worker_down() {
    let cut = |length| {
        vec![Fault::new(
            Kind::Cut(vec![LEADER, OTHER_FOLLOWER]),
            &[FOLLOWER],
            0..length,
        )]
    };
    sweep(3, &[8000], cut, only_down(&[FOLLOWER]));
}

#[test]
fn a_follower_deaf_to_the_leader_takes_no_node_down() {
    let cut = |length| vec![Fault::new(Kind::CutTo(vec![FOLLOWER]), &[LEADER], 0..length)];
    sweep(3, &[8100, 8200], cut, only_down(&[]));
}

#[test]
fn a_sole_managers_stalls_take_no_node_down() {
    let stalls = |length| Fault::new(Kind::Stall, &[LEADER], 0..length).flapping(1500, 3);
    sweep(1, &[3500, 3600], stalls, only_down(&[]));
}

#[test]
fn a_returning_quorum_takes_no_node_down() {
    let lapse = |length| {
        vec![
            Fault::new(Kind::PowerOff, &[OTHER_FOLLOWER], 0..length + 11_000),
            Fault::new(Kind::Stall, &[FOLLOWER], 6000..6000 + length),
        ]
    };
    sweep(3, &[6800, 7200], lapse, only_down(&[OTHER_FOLLOWER]));
}

#[test]
fn workers_find_the_new_leader_among_stalled_managers() {
    let stall = |length| vec![Fault::new(Kind::Stall, &[LEADER, FOLLOWER], 0..length)];
    sweep(5, &[9000], stall, only_down(&[LEADER, FOLLOWER]));
}

#[test]
fn stalls_well_within_a_long_grace_end_no_session() {
    let mut outage = Outage::new(
        1,
        3,
        Fault::new(Kind::Stall, &[FOLLOWER], 0..3500).flapping(1500, 5),
    );
    (outage.shape.heartbeat, outage.shape.workers) = (Some(Duration::from_secs(5)), 12);
    assert_eq!(outage.run().unwrap().sessions_lost, 0);
}

#[test]
fn a_dead_host_of_any_role_is_down_after_one_grace() {
    for host in [LEADER, FOLLOWER, WORKER] {
        sweep(
            3,
            &[1000],
            |_| vec![Fault::new(Kind::PowerOff, &[host], 0..5000)],
            is_replaced_by(host, 4400),
        );
    }
}

#[test]
fn flapping_managers_do_not_keep_a_dead_host_up() {
    // The second cluster's leader listens for 40% of the time.
    for (managers, flapping, limit) in [(3, FOLLOWER, 9000), (1, LEADER, 32_000)] {
        let mut faults = Fault::new(Kind::Stall, &[flapping], 0..2100).flapping(1400, limit / 3500 + 1);
        faults.push(Fault::new(Kind::PowerOff, &[WORKER], 0..limit));
        sweep(
            managers,
            &[1000],
            |_| faults.clone(),
            is_replaced_by(WORKER, limit),
        );
    }
}

#[test]
fn a_daemon_of_any_role_announces_its_return() {
    for host in [LEADER, FOLLOWER, WORKER] {
        sweep(
            3,
            &[1000],
            |_| vec![Fault::new(Kind::StopDaemon, &[host], 0..6000)],
            is_held(host, HoldReason::DaemonRestart),
        );
    }
}

#[test]
fn a_cold_start_outlasts_further_elections() {
    let faults = |_| {
        let stall = |manager: u64| {
            Fault::new(
                Kind::Stall,
                &[manager as usize],
                3000 + manager * 2000..4500 + manager * 2000,
            )
        };
        let power_cut = [
            Fault::new(Kind::PowerOff, &[0, 1, 2, 4, 5], 0..1000),
            Fault::new(Kind::PowerOff, &[WORKER], 0..20_000),
        ];
        (0..3).map(stall).chain(power_cut).collect()
    };
    sweep(3, &[1000], faults, is_held(WORKER, HoldReason::ColdStart));
}

#[test]
fn random_outages_keep_the_invariants() {
    let first = number("SHOAL_FIRST_SEED").unwrap_or(70);
    run_all(
        (first..first + number("SHOAL_SEEDS").unwrap_or(8)).map(Outage::draw),
        |_| true,
    );
}
