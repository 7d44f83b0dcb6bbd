//! A host that boots with a full disk.

use super::full_disk::{fill, move_to_disk};
use crate::across_nodes::{LIMIT, ok, words};
use crate::conditions::{Mounted, await_text};
use crate::ingress_process::{await_page, enable};
use crate::problems::await_problem;
use serde_json::json;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, run};
use std::fs;

const DISK_MEGABYTES: u32 = 512;
const WEB: &str = "test -s /run/secrets/token && exec httpd -f -h /www";
/// Takes all free space at each start but the first.
const GREEDY: &str = "test -e /log && cat /dev/zero >>/log; touch /log; exec httpd -f -h /www";

/// Moves a host to a small disk, and runs the site `web.lan` there.
fn prepare(c: &mut Cluster, index: usize) -> Mounted {
    let disk = move_to_disk(&mut c.hosts[index], DISK_MEGABYTES);
    c.await_ready(c.hosts.len());
    let (manager, token) = (&c.hosts[0], c.hosts[0].dir().join("token"));
    enable(manager, json!({}));
    fs::write(&token, "secret").unwrap();
    ok(manager, &format!("secret create token {}", token.display()));
    create(c, index, "web", "--secret token", WEB);
    disk
}

fn create(c: &Cluster, index: usize, name: &str, options: &str, script: &str) {
    let line = format!(
        "service create -d --no-resolve-image --stop-signal KILL --constraint node.hostname=={} --name {name} {options} \
         -l shoal.http.host={name}.lan -l shoal.http.tls=internal {IMAGE} sh -c",
        c.hosts[index].name
    );
    c.hosts[0].docker_ok(&[&words(&line)[..], &[script]].concat());
    c.await_running(0, name, 1, LIMIT);
    await_page(&c.hosts[index], &format!("https://{name}.lan/"));
}

fn reboot_full(host: &mut Host, disk: &Mounted) {
    host.shut_down();
    fill(disk);
    host.start();
}

fn status(host: &Host) -> String {
    let output = run(&mut host.shoal_command(&words("status --format {{.Code}}:{{.Reason}}")));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_only_manager_serves_after_boots_on_a_full_disk() {
    let mut c = Cluster::form(1, 0);
    let disk = prepare(&mut c, 0);
    create(&c, 0, "greedy", "--replicas 1", GREEDY);
    let host = &mut c.hosts[0];
    let reserved = || fs::read_dir(disk.0.join("reserve")).map_or(0, Iterator::count);
    let whole = reserved();
    for _ in 0..2 {
        reboot_full(host, &disk);
        await_page(host, "https://web.lan/");
        await_page(host, "https://greedy.lan/");
        let status = status(host);
        assert!(status.contains("manager-stopped:its disk is full"), "{status}");
        assert!(
            status.contains("disk-full:") && !status.contains("no-quorum"),
            "{status}"
        );
    }
    assert!(reserved() < whole);

    fs::remove_dir_all(disk.0.join("filler")).unwrap();
    await_problem(host, "=manager-stopped", false);
    eventually("the manager takes changes", LIMIT, || {
        host.docker(&words("service rm greedy"))
            .status
            .success()
            .then_some(())
    });
    eventually("the reserve is refilled", LIMIT, || {
        (reserved() == whole).then_some(())
    });
    await_page(host, "https://web.lan/");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn one_of_three_managers_serves_after_a_boot_on_a_full_disk() {
    let mut c = Cluster::form(3, 0);
    let disk = prepare(&mut c, 2);
    reboot_full(&mut c.hosts[2], &disk);
    await_page(&c.hosts[2], "https://web.lan/");
    await_text("has stopped, and its disk is full", true, || status(&c.hosts[0]));
    let status = status(&c.hosts[0]);
    assert!(
        status.contains("disk-full:") && !status.contains("node-down"),
        "{status}"
    );

    fs::remove_dir_all(disk.0.join("filler")).unwrap();
    await_problem(&c.hosts[0], "=manager-unreachable", false);
    await_problem(&c.hosts[0], "=disk-full", false);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_worker_serves_after_a_boot_on_a_full_disk() {
    let mut c = Cluster::form(1, 1);
    let disk = prepare(&mut c, 1);
    reboot_full(&mut c.hosts[1], &disk);
    await_page(&c.hosts[1], "https://web.lan/");
    await_problem(&c.hosts[0], "=disk-full", true);
}
