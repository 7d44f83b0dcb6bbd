//! Reads and writes through any manager are linearizable, whatever happens to a minority that includes the leader.
//!
//! Each fault is injected once. `SHOAL_FAULT_SECONDS=60` repeats each for that long, on five managers too.

mod checker;
mod clients;
mod faults;

use crate::clocks::Clock;
use crate::recovery::await_managers;
use checker::Outcome;
use clients::Clients;
use faults::Fault::{self, *};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::eventually;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(60);
const ALL: &[Fault] = &[Kill, Pause, DropInput, DropOutput, Demote, SlowFsync, ClockStep];
/// Operations a second before each fault of a long run. A thinner history proves little.
const RATE_MIN: usize = 50;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn three_managers_stay_linearizable_under_faults() {
    run(3, ALL);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn five_managers_stay_linearizable_under_faults() {
    run(5, time_per_fault().map_or(&[Kill, DropInput], |_| ALL));
}

fn time_per_fault() -> Option<Duration> {
    let seconds = std::env::var("SHOAL_FAULT_SECONDS").ok()?;
    Some(Duration::from_secs(seconds.parse().expect("a number of seconds")))
}

fn run(managers: usize, faults: &[Fault]) {
    let mut c = Cluster::form(managers, 0);
    await_managers(&c.hosts[0], managers);
    let clients = Clients::start(&c.hosts);
    let time = time_per_fault().unwrap_or_default();
    for &fault in faults {
        if !time.is_zero() {
            let before = clients.operations();
            std::thread::sleep(Duration::from_secs(2));
            let rate = (clients.operations() - before) / 2;
            assert!(rate >= RATE_MIN, "{rate} operations a second before {fault:?}");
        }
        if fault == ClockStep {
            for host in &mut c.hosts {
                Clock::of(host);
            }
        }
        let (begun, mut rounds) = (Instant::now(), 0);
        // The clock steps forward and back in turn.
        let rounds_min = if fault == ClockStep { 2 } else { 1 };
        while rounds < rounds_min || begun.elapsed() < time {
            round(&mut c, &clients, fault, rounds);
            rounds += 1;
        }
        eprintln!(
            "{fault:?}: {rounds} times in {:?}, {} operations so far",
            begun.elapsed(),
            clients.operations()
        );
    }
    let mut history = clients.finish();
    assert_eq!(checker::check(&history), Ok(()));
    // The same history with one stale read must not pass.
    let last = history.iter_mut().rfind(|o| o.outcome == Outcome::Read);
    last.expect("a read").value = checker::INITIAL;
    assert!(checker::check(&history).is_err());
}

fn round(c: &mut Cluster, clients: &Clients, fault: Fault, number: usize) {
    let count = c.hosts.len();
    let leader = eventually("a manager leads", LIMIT, || c.leader(0));
    let minority = (0..count / 2).map(|n| (leader + n) % count);
    let heals: Vec<_> = minority
        .map(|n| (n, fault.inject(&mut c.hosts[n], number)))
        .collect();
    clients.await_writes(&format!("during {fault:?}"));
    for (n, heal) in heals {
        heal(&mut c.hosts[n]);
    }
    await_managers(&c.hosts[leader], count);
    clients.await_writes(&format!("after {fault:?}"));
}
