//! An at-most-once service that writes to a directory which all nodes share.

use crate::across_nodes::ok;
use crate::clones::copy_of;
use crate::conditions::await_text;
use shoal_tests_cluster::{Cluster, IMAGE, rounds};
use shoal_tests_harness::{eventually, run};
use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

/// Creates the service `db` on a worker. It appends `NODE.TASK` to one file ten times a second, and takes 1 s to stop.
fn create_writer(c: &Cluster, options: &str) {
    let shared = c.world.dir().join("shared");
    std::fs::create_dir(&shared).unwrap();
    let create = format!(
        "service create --detach --no-resolve-image --name db --constraint node.role==worker --restart-delay 200ms \
         --stop-grace-period 1s --label shoal.node-loss=at-most-once --mount type=bind,src={},dst=/shared {options}",
        shared.display()
    );
    let mut args: Vec<&str> = create.split_whitespace().collect();
    let script = "while :; do echo $ME >> /shared/log; usleep 100000; done";
    args.extend([
        "--env",
        "ME={{.Node.Hostname}}.{{.Task.ID}}",
        IMAGE,
        "sh",
        "-c",
        script,
    ]);
    c.hosts[0].docker_ok(&args);
}

/// Returns the writer of each line. Fails if a writer wrote after its successor.
fn read_log(c: &Cluster) -> Vec<String> {
    let text = std::fs::read_to_string(c.world.dir().join("shared/log")).unwrap_or_default();
    let complete = text
        .split_inclusive('\n')
        .filter_map(|line| line.strip_suffix('\n'));
    let lines: Vec<String> = complete.map(str::to_owned).collect();
    let mut seen = BTreeSet::new();
    for run in lines.chunk_by(|a, b| a == b) {
        assert!(
            seen.insert(&run[0]),
            "two writers: {} wrote after its successor",
            run[0]
        );
    }
    lines
}

