//! A point is of one instant, and a failed one leaves the containers running and no files behind.

use super::{LIMIT, backup, copy_by_backup, entries, job, job_command, single_host, volume_path};
use crate::across_nodes::{has, ok, sh};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use shoal_tests_cluster::IMAGE;
use shoal_tests_harness::{Host, World, eventually, run_ok};
use std::process::Command;
use std::time::Duration;

/// At any instant, /one/log is as long as /two/log or one byte longer.
const WRITER: &str = "while :; do echo >>/one/log; echo >>/two/log; touch /one/table; usleep 2000; done";

fn start_writer(host: &Host, table_megabytes: usize) {
    ok(host, "volume create one");
    ok(host, "volume create two");
    // It is read between the two logs.
    std::fs::write(
        volume_path(host, "one").join("table"),
        vec![1; table_megabytes << 20],
    )
    .unwrap();
    // Binds of the volumes' directories count as their mounts do.
    let [a, b] = ["one", "two"].map(|name| format!("-v {}:/{name}", volume_path(host, name).display()));
    sh(
        host,
        &format!("run -d --name writer --network none {a} {b} {IMAGE}"),
        WRITER,
    );
    await_write(host);
}

fn log_length(host: &Host, volume: &str) -> u64 {
    volume_path(host, volume)
        .join("log")
        .metadata()
        .map_or(0, |log| log.len())
}

fn await_write(host: &Host) {
    let before = log_length(host, "two");
    eventually("the writer runs", LIMIT, || {
        (log_length(host, "two") > before).then_some(())
    });
}

fn await_cleanup(host: &Host) {
    eventually("the point's files are deleted", LIMIT, || {
        entries(host.data_root().join("volumes"), ".half-")
            .is_empty()
            .then_some(())
    });
}

fn is_frozen(pid: &str) -> bool {
    let read = |path: String| std::fs::read_to_string(path).unwrap_or_default();
    read(format!("/proc/{pid}/cgroup")).lines().any(|line| {
        let cgroup = line.splitn(3, ':').last().unwrap();
        read(format!("/sys/fs/cgroup{cgroup}/cgroup.events")).contains("frozen 1")
            || read(format!("/sys/fs/cgroup/freezer{cgroup}/freezer.state")).contains("FROZEN")
    })
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn two_volumes_are_captured_at_one_instant_or_not_at_all() {
    let mut world = World::new();
    let host = single_host(&mut world);
    start_writer(&host, 64);
    let before = log_length(&host, "two");
    copy_by_backup(&host, &["one", "two"]);
    let [a, b] = ["one-copy", "two-copy"].map(|volume| log_length(&host, volume));
    assert!(b >= before && (b..=b + 1).contains(&a), "{before}, {a}, {b}");

    // The second overrun suspends the freezes.
    for _ in 0..2 {
        let error = job(&host, backup(&["one", "two"], 1)).unwrap_err();
        has(&error, "the limit is 1ms");
        has(&error, "shoal.volumes.max-freeze");
        await_write(&host);
    }
    ok(&host, "rm -f writer");
    assert_eq!(job(&host, backup(&["one", "two"], 1)).unwrap()["FrozenMs"], 0);
    await_cleanup(&host);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_daemon_killed_in_the_freeze_leaves_nothing_frozen() {
    let mut world = World::new();
    let mut host = single_host(&mut world);
    start_writer(&host, 256);
    let writer = ok(&host, "inspect -f {{.State.Pid}} writer");
    let daemon = Pid::from_raw(host.daemon_pid().unwrap() as i32);
    let mut client = eventually("the daemon is stopped in a freeze", LIMIT, || {
        let mut client = job_command(&host, backup(&["one", "two"], 3_600_000))
            .spawn()
            .unwrap();
        while client.try_wait().unwrap().is_none() {
            if is_frozen(&writer) {
                kill(daemon, Signal::SIGSTOP).unwrap();
                if is_frozen(&writer) {
                    return Some(client);
                }
                kill(daemon, Signal::SIGCONT).unwrap();
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        client.wait().unwrap();
        None
    });
    host.kill();
    client.wait().unwrap();
    await_write(&host);
    host.start();
    await_cleanup(&host);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_point_does_not_fill_the_disk() {
    let mut world = World::new();
    let host = single_host(&mut world);
    let volumes = host.data_root().join("volumes");
    run_ok(
        Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=64m", "tmpfs"])
            .arg(volumes),
    );
    start_writer(&host, 31);
    has(
        &job(&host, backup(&["one", "two"], 60_000)).unwrap_err(),
        "no space left for a consistent point",
    );
    await_write(&host);
    await_cleanup(&host);
}
