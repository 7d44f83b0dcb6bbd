//! Hung disks, and the warning about a mass silence.

use crate::across_nodes::{name, ok};
use crate::conditions::{await_listed, await_text};
use crate::mesh::{ask, servers};
use crate::slow::{delay_syncs, settled_leader, with_slow_disks};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{eventually, run_ok};
use std::process::Command;
use std::time::Duration;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn hung_writes_of_containers_do_not_stop_heartbeats() {
    let mut c = Cluster::form(1, 1);
    let threads = std::thread::available_parallelism().unwrap().get();
    c.sleepers(0, "app", threads, &["--constraint=node.role==worker"]);
    for id in ok(&c.hosts[1], "ps -q --no-trunc").lines() {
        // Opening it for the next state blocks.
        let draft = format!("containers/{id}/.state.json.tmp");
        run_ok(Command::new("mkfifo").arg(c.hosts[1].data_root().join(draft)));
    }
    ok(&c.hosts[0], "service scale -d app=0");
    std::thread::sleep(Duration::from_secs(8));
    let nodes = ok(&c.hosts[0], "node ls");
    c.hosts[1].crash();
    assert!(!nodes.contains("Down"), "{nodes}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_manager_reports_its_hung_disk() {
    let c = with_slow_disks(Cluster::form(3, 0));
    for (service, offset) in [("follower", 1), ("leader", 0)] {
        let hung = (settled_leader(&c) + offset) % 3;
        let other = (hung + 1) % 3;
        println!("the {service}'s disk hangs");
        delay_syncs(&c.hosts[hung], Duration::from_secs(600));
        await_listed(&c.hosts[other], "disk-hung", true);
        c.sleepers(other, service, 3, &[]);
        assert!(!c.spread(other, service).contains_key(&name(&c.hosts[hung])));
        delay_syncs(&c.hosts[hung], Duration::ZERO);
        await_listed(&c.hosts[other], "disk-hung", false);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stateless_service_leaves_a_hung_disk() {
    let c = with_slow_disks(Cluster::form(1, 1));
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    c.await_ready(2);
    let set = |availability: &str| {
        ok(
            manager,
            &format!("node update --availability {availability} {}", name(manager)),
        )
    };
    set("pause");
    c.sleepers(0, "web", 1, &[]);
    c.sleepers(0, "db", 1, &["--mount", "type=volume,src=data,dst=/data"]);
    set("active");
    delay_syncs(worker, Duration::from_secs(600));
    await_listed(manager, "disk-hung", true);
    eventually("web runs on the other node", Duration::from_secs(15), || {
        (c.spread(0, "web") == [(name(manager), 1)].into()).then_some(())
    });
    assert_eq!(c.spread(0, "db"), [(name(worker), 1)].into());

    delay_syncs(worker, Duration::ZERO);
    await_listed(manager, "disk-hung", false);
    assert_eq!(c.tasks(0, "db").len(), 1);
    assert_eq!(c.pids(1).len(), 1);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_with_a_hung_disk_follows_the_tasks_of_others() {
    let c = with_slow_disks(Cluster::form(1, 1));
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    c.await_ready(2);
    servers(
        &c,
        "web",
        1,
        &["--publish=8080:80", "--constraint=node.role==manager"],
    );
    let visit = || ask(manager, "10.0.0.2", 8080);
    eventually("the worker forwards requests", Duration::from_secs(15), visit);
    delay_syncs(worker, Duration::from_secs(600));
    ok(manager, "service update -q --force --update-monitor 1s web");
    eventually("it forwards them to the new task", Duration::from_secs(15), visit);
    delay_syncs(worker, Duration::ZERO);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_drain_takes_a_leased_replica_off_a_hung_disk() {
    let c = with_slow_disks(Cluster::form(1, 1));
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    c.await_ready(2);
    let set = |host, to: &str| {
        ok(
            manager,
            &format!("node update --availability {to} {}", name(host)),
        )
    };
    set(manager, "pause");
    c.sleepers(0, "db", 1, &["--label=shoal.node-loss=at-most-once"]);
    let old = c.pids(1);
    set(manager, "active");
    delay_syncs(worker, Duration::from_secs(600));
    await_listed(manager, "disk-hung", true);
    set(worker, "drain");
    eventually("it runs on the other node", Duration::from_secs(25), || {
        (c.pids(0).len() == 1).then_some(())
    });
    let runs =
        |pid: &String| std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| !line.is_empty());
    assert!(!old.values().any(runs), "two tasks run");
    delay_syncs(worker, Duration::ZERO);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn info_warns_during_a_mass_silence() {
    let c = Cluster::form(1, 3);
    for is_cut in [true, false] {
        c.hosts[1..]
            .iter()
            .for_each(|host| c.world.set_link(host, !is_cut));
        await_text("fell silent together", is_cut, || {
            ok(&c.hosts[0], "info --format {{.Warnings}}")
        });
    }
}