/// Waits for ten more lines from one running task. Returns its host and its id.
fn await_writer(c: &Cluster) -> (usize, String) {
    let before = read_log(c).len();
    eventually("the service writes", LIMIT, || {
        sleep(Duration::from_millis(300));
        let lines = read_log(c);
        let run = lines[before..]
            .chunk_by(|a, b| a == b)
            .next_back()
            .filter(|run| run.len() >= 10)?;
        let (node, id) = run[0].split_once('.')?;
        let host = c
            .hosts
            .iter()
            .position(|host| format!("host{}", host.number) == node)?;
        let runs = c
            .tasks(0, "db")
            .iter()
            .any(|task| task.id == id && task.desired == "Running" && task.state.starts_with("Running"));
        runs.then(|| (host, id.to_owned()))
    })
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn partitions_never_cause_two_writers() {
    let mut c = Cluster::form(1, 2);
    // One attempt suffices, because an expired lease is the node's fault.
    create_writer(&c, "--label shoal.node-loss.lease=5s --restart-max-attempts 1");
    let mut writer = await_writer(&c);
    for round in 0..rounds(2) as u64 {
        // From 1 to 13 s. The node is down after 4 s, the lease ends after 5 s, and the successor starts after 11 s.
        let length = Duration::from_millis(13_000 - round * 6_700 % 12_000);
        let kills_daemon = round % 2 == 0;
        let (host, task) = writer;
        c.world.set_link(&c.hosts[host], false);
        if kills_daemon {
            c.hosts[host].kill();
        }
        sleep(length);
        if length > Duration::from_secs(12) {
            assert_ne!(
                await_writer(&c).0,
                host,
                "the successor runs during the partition"
            );
        }
        c.world.set_link(&c.hosts[host], true);
        if kills_daemon {
            c.hosts[host].start();
        }
        c.await_ready(3);
        writer = await_writer(&c);
        let replaced = writer.1 != task;
        eprintln!("round {round}: cut for {length:?}, daemon killed: {kills_daemon}, replaced: {replaced}");
        assert!(replaced || length <= Duration::from_secs(5));
        if replaced {
            let status = c.hosts[0].api("GET", &format!("/tasks/{task}"), None).json()["Status"].to_string();
            assert!(status.contains("lease"), "{status}");
        }
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_task_outlives_an_outage_shorter_than_its_lease() {
    let mut c = Cluster::form(1, 2);
    create_writer(&c, "--label shoal.node-loss.lease=12s");
    let (host, task) = await_writer(&c);
    c.world.set_link(&c.hosts[host], false);
    c.hosts[host].kill();
    c.hosts[host].spawn();
    sleep(Duration::from_secs(6));
    c.world.set_link(&c.hosts[host], true);
    sleep(Duration::from_secs(6));
    assert_eq!(await_writer(&c), (host, task));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn commands_on_containers_cause_no_second_writer() {
    let mut c = Cluster::form(1, 1);
    create_writer(&c, "");
    let (_, first) = await_writer(&c);
    // The restarted agent does not find the container by its name, and fails the task.
    ok(&c.hosts[1], &format!("rename db.1.{first} renamed"));
    c.hosts[1].kill();
    c.hosts[1].start();
    let second = eventually("a successor", LIMIT, || {
        Some(await_writer(&c).1).filter(|task| *task != first)
    });

    let worker = &c.hosts[1];
    ok(
        &c.hosts[0],
        "service update --detach --no-resolve-image --restart-delay 1h db",
    );
    let third = eventually("the update", LIMIT, || {
        Some(await_writer(&c).1).filter(|task| *task != second)
    });
    ok(worker, &format!("kill db.1.{third}"));
    let prepared = eventually("a prepared container", LIMIT, || {
        Some(ok(worker, "ps -aq --filter status=created")).filter(|id| !id.is_empty())
    });
    let error = worker.docker_err(&["start", &prepared]);
    assert!(error.contains("at-most-once"), "{error}");
    worker.docker_err(&["restart", &prepared]);
    assert_eq!(ok(worker, "ps -q"), "");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_lease_holds_with_an_external_runtime() {
    let config = r#"{"runtimes": {"other": {"path": "runc"}}, "service-allow": ["runtime"]}"#;
    let mut c = Cluster::form_with(1, 2, config);
    create_writer(
        &c,
        "--label shoal.node-loss.lease=5s --container-label shoal.run.runtime=other",
    );
    let (host, task) = await_writer(&c);
    let runtime = ok(
        &c.hosts[host],
        &format!("inspect -f {{{{.HostConfig.Runtime}}}} db.1.{task}"),
    );
    assert_eq!(runtime, "other");
    c.world.set_link(&c.hosts[host], false);
    c.hosts[host].kill();
    eventually("a successor", LIMIT, || {
        (await_writer(&c).0 != host).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_change_of_role_interrupts_neither_heartbeats_nor_leases() {
    let c = Cluster::form(3, 0);
    let options = [
        "--label=shoal.node-loss=at-most-once",
        "--label=shoal.node-loss.lease=5s",
        "--replicas-max-per-node=1",
    ];
    c.sleepers(2, "db", 3, &options);
    let pids = || [0, 1, 2].map(|host| c.pids(host));
    let before = pids();
    // A follower, then the leader.
    for host in [&c.hosts[1], &c.hosts[0]] {
        for (verb, managers) in [("demote", "2"), ("promote", "3")] {
            ok(&c.hosts[2], &format!("node {verb} host{}", host.number));
            await_text(managers, true, || ok(host, "info -f {{.Swarm.Managers}}"));
            // Longer than the lease and the grace period.
            sleep(Duration::from_secs(6));
        }
        eventually("three managers", LIMIT, || {
            (ok(&c.hosts[2], "node ls").matches("Reachable").count() == 2).then_some(())
        });
    }
    for log in c.hosts.iter().map(|host| host.log()) {
        assert!(!log.contains("node is marked down"), "{log}");
    }
    assert_eq!(pids(), before);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_take_over_waits_for_the_former_machines_lease() {
    let mut c = Cluster::form(1, 1);
    let mut copy = copy_of(&mut c, 1);
    create_writer(&c, "--label shoal.node-loss.lease=25s");
    await_writer(&c);
    c.world.set_link(&c.hosts[1], false);
    copy.start();
    let taken = run(&mut copy.shoal_command(&["swarm", "take-over", "--force"]));
    assert!(taken.status.success(), "{taken:?}");
    let successor = format!("{}.", copy.name);
    eventually("the new machine writes", LIMIT, || {
        let own = read_log(&c)
            .into_iter()
            .filter(|line| line.starts_with(&successor));
        (own.count() >= 10).then_some(())
    });
    let said = String::from_utf8_lossy(&taken.stderr);
    assert!(said.contains("until that lease of 25s has expired"), "{said}");
}
