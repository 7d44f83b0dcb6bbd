//! Measures what a standby copy costs PostgreSQL, and how long a failover takes. All hosts share this machine's CPUs and disk.

use super::{ON_WORKERS, await_status, await_task_on, hosts_of, nanos, received_bytes};
use crate::across_nodes::{LIMIT, ok, sh, words};
use crate::replica_move::number;
use shoal_api_types::swarm::{StandbyState, StandbyStatus};
use shoal_tests_cluster::{Cluster, rounds};
use shoal_tests_harness::{Host, eventually, run_ok};
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

const MIB: f64 = (1 << 20) as f64;
/// The size of one unit of pgbench's scale.
const SCALE_MB: u64 = 15;
/// Prints the bytes in blocks of 8 KiB that no file had at the same offset in the previous run, so a renamed file counts as unchanged.
const COUNT_CHANGES: &str = r"
import os, pickle, sys, zlib
top, saved = sys.argv[1:]
old = pickle.load(open(saved, 'rb')) if os.path.exists(saved) else set()
new, changed = set(), 0
[data] = [directory for directory, _, names in os.walk(top) if 'postgresql.conf' in names]
for directory, _, names in os.walk(data):
    for name in names:
        with open(os.path.join(directory, name), 'rb', 1 << 20) as file:
            for index, block in enumerate(iter(lambda: file.read(8192), b'')):
                key = index << 32 | zlib.crc32(block)
                new.add(key)
                changed += 0 if key in old else len(block)
pickle.dump(new, open(saved, 'wb'))
print(changed)
";

#[test]
#[ignore = "needs the PostgreSQL image and a release build: tests/run long standby"]
fn postgres_with_a_standby_meets_its_goals() {
    let archive = std::env::var("SHOAL_TEST_POSTGRES").expect("SHOAL_TEST_POSTGRES");
    let interval = Duration::from_secs(number("SHOAL_STANDBY_SECONDS", 60));
    let mut c = Cluster::form(1, 2);
    for host in &c.hosts {
        ok(host, &format!("load -i {archive}"));
    }
    let options =
        "--mount src=data,dst=/var/lib/postgresql/data -e POSTGRES_PASSWORD=secret --stop-grace-period 1m";
    ok(
        &c.hosts[0],
        &format!("service create -d --name db {ON_WORKERS} {options} shoal-test/postgres"),
    );
    await_database(&c);
    let scale = number("SHOAL_POSTGRES_MB", 1024).div_ceil(SCALE_MB);
    ok(
        &c.hosts[0],
        &format!("exec -u postgres db.1 pgbench -iq -s {scale}"),
    );
    sql(&c, "checkpoint");
    println!(
        "database: {}",
        sql(&c, "select pg_size_pretty(pg_database_size('postgres'))")
    );

    let (share, amplification, memory) = measure_cost(&c, interval);
    println!("the rest does not need a quiet machine");
    let back = measure_failover(&mut c, interval);
    let goals = [
        ("90% of the transactions", share >= 0.9),
        ("1.5 times the changed blocks", amplification <= 1.5),
        ("100 MiB more memory", memory < 100.0),
        ("back within 45 s", back <= 45.0),
    ];
    assert!(goals.iter().all(|(_, is_met)| *is_met), "{goals:?}");
}

/// Returns the share of transactions, the bytes sent for each changed byte, and the most MiB that a daemon has grown.
fn measure_cost(c: &Cluster, interval: Duration) -> (f64, f64, f64) {
    let count = rounds(5);
    // The runs without a standby come before and after the others, so that a drift affects both alike.
    let mut without: Vec<_> = (0..count / 2).map(|_| run_load(c, interval / 2)).collect();
    let resident: Vec<_> = c.hosts.iter().map(reset_peak_memory).collect();
    let began = Instant::now();
    let first = enable_standby(c, interval, "");
    println!("first copy: {:.1?}", began.elapsed());
    let (owner, standby) = hosts_of(c, &first);
    let paths = [
        c.hosts[standby].data_root().join("volumes"),
        c.world.dir().join("blocks"),
    ];
    let count_changes = || -> f64 {
        run_ok(Command::new("python3").args(["-c", COUNT_CHANGES]).args(&paths))
            .parse()
            .unwrap()
    };
    // Each run begins shortly before a round, and so contains all of it. The copy rests then, and its blocks are counted.
    let start = began + interval * 9 / 10;
    run_load(c, start.saturating_duration_since(Instant::now()));
    let (mut with, mut sent, mut changed, mut frozen) = (vec![], vec![], vec![], vec![]);
    for run in 1..=count as u32 {
        let before = received_bytes(&c.hosts[standby]);
        changed.push(count_changes() / MIB);
        let length = (start + interval * run).saturating_duration_since(Instant::now());
        if length < interval * 9 / 10 {
            println!("run {run} begins late, and misses the start of its round");
        }
        with.push(run_load(c, length));
        sent.push((received_bytes(&c.hosts[standby]) - before) as f64 / MIB);
        let status = await_status(c, "the status", |_| true);
        let point = status.point.as_ref().unwrap();
        assert!(
            nanos(point.age) < interval * 3 / 2,
            "a point is missing: {status:?}"
        );
        frozen.push(nanos(point.freeze_time).as_secs_f64());
    }
    changed.push(count_changes() / MIB);
    changed.remove(0);
    let [on_owner, on_standby] = [owner, standby].map(|host| peak_memory(&c.hosts[host]) - resident[host]);
    ok(
        &c.hosts[0],
        "service update -d --label-rm shoal.volumes.standby --label-rm shoal.volumes.max-freeze db",
    );
    without.extend((count / 2..count).map(|_| run_load(c, interval / 2)));

    let share = median("transactions a second with a standby", &with) / median("without", &without);
    println!("share of transactions: {:.1}%", share * 100.0);
    median("MiB received by the standby's host", &sent);
    median("MiB in changed blocks", &changed);
    median("seconds frozen", &frozen);
    println!("peak growth of the daemon: {on_owner:.0} MiB on the owner, {on_standby:.0} MiB on the standby");
    let ratios: Vec<_> = sent
        .iter()
        .zip(changed)
        .map(|(sent, changed)| sent / changed)
        .collect();
    (
        share,
        median("bytes sent for each changed byte", &ratios),
        on_owner.max(on_standby),
    )
}

