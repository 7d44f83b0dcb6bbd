//! A copy of a node's disk that is booted beside it, or in its place.

use crate::across_nodes::{has, ok, words};
use crate::conditions::await_text;
use crate::problems::await_problem;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, Provider, World, run, run_ok};
use std::process::Command;

/// A new host with the node's key and cluster state. Hosts share a kernel, so it has an engine id of its own.
pub fn copy_of(c: &mut Cluster, node: usize) -> Host {
    let mut copy = c.world.host();
    copy.start();
    c.load_image(&copy);
    copy.stop();
    c.hosts[node].stop();
    run_ok(
        Command::new("cp")
            .arg("-a")
            .arg(c.hosts[node].data_root().join("swarm"))
            .arg(copy.data_root()),
    );
    c.hosts[node].start();
    c.await_ready(c.hosts.len());
    copy
}

fn await_refused(copy: &Host) {
    await_text("has a copy of the key", true, || {
        ok(copy, "info -f {{.Swarm.Error}}")
    });
    assert_eq!(ok(copy, "ps -q"), "");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn clones_of_a_worker_and_a_manager_are_refused() {
    let mut c = Cluster::form(3, 1);
    let copies = [3, 2].map(|node| (node, copy_of(&mut c, node)));
    c.sleepers(0, "db", 4, &words("--replicas-max-per-node 1"));
    for (node, mut copy) in copies {
        let before = c.pids(node);
        copy.start();
        await_refused(&copy);
        await_problem(&c.hosts[0], &format!("{}=node-cloned", c.hosts[node].name), true);
        // The refusal outlasts an absence of the original.
        c.hosts[node].stop();
        copy.stop();
        copy.start();
        await_refused(&copy);
        c.hosts[node].start();
        ok(&copy, "swarm leave");
        c.await_ready(4);
        assert_eq!(c.pids(node), before);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_clone_waits_while_the_original_daemon_restarts() {
    let mut c = Cluster::form(1, 1);
    c.sleepers(0, "db", 1, &words("--constraint node.role==worker -p 8080:80"));
    let mut copy = copy_of(&mut c, 1);
    let before = c.pids(1);
    c.hosts[1].stop();
    copy.start();
    await_text("key still responds", true, || copy.log());
    c.hosts[1].start();
    await_refused(&copy);
    assert_eq!(c.pids(1), before);
}

/// Other inodes make another boot.
fn reboot(host: &mut Host) {
    host.crash();
    let script = "cp -a swarm new && rm -r swarm && mv new swarm";
    run_ok(
        Command::new("sh")
            .args(["-c", script])
            .current_dir(host.data_root()),
    );
    host.start();
}

fn await_waiting(c: &Cluster, copy: &Host) {
    await_text("shoal swarm take-over", true, || {
        ok(copy, "info -f {{.Warnings}}")
    });
    await_text("shoal swarm take-over", true, || {
        String::from_utf8_lossy(&run(&mut c.hosts[0].shoal_command(&["status"])).stdout).into_owned()
    });
    assert_eq!(ok(copy, "ps -q"), "");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_clone_does_not_replace_an_absent_original() {
    let mut c = Cluster::form(1, 1);
    c.sleepers(
        0,
        "db",
        1,
        &words("--constraint node.role==worker --mount src=data,dst=/data"),
    );
    let mut copy = copy_of(&mut c, 1);
    c.world.set_link(&c.hosts[1], false);
    copy.start();
    await_waiting(&c, &copy);

    c.hosts[1].crash();
    c.world.set_link(&c.hosts[1], true);
    reboot(&mut c.hosts[1]);
    await_refused(&copy);
    await_text("db.1", true, || ok(&c.hosts[1], "ps"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn another_machine_becomes_the_node_by_one_command() {
    let mut c = Cluster::form(1, 1);
    let mut copy = copy_of(&mut c, 1);
    reboot(&mut c.hosts[0]);
    c.sleepers(0, "before", 2, &words("--replicas-max-per-node 1"));

    c.world.set_link(&c.hosts[1], false);
    c.hosts[1].crash();
    copy.start();
    await_waiting(&c, &copy);
    assert!(
        !run(&mut copy.shoal_command(&words("swarm take-over")))
            .status
            .success()
    );
    run_ok(&mut copy.shoal_command(&words("swarm take-over --force")));
    await_problem(&c.hosts[0], "node-cloned", false);
    c.sleepers(0, "after", 2, &words("--replicas-max-per-node 1"));
    has(&ok(&copy, "ps"), "after");
    assert!(!copy.log().contains("key still responds"));

    c.world.set_link(&c.hosts[1], true);
    c.hosts[1].start();
    await_refused(&c.hosts[1]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn workers_follow_a_copy_of_the_only_manager_only_after_a_take_over() {
    let mut c = Cluster::form_in(World::on(Provider::Lan), 1, 1, |_| {});
    let mut copy = copy_of(&mut c, 0);
    c.sleepers(0, "later", 1, &words("--constraint node.role==worker"));
    let before = c.pids(1);
    copy.start();
    c.hosts[0].stop();
    // The worker seeks a manager once a second.
    std::thread::sleep(std::time::Duration::from_secs(6));
    assert_eq!(c.pids(1), before);
    await_text("shoal swarm take-over", true, || {
        ok(&copy, "info -f {{.Warnings}}")
    });

    c.hosts[0].crash();
    c.world.set_link(&c.hosts[0], false);
    run_ok(&mut copy.shoal_command(&words("swarm take-over --force")));
    await_text(&copy.address, true, || {
        ok(&c.hosts[1], "info -f {{.Swarm.RemoteManagers}}")
    });
}
