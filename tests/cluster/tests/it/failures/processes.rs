//! A host that has no process left.

use crate::across_nodes::{ok, sh};
use crate::mesh::LIMIT;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{eventually, run};
use std::fs::{read_to_string, write};
use std::path::PathBuf;
use std::time::Duration;

/// The process's cgroup with the controller `pids`.
fn cgroup(pid: &str) -> PathBuf {
    let lines = read_to_string(format!("/proc/{pid}/cgroup")).expect("its cgroups");
    let path = |mark| lines.lines().find_map(|line| Some(line.split_once(mark)?.1));
    match path(":pids:") {
        Some(path) => format!("/sys/fs/cgroup/pids{path}").into(),
        None => format!("/sys/fs/cgroup{}", path("0::").expect("a cgroup")).into(),
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_health_check_that_gets_no_process_does_not_count() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    ok(
        host,
        &format!("run -d --name app --health-cmd true --health-interval 200ms {IMAGE} sleep 1000"),
    );
    let health = || ok(host, "inspect -f {{.State.Health.Status}} app");
    eventually("it is healthy", LIMIT, || (health() == "healthy").then_some(()));
    let pid = ok(host, "inspect -f {{.State.Pid}} app");
    let own = cgroup(&pid);
    let all = own.parent().expect("the daemon's cgroup");
    assert!(
        all.ends_with(format!("shoal-{}", host.short_id().expect("an id"))),
        "{all:?}"
    );
    if all.starts_with("/sys/fs/cgroup/pids") {
        // In cgroup v1, a new process counts against the limit of the shim that forks it.
        let status = read_to_string(format!("/proc/{pid}/status")).expect("its status");
        let shim = status.lines().find_map(|line| line.strip_prefix("PPid:"));
        write(all.join("cgroup.procs"), shim.expect("a parent").trim()).expect("moved");
    }
    write(all.join("pids.max"), "0").expect("a limit");
    std::thread::sleep(Duration::from_secs(3));
    let meanwhile = health();
    write(all.join("pids.max"), "max").expect("no limit");
    ok(host, "rm -f app");
    assert_eq!(meanwhile, "healthy");
    assert!(host.log().contains("could not start a health check"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn one_container_leaves_processes_for_the_others_and_is_reported() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    ok(host, &format!("run -d --name app {IMAGE} sleep 1000"));
    let own = cgroup(&ok(host, "inspect -f {{.State.Pid}} app"));
    let all = own.parent().expect("the daemon's cgroup");
    assert!(
        all.ends_with(format!("shoal-{}", host.short_id().expect("an id"))),
        "{all:?}"
    );
    // This stands for the host's limit, and bounds the test.
    write(all.join("pids.max"), "200").expect("a limit");
    // The inner shell exits when a fork fails, and the last `sleep` takes its place.
    let leak = "sh -c 'for i in $(seq 300); do sleep 1000 & done'; sleep 1000 & echo full; exec sleep 1000";
    sh(host, &format!("run -d --name leak {IMAGE}"), leak);
    eventually("it has all that it can get", LIMIT, || {
        ok(host, "logs leak").contains("full").then_some(())
    });
    sh(
        host,
        &format!("run --rm {IMAGE}"),
        "for i in $(seq 40); do sleep 1 & done; wait",
    );

    let status = || run(&mut host.shoal_command(&["status"]));
    eventually("the status names it", LIMIT, || {
        let text = String::from_utf8_lossy(&status().stdout).into_owned();
        (text.contains("leak") && text.contains("limit of 50 processes")).then_some(())
    });
    ok(host, "update --pids-limit 100 leak");
    eventually("the problem has ended", LIMIT, || {
        let text = String::from_utf8_lossy(&status().stdout).into_owned();
        (!text.contains("processes")).then_some(())
    });
    ok(
        host,
        &format!("run -d --name free --pids-limit -1 {IMAGE} sleep 1000"),
    );
    let free = cgroup(&ok(host, "inspect -f {{.State.Pid}} free"));
    assert_eq!(read_to_string(free.join("pids.max")).expect("its limit"), "max\n");
    ok(host, "rm -f app leak free");
}