/// Returns the seconds from the loss of a host until the task runs on the other.
fn measure_failover(c: &mut Cluster, interval: Duration) -> f64 {
    sql(c, "checkpoint");
    enable_standby(c, interval, "--force --label-add shoal.volumes.failover=auto ");
    let (mut running, mut recovered) = (vec![], vec![]);
    for _ in 0..rounds(5) {
        await_database(c);
        let (owner, standby) = hosts_of(c, &await_copy(c));
        for kept in ok(&c.hosts[standby], "volume ls -q -f name=until").lines() {
            ok(&c.hosts[standby], &format!("volume rm -f {kept}"));
        }
        let began = Instant::now();
        c.world.set_link(&c.hosts[owner], false);
        c.hosts[owner].crash();
        await_task_on(c, "db", standby);
        running.push(began.elapsed().as_secs_f64());
        await_database(c);
        recovered.push(began.elapsed().as_secs_f64());
        c.world.set_link(&c.hosts[owner], true);
        c.hosts[owner].start();
    }
    assert_eq!(
        sql(
            c,
            "select sum(abalance) = (select sum(delta) from pgbench_history) from pgbench_accounts"
        ),
        "t"
    );
    median("seconds until PostgreSQL accepts connections", &recovered);
    median("seconds until the task runs", &running)
}

/// The bound on the freeze is generous, so that a long freeze is measured and not dropped.
fn enable_standby(c: &Cluster, interval: Duration, options: &str) -> StandbyStatus {
    let labels = format!(
        "--label-add shoal.volumes.standby={}s --label-add shoal.volumes.max-freeze=10s",
        interval.as_secs()
    );
    ok(&c.hosts[0], &format!("service update -q {labels} {options}db"));
    await_copy(c)
}

fn await_copy(c: &Cluster) -> StandbyStatus {
    await_status(c, "a complete copy", |status| {
        status.state == StandbyState::Ready && status.problem.is_none()
    })
}

fn await_database(c: &Cluster) {
    eventually("PostgreSQL accepts connections", 4 * LIMIT, || {
        c.hosts[0]
            .docker(&words("exec db.1 pg_isready -h 127.0.0.1"))
            .status
            .success()
            .then_some(())
    });
}

fn sql(c: &Cluster, query: &str) -> String {
    sh(
        &c.hosts[0],
        "exec -u postgres db.1",
        &format!("psql -Atc \"{query}\""),
    )
}

/// Returns the transactions a second of four clients without a rate limit.
fn run_load(c: &Cluster, length: Duration) -> f64 {
    let seconds = length.as_secs_f64().round().max(1.0);
    let report = ok(
        &c.hosts[0],
        &format!("exec -u postgres db.1 pgbench -n -c 4 -T {seconds}"),
    );
    words(report.split_once("tps = ").expect(&report).1)[0]
        .parse()
        .unwrap()
}

/// Returns the daemon's resident MiB.
fn reset_peak_memory(host: &Host) -> f64 {
    fs::write(format!("/proc/{}/clear_refs", host.daemon_pid().unwrap()), "5").unwrap();
    peak_memory(host)
}

fn peak_memory(host: &Host) -> f64 {
    let status = fs::read_to_string(format!("/proc/{}/status", host.daemon_pid().unwrap())).unwrap();
    let kib = status.split_once("VmHWM:").unwrap().1.split_whitespace().next();
    kib.unwrap().parse::<f64>().unwrap() / 1024.0
}

/// Also prints it, with the samples.
fn median(what: &str, samples: &[f64]) -> f64 {
    let mut sorted = samples.to_vec();
    sorted.sort_by(f64::total_cmp);
    let median = sorted[sorted.len() / 2];
    println!("{what}: median {median:.2} of {samples:.2?}");
    median
}
