//! Elections on slow disks and starved CPUs.

use crate::across_nodes::{LIMIT, has, ok, words};
use shoal_tests_cluster::{Cluster, rounds};
use shoal_tests_harness::{Host, eventually, run_ok};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Compiles a library for the host's next daemon. `source` is relative to the tests' directory.
pub fn preload(host: &mut Host, source: &str) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/it")
        .join(source);
    let library = host.dir().join("preloaded.so");
    run_ok(
        Command::new("cc")
            .args(words("-shared -fPIC -o"))
            .arg(&library)
            .arg(source),
    );
    host.vars
        .push(("LD_PRELOAD".into(), library.display().to_string()));
}

/// Restarts each daemon with the library that [`delay_syncs`] controls.
pub fn with_slow_disks(mut c: Cluster) -> Cluster {
    for host in &mut c.hosts {
        preload(host, "slow/delay_sync.c");
        let delay = host.dir().join("delay").display().to_string();
        host.vars.push(("SYNC_DELAY_FILE".into(), delay));
        host.stop();
        host.start();
    }
    c
}

pub fn delay_syncs(host: &Host, delay: Duration) {
    let new = host.dir().join("delay.new");
    std::fs::write(&new, delay.as_millis().to_string()).unwrap();
    std::fs::rename(new, host.dir().join("delay")).unwrap();
}

/// Returns once a write through `host` has been accepted.
pub fn write(host: &Host) {
    eventually("a write is accepted", LIMIT, || {
        let line = format!("node update --label-add n={} host1", rand::random::<u32>());
        host.docker(&words(&line)).status.success().then_some(())
    });
}

/// The leader, once all managers follow it.
pub fn settled_leader(c: &Cluster) -> usize {
    eventually("all managers are ready and reachable", LIMIT, || {
        let listed = c.hosts[0].docker(&["node", "ls", "--format", "{{.Status}} {{.ManagerStatus}}"]);
        let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
        let settled = listed
            .lines()
            .all(|line| matches!(line, "Ready Leader" | "Ready Reachable"));
        let leader = c.leader(0).filter(|_| settled)?;
        (1..c.hosts.len())
            .all(|asked| c.leader(asked) == Some(leader))
            .then_some(leader)
    })
}

/// The times from killing the leader to the first accepted write, sorted. In every other round the disks turn slow only just
/// before the kill, so no manager has measured them.
fn failovers(c: &mut Cluster, delay: Duration, count: usize) -> Vec<Duration> {
    let mut times = Vec::new();
    for round in 0..count {
        let leader = settled_leader(c);
        let survivor = (leader + 1 + round / 2 % 2) % 3;
        write(&c.hosts[survivor]);
        c.hosts.iter().for_each(|host| delay_syncs(host, delay));
        if round % 2 == 1 {
            write(&c.hosts[survivor]);
        }
        let began = Instant::now();
        c.hosts[leader].kill();
        write(&c.hosts[survivor]);
        times.push(began.elapsed());
        c.hosts.iter().for_each(|host| delay_syncs(host, Duration::ZERO));
        c.hosts[leader].start();
    }
    times.sort();
    let (median, worst) = (times[count / 2], times[count - 1]);
    println!(
        "syncs delayed by {delay:?}, {count} rounds: first write after {median:?} (median), {worst:?} (worst)"
    );
    times
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_leader_is_elected_on_slow_disks() {
    // Allows for other tests that run beside a short run, and for one split vote.
    const LOAD_MS: u64 = 7000;
    let mut c = with_slow_disks(Cluster::form(3, 0));
    for (millis, count) in [(200, rounds(2)), (1000, rounds(1))] {
        let delay = Duration::from_millis(millis);
        let times = failovers(&mut c, delay, count);
        let limit = delay * 10 + Duration::from_millis(if count < 20 { 3000 + LOAD_MS } else { 3000 });
        assert!(times.iter().all(|took| *took < limit), "{times:?}");
    }
    // The disks are fast again. A few rounds beside other tests measure the machine's load too.
    let times = failovers(&mut c, Duration::ZERO, rounds(1));
    let limit = Duration::from_millis(if times.len() < 20 { 3000 + LOAD_MS } else { 800 });
    assert!(times.iter().all(|took| *took < limit), "{times:?}");
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_elect_a_leader_on_slow_disks() {
    let mut c = with_slow_disks(Cluster::form_of_builds(&[
        crate::mixed_builds::earlier(),
        None,
        None,
    ]));
    failovers(&mut c, Duration::from_millis(300), rounds(4));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn info_warns_while_the_disk_is_slow() {
    let c = with_slow_disks(Cluster::form(1, 0));
    let host = &c.hosts[0];
    let warnings = || ok(host, "info --format {{.Warnings}}");
    delay_syncs(host, Duration::from_millis(150));
    (0..3).for_each(|_| write(host));
    has(&warnings(), "disk is slow");
    delay_syncs(host, Duration::ZERO);
    eventually("the warning is gone", LIMIT, || {
        write(host);
        (!warnings().contains("disk is slow")).then_some(())
    });
}

/// Each survivor runs for a tenth of the time, so nearly every response takes longer than an election timeout.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_leader_is_elected_on_starved_cpus() {
    let mut c = Cluster::form(3, 0);
    let leader = settled_leader(&c);
    let mut killed = c.hosts.remove(leader);
    let done = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        for (host, stopped) in c.hosts.iter().zip([370, 530]) {
            let (began, pid) = (Instant::now(), host.daemon_pid().unwrap().to_string());
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) && began.elapsed() < LIMIT * 2 {
                    for (signal, millis) in [("-STOP", stopped), ("-CONT", stopped / 9)] {
                        run_ok(Command::new("kill").args([signal, &pid]));
                        std::thread::sleep(Duration::from_millis(millis));
                    }
                }
            });
        }
        let began = Instant::now();
        killed.kill();
        write(&c.hosts[0]);
        println!("first write after {:?}", began.elapsed());
        done.store(true, Ordering::Relaxed);
    });
}
