//! Standby copies and `shoal service promote`.

mod benchmark;
mod faults;
mod versions;

use crate::across_nodes::{LIMIT, has, name, ok, words};
use crate::replica_move::{files, refused, shoal};
use rand::{Rng, SeedableRng};
use shoal_api_types::swarm::{StandbyPoint, StandbyState, StandbyStatus};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually, run_ok};
use std::fs;
use std::time::{Duration, Instant, SystemTime};

const BALLAST_BYTES: usize = 2 << 20;
/// The manager, host 0, survives every fault.
const ON_WORKERS: &str = "--constraint node.role==worker --update-monitor 100ms";

fn create_db(c: &Cluster, options: &str) {
    let line = format!(
        "{ON_WORKERS} -l shoal.volumes.standby=1s -l shoal.volumes.max-freeze=20s --mount src=data,dst=/data,volume-label=a=b {options}"
    );
    c.sleepers(0, "db", 1, &words(line.trim_end()));
}

fn ballast(seed: u64) -> Vec<u8> {
    let mut bytes = vec![0; BALLAST_BYTES];
    rand_chacha::ChaCha8Rng::seed_from_u64(seed).fill_bytes(&mut bytes);
    bytes
}

/// Waits for a state of the cluster's only standby copy.
#[track_caller]
pub(crate) fn await_status(
    c: &Cluster,
    what: &str,
    is_reached: impl Fn(&StandbyStatus) -> bool,
) -> StandbyStatus {
    let deadline = Instant::now() + 3 * LIMIT;
    loop {
        let response = c.hosts[0].api("GET", "/shoal/standbys", None).json();
        if let Ok([status]) = serde_json::from_value::<[StandbyStatus; 1]>(response.clone())
            && is_reached(&status)
        {
            return status;
        }
        assert!(
            Instant::now() < deadline,
            "timed out waiting for {what}: {response:#}"
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits for a point that has all earlier writes. Returns the owner's and the standby's host.
#[track_caller]
pub(crate) fn await_point(c: &Cluster) -> (usize, usize) {
    let began = SystemTime::now();
    let is_new = |point: &StandbyPoint| point.taken_at > began.into();
    let status = await_status(c, "a new point", |status| {
        status.state == StandbyState::Ready
            && status.problem.is_none()
            && status.point.as_ref().is_some_and(is_new)
    });
    hosts_of(c, &status)
}

fn nanos(duration: i64) -> Duration {
    Duration::from_nanos(duration.max(0) as u64)
}

fn hosts_of(c: &Cluster, status: &StandbyStatus) -> (usize, usize) {
    let index = |node: &str| c.hosts.iter().position(|host| name(host) == node).expect(node);
    (index(&status.owner), index(&status.standby))
}

fn await_placement(c: &Cluster) -> (usize, usize) {
    hosts_of(
        c,
        &await_status(c, "a standby node", |status| !status.standby.is_empty()),
    )
}

/// Counted by the kernel, on all interfaces but loopback.
fn received_bytes(host: &Host) -> usize {
    let table = run_ok(host.command("cat").arg("/proc/net/dev"));
    let rows = table.lines().filter_map(|line| line.trim().split_once(':'));
    rows.filter(|(device, _)| *device != "lo")
        .map(|(_, counters)| {
            counters
                .split_whitespace()
                .next()
                .unwrap()
                .parse::<usize>()
                .unwrap()
        })
        .sum()
}

pub(crate) fn lose_host(c: &mut Cluster, host: usize) {
    c.hosts[host].crash();
    let inspect = format!("node inspect -f {{{{.Status.State}}}} {}", name(&c.hosts[host]));
    eventually("the node is down", LIMIT, || {
        (ok(&c.hosts[0], &inspect) == "down").then_some(())
    });
}

#[track_caller]
fn await_task_on(c: &Cluster, service: &str, host: usize) {
    eventually(&format!("{service} runs on host {host}"), 2 * LIMIT, || {
        (c.spread(0, service) == [(name(&c.hosts[host]), 1)].into()).then_some(())
    });
}

pub(crate) fn promote_to(c: &Cluster, host: usize) {
    run_ok(&mut shoal(&c.hosts[0], "service promote -y db.1"));
    await_task_on(c, "db", host);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_group_survives_its_host_and_the_old_data_is_kept() {
    let mut c = Cluster::form(1, 3);
    let group = "-l shoal.volumes.group=shop";
    create_db(&c, group);
    let mounts = "--mount src=data,dst=/data --mount src=uploads,dst=/uploads";
    c.sleepers(0, "app", 1, &words(&format!("{ON_WORKERS} {group} {mounts}")));
    await_status(&c, "both volumes", |status| status.volumes == ["data", "uploads"]);
    let (owner, _) = await_placement(&c);
    fs::write(files(&c.hosts[owner], "data").join("ballast"), ballast(1)).unwrap();
    fs::write(files(&c.hosts[owner], "uploads").join("photo"), "photo").unwrap();
    let (_, standby) = await_point(&c);
    assert_eq!(ok(&c.hosts[standby], "volume ls -q"), "");
    ok(&c.hosts[standby], "volume prune -af");
    refused(&c.hosts[0], "service promote -y db.2", "db.2");

    lose_host(&mut c, owner);
    fs::write(files(&c.hosts[owner], "data").join("late"), "late").unwrap();
    promote_to(&c, standby);
    await_task_on(&c, "app", standby);
    let data = files(&c.hosts[standby], "data");
    assert!(fs::read(data.join("ballast")).unwrap() == ballast(1));
    assert!(!data.join("late").exists());
    assert_eq!(
        fs::read(files(&c.hosts[standby], "uploads").join("photo")).unwrap(),
        b"photo"
    );
    assert_eq!(ok(&c.hosts[standby], "volume inspect -f {{.Labels.a}} data"), "b");
    has(&c.hosts[0].log(), "promoted a standby copy");
    let (_, third) = await_point(&c);
    assert!(![0, owner, standby].contains(&third));

    c.hosts[owner].start();
    let kept = await_status(&c, "the old data", |status| status.kept.len() == 2).kept;
    let kept = kept
        .iter()
        .find(|kept| kept.name.starts_with("data.until"))
        .unwrap();
    ok(&c.hosts[owner], "volume prune -af");
    assert_eq!(
        fs::read(files(&c.hosts[owner], &kept.name).join("late")).unwrap(),
        b"late"
    );
    assert_eq!(ok(&c.hosts[owner], "ps -q"), "");
    ok(&c.hosts[owner], &format!("volume rm --force {}", kept.name));
    await_status(&c, "the removed volume is no longer listed", |status| {
        status.kept.len() == 1 && !status.kept.contains(kept)
    });

    // A standby that is gone is replaced, and a healthy owner hands over without loss.
    ok(&c.hosts[third], "swarm leave");
    ok(&c.hosts[0], &format!("node rm -f {}", name(&c.hosts[third])));
    assert_eq!(await_point(&c), (standby, owner));
    let before = received_bytes(&c.hosts[owner]);
    fs::write(data.join("last"), "last").unwrap();
    promote_to(&c, owner);
    assert_eq!(
        fs::read(files(&c.hosts[owner], "data").join("last")).unwrap(),
        b"last"
    );
    assert!(
        received_bytes(&c.hosts[owner]) - before < BALLAST_BYTES / 2,
        "the move sends only the difference"
    );
    assert_eq!(await_point(&c), (owner, standby));
    assert!(
        !ok(&c.hosts[owner], "volume ls -q").contains("data.until"),
        "a move sets no copy aside"
    );

    // Without the label, the status ends with the promotion, which still succeeds.
    lose_host(&mut c, owner);
    ok(
        &c.hosts[0],
        "service update -d --no-resolve-image --label-rm shoal.volumes.standby --label-rm shoal.volumes.max-freeze db",
    );
    promote_to(&c, standby);
}
