//! Nodes that respond but have a fault, and how the cluster reports those and nodes that are down.

use crate::across_nodes::{LIMIT, has, name, ok, words};
use crate::slow::{delay_syncs, settled_leader, with_slow_disks, write};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, run, run_ok};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

const METRICS: &str = r#"{"metrics-addr": "127.0.0.1:9323"}"#;

fn shoal(host: &Host, line: &str) -> String {
    run_ok(&mut host.shoal_command(&words(line)))
}

fn scrape(host: &Host) -> String {
    run_ok(
        host.command("curl")
            .args(["-sS", "http://127.0.0.1:9323/metrics"]),
    )
}

fn node_events(host: &Host) -> String {
    ok(host, "events --since 10m --until=-1s --filter type=node")
}

pub fn await_text(part: &str, is_wanted: bool, read: impl Fn() -> String) {
    eventually(&format!("{part:?} is shown: {is_wanted}"), LIMIT, || {
        std::thread::sleep(Duration::from_millis(100));
        (read().contains(part) == is_wanted).then_some(())
    });
}

pub fn await_listed(manager: &Host, part: &str, is_wanted: bool) {
    await_text(part, is_wanted, || shoal(manager, "node ls"));
}

pub struct Mounted(pub PathBuf);

impl Drop for Mounted {
    fn drop(&mut self) {
        run(Command::new("umount").arg("-l").arg(&self.0));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_with_a_full_disk_gets_no_tasks() {
    let c = Cluster::form_with(1, 1, METRICS);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    c.sleepers(0, "ballast", 1, &["--constraint", "node.role==manager"]);
    let disk = Mounted(worker.data_root().join("containers"));
    let mount = |options: &str| run_ok(Command::new("mount").args(words(options)).arg(&disk.0));
    mount("-t tmpfs -o size=8m tmpfs");
    std::fs::write(disk.0.join("filler"), vec![1; 9 << 20]).unwrap_err();
    // At once, before the node has noticed.
    c.sleepers(0, "web", 2, &["--restart-max-attempts", "1"]);
    assert_eq!(c.spread(0, "web"), [(name(manager), 2)].into());

    await_listed(manager, "disk-full", true);
    let summary = || shoal(manager, &format!("node inspect --pretty {}", name(worker)));
    has(&summary(), "containers is full");
    has(&ok(worker, "info --format {{.Warnings}}"), "containers is full");
    has(&worker.log(), "containers is full");
    has(&manager.log(), "node has a condition");
    has(&scrape(manager), r#"condition="disk-full"} 1"#);
    has(&node_events(manager), "conditions.new=disk-full");

    std::fs::remove_file(disk.0.join("filler")).unwrap();
    await_listed(manager, "disk-full", false);
    mount("-o remount,ro");
    await_text("is read-only", true, summary);
    ok(worker, "swarm leave");
    await_text("is read-only", false, || {
        ok(worker, "info --format {{.Warnings}}")
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_hung_disk_moves_new_tasks_and_spares_running_ones() {
    let c = with_slow_disks(Cluster::form(1, 1));
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    c.await_ready(2);
    c.sleepers(0, "old", 2, &[]);
    let before = c.pids(1);
    assert_eq!(before.len(), 1);
    delay_syncs(worker, Duration::from_secs(600));
    let began = Instant::now();
    // These hang while they hold the locks of volumes and images.
    let blocked = ["volume create data".to_owned(), format!("tag {IMAGE} other")];
    let blocked = blocked.map(|line| worker.docker_command(&words(&line)).spawn().unwrap());
    ok(
        manager,
        &format!("service create -d --no-resolve-image --name new --replicas 2 {IMAGE} sleep 1000"),
    );
    // The agent saves the cluster's settings.
    ok(manager, "swarm update --task-history-limit 7");
    await_listed(manager, "disk-hung", true);
    println!("noticed after {:?}", began.elapsed());
    c.await_running(0, "new", 2, LIMIT);
    assert_eq!(c.spread(0, "new"), [(name(manager), 2)].into());
    has(&worker.api("GET", "/info", None).text(), "do not finish");
    let since = format!(
        "events --since {}s --until=-1s --filter type=node",
        began.elapsed().as_secs()
    );
    assert!(!ok(manager, &since).contains("state.new=down"));

    delay_syncs(worker, Duration::ZERO);
    for mut client in blocked {
        assert!(client.wait().unwrap().success());
    }
    await_listed(manager, "disk-hung", false);
    assert_eq!(c.pids(1), before);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reverted_manager_is_shown_and_repaired() {
    let mut c = Cluster::form(3, 0);
    let leader = settled_leader(&c);
    let (reverted, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let (swarm, copy) = (
        c.hosts[reverted].data_root().join("swarm"),
        c.hosts[reverted].dir().join("copy"),
    );
    c.hosts[reverted].stop();
    run_ok(Command::new("cp").arg("-a").arg(&swarm).arg(&copy));
    c.hosts[reverted].start();
    settled_leader(&c);
    c.sleepers(leader, "web", 3, &["--replicas-max-per-node", "1"]);
    let before = c.pids(reverted);
    let elections = |c: &Cluster| -> usize {
        c.hosts
            .iter()
            .map(|host| host.log().matches("is now the leader").count())
            .sum()
    };
    let elected = elections(&c);
    c.hosts[reverted].stop();
    std::fs::remove_dir_all(&swarm).unwrap();
    std::fs::rename(copy, swarm).unwrap();
    c.hosts[reverted].start();

    eventually("the revert is shown", LIMIT, || {
        let is_shown = c.hosts[leader]
            .api("GET", "/nodes", None)
            .text()
            .contains("log-reverted");
        let is_logged = c
            .hosts
            .iter()
            .any(|host| host.log().contains("lost Raft entries"));
        // A loaded machine may cause an election. The new leader then finds a manager that is merely behind.
        ((is_shown && is_logged) || elections(&c) > elected).then_some(())
    });
    println!("{}", shoal(&c.hosts[leader], "node ls"));
    assert!(!c.hosts[leader].log().contains("panicked"));
    settled_leader(&c);
    c.hosts[other].crash();
    write(&c.hosts[leader]);
    assert_eq!(c.pids(reverted), before);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_node_that_goes_down_is_logged_and_counted() {
    let mut c = Cluster::form_with(1, 1, METRICS);
    c.sleepers(0, "web", 2, &[]);
    c.hosts[1].stop();
    let (manager, worker) = (&c.hosts[0], name(&c.hosts[1]));
    await_text("node is marked down", true, || manager.log());
    await_listed(manager, "daemon-restart (tasks held for", true);
    let status = &manager.api("GET", &format!("/nodes/{worker}"), None).json()["Status"];
    assert_eq!(status["Message"], "heartbeat failure");
    assert_eq!(status["Absence"]["InService"], true);
    has(&scrape(manager), r#"shoal_nodes_held{reason="daemon-restart"} 1"#);
    has(&node_events(manager), "hold.new=daemon-restart");
    has(
        &shoal(manager, &format!("node inspect --pretty {worker}")),
        "Held until:",
    );

    c.hosts[1].start();
    await_text("node has returned", true, || c.hosts[0].log());
    await_listed(&c.hosts[0], "daemon-restart", false);
    c.world.set_link(&c.hosts[1], false);
    c.hosts[1].crash();
    let manager = &c.hosts[0];
    await_text(r#"shoal_tasks_stopped_total{reason="node-down"} 1"#, true, || {
        scrape(manager)
    });
    let metrics = scrape(manager);
    has(&metrics, "shoal_nodes_marked_down_total 2");
    let line = |name: &str| metrics.lines().find(|line| line.starts_with(name)).expect(name);
    has(line("shoal_service_policy_restarts_total"), "} 0");
    has(line("shoal_service_restarts_total"), "} 1");
}
