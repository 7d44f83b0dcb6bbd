//! Reboots, the number of managers, and nodes that cannot run backups.

use super::*;
use shoal_tests_harness::{Tool, eventually};
use std::os::unix::fs::symlink;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reboot_is_one_notice_and_two_managers_are_advice() {
    let mut c = Cluster::form(3, 0);
    let receiver = Receiver::start(&mut c.world);
    c.sleepers(0, "web", 3, &words("--stop-signal KILL -p 8080:80"));
    shoal(&c.hosts[0], &format!("notify add team {}", receiver.url(200)));
    let leader = eventually("a leader", LIMIT, || c.leader(0));
    c.hosts[leader].shut_down();
    receiver.expect("New", "node-shut-down", LIMIT);
    c.hosts[leader].start();
    receiver.expect("Resolved", "node-shut-down", LIMIT);
    let sent = serde_json::to_string(&receiver.messages()).unwrap();
    for part in ["heartbeat", "firewall", "\"error\"", "\"Warning\""] {
        assert!(!sent.contains(part), "{sent}");
    }
    assert_eq!(receiver.counts("New", "node-shut-down"), [1]);

    let host = &c.hosts[(leader + 1) % 3];
    ok(host, &format!("node demote {}", c.hosts[leader].name));
    await_text("Advice: the cluster has two managers", true, || {
        output(host.shoal_command(&["status"]))
    });
    let lines = run(&mut host.shoal_command(&words("status --format json")));
    assert!(!String::from_utf8_lossy(&lines.stdout).contains("two-managers"));
    assert_eq!(lines.status.success(), lines.stdout.is_empty());

    assert_eq!(shoal(host, "notify test team"), "team");
    has(
        &output(host.shoal_command(&words("notify test team"))),
        "Sent a test message",
    );
    assert_eq!(shoal(host, "notify --help").matches("Remove webhooks").count(), 1);
    assert_eq!(shoal(host, "notify remove team"), "team");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_without_restic_is_listed_until_it_has_one() {
    let mut c = Cluster::form_with_tool(1, 1, Tool::Restic);
    let (bin, target) = (c.hosts[1].dir().join("bin"), c.hosts[0].dir().join("nas"));
    for directory in [&bin, &target] {
        std::fs::create_dir_all(directory).unwrap();
    }
    let restic = bin.join("restic");
    symlink("/bin/false", &restic).unwrap();
    c.hosts[1].stop();
    c.hosts[1].vars.push((
        "PATH".into(),
        format!("{}:{}", bin.display(), std::env::var("PATH").unwrap()),
    ));
    c.hosts[1].start();
    c.await_ready(2);
    let (worker, target) = (&c.hosts[1], target.display());
    shoal(
        &c.hosts[0],
        &format!("backup target add --key-file {target}.key nas {target}"),
    );
    await_problem(worker, &format!("{}=backup-unavailable", worker.name), true);
    std::fs::remove_file(&restic).unwrap();
    symlink(shoal_tests_harness::require(Tool::Restic), &restic).unwrap();
    await_problem(worker, "backup-unavailable", false);
}
