//! Nodes that are cut off or powered off, and their tasks when they return.

use crate::across_nodes::{has, ok, sh, words};
use crate::mesh::{LIMIT, servers};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::eventually;
use std::time::{Duration, Instant};

/// Creates a service on the worker, with the cluster's directory at `/d`.
fn create(c: &Cluster, options: &str, script: &str) {
    let mount = format!("--mount type=bind,src={},dst=/d", c.world.dir().display());
    let line = format!(
        "service create -d --no-resolve-image --constraint node.role==worker {mount} {options} {IMAGE}"
    );
    sh(&c.hosts[0], &line, script);
}

fn await_file(c: &Cluster, name: &str, lines: usize) -> String {
    eventually(&format!("{name} has {lines} lines"), LIMIT, || {
        let text = std::fs::read_to_string(c.world.dir().join(name)).ok();
        text.filter(|text| text.lines().count() >= lines)
    })
}

fn await_output(c: &Cluster, line: &str, expected: &str) {
    eventually(&format!("{line} prints {expected}"), LIMIT, || {
        (ok(&c.hosts[0], line) == expected).then_some(())
    });
}

fn while_worker_is_down(c: &Cluster, action: impl FnOnce()) {
    c.world.set_link(&c.hosts[1], false);
    await_output(c, "node inspect -f {{.Status.State}} host2", "down");
    action();
    c.world.set_link(&c.hosts[1], true);
    c.await_ready(2);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_returning_node_keeps_what_was_not_replaced() {
    let c = Cluster::form(1, 1);
    ok(&c.hosts[0], "node update --availability pause host1");
    c.sleepers(0, "db", 1, &["--mount=src=data,dst=/data"]);
    c.sleepers(0, "waits", 1, &["--label=shoal.node-loss=wait"]);
    ok(&c.hosts[0], "node update --availability active host1");
    create(&c, "--name agent --mode global", "exec sleep 1000");
    c.await_running(0, "agent", 1, LIMIT);
    let before = c.pids(1);
    while_worker_is_down(&c, || {
        await_output(&c, "service ls -f name=db --format {{.Replicas}}", "0/1");
        has(
            &ok(&c.hosts[0], "service ps --no-trunc db"),
            "node host2 is down: the task is kept",
        );
        has(
            &c.hosts[0].api("GET", "/services/waits/explain", None).text(),
            "until the node is drained or removed",
        );
    });
    for service in ["db", "waits", "agent"] {
        c.await_running(0, service, 1, LIMIT);
        assert_eq!(c.tasks(0, service).len(), 1);
    }
    assert_eq!(c.pids(1), before);
    for (options, error) in [
        ("--label-add shoal.node-loss=never", "at-most-once"),
        ("--label-add shoal.node-loss.lease=9s", "has no effect"),
        (
            "--label-add shoal.node-loss=at-most-once --label-add shoal.node-loss.lease=1s",
            "from 5s to 1h",
        ),
        (
            "--label-add shoal.node-loss=at-most-once --update-order start-first",
            "stop-first",
        ),
    ] {
        has(
            &c.hosts[0].docker_err(&words(&format!("service update -d {options} db"))),
            error,
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_with_a_volume_survives_three_cuts() {
    let c = Cluster::form(1, 1);
    c.sleepers(0, "db", 2, &["--mount=src=data,dst=/data"]);
    let before = c.pids(1);
    for _ in 0..3 {
        while_worker_is_down(&c, || ());
        c.await_running(0, "db", 2, LIMIT);
        assert_eq!(c.pids(1), before);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_returning_node_stops_before_it_starts() {
    let c = Cluster::form(1, 1);
    create(
        &c,
        "--name db",
        "trap 'sleep 3; echo stop >>/d/log; exit' TERM; echo start >>/d/log; sleep 1000 & wait",
    );
    c.await_running(0, "db", 1, LIMIT);
    while_worker_is_down(&c, || drop(ok(&c.hosts[0], "service update -d --force db")));
    assert_eq!(await_file(&c, "log", 3), "start\nstop\nstart\n");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_job_that_completed_unobserved_does_not_run_again() {
    let c = Cluster::form(1, 1);
    create(
        &c,
        "--name job --mode replicated-job",
        "until [ -e /d/go ]; do sleep 0.1; done; echo ran >>/d/log",
    );
    await_output(&c, "service ls --format {{.Replicas}}", "1/1 (0/1 completed)");
    while_worker_is_down(&c, || {
        std::fs::write(c.world.dir().join("go"), "").unwrap();
        await_file(&c, "log", 1);
    });
    await_output(&c, "service ls --format {{.Replicas}}", "0/1 (1/1 completed)");
    assert_eq!(
        (c.tasks(0, "job").len(), await_file(&c, "log", 1).as_str()),
        (1, "ran\n")
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn lost_tasks_keep_their_version_in_a_paused_update() {
    let mut c = Cluster::form(1, 1);
    ok(&c.hosts[0], "node update --availability pause host1");
    c.sleepers(0, "web", 3, &[]);
    ok(&c.hosts[0], "node update --availability active host1");
    ok(&c.hosts[0], "service update -d --entrypoint /missing web");
    let state = "service inspect -f {{with.UpdateStatus}}{{.State}}{{end}} web";
    await_output(&c, state, "paused");
    c.hosts[1].crash();
    eventually("all replicas run on the manager", LIMIT, || {
        (c.spread(0, "web").get("host1") == Some(&3)).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn replicas_stay_spread_after_a_power_loss() {
    let mut c = Cluster::form(3, 2);
    c.sleepers(0, "web", 10, &[]);
    c.sleepers(0, "api", 6, &["--constraint=node.role==worker"]);
    let before = [c.spread(0, "web"), c.spread(0, "api")];
    c.hosts.iter_mut().for_each(|host| host.crash());
    for host in &mut c.hosts {
        host.start();
        std::thread::sleep(Duration::from_secs(7));
    }
    c.await_running(0, "web", 10, LIMIT);
    c.await_running(0, "api", 6, LIMIT);
    assert_eq!([c.spread(0, "web"), c.spread(0, "api")], before);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_site_returns_on_the_manager_when_both_workers_lose_power() {
    let mut c = Cluster::form(1, 2);
    let manager = ok(&c.hosts[0], "info -f {{.Swarm.NodeID}}");
    ok(
        &c.hosts[0],
        &format!("node update --availability pause {manager}"),
    );
    c.sleepers(0, "web", 2, &[]);
    c.await_running(0, "web", 2, LIMIT);
    ok(
        &c.hosts[0],
        &format!("node update --availability active {manager}"),
    );
    c.hosts[1..].iter_mut().for_each(|host| host.crash());
    // The hold lasts a minute.
    eventually("the manager runs a replica", Duration::from_secs(40), || {
        (c.pids(0).len() == 1).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_killed_hosts_tasks_run_elsewhere_within_five_seconds() {
    for (role, unplugged) in [
        ("leader", false),
        ("leader", true),
        ("follower", true),
        ("worker", false),
        ("worker", true),
    ] {
        let mut c = Cluster::form(3, 2);
        servers(&c, "web", 5, &["--publish=8080:80"]);
        let leader = c.leader(0).unwrap();
        let victim = match role {
            "leader" => leader,
            "follower" => (leader + 1) % 3,
            _ => 4,
        };
        let began = Instant::now();
        c.world.set_link(&c.hosts[victim], !unplugged);
        c.hosts[victim].crash();
        eventually("five containers run on the other hosts", LIMIT, || {
            let running = |host: usize| {
                c.hosts[host]
                    .api("GET", "/containers/json", None)
                    .json()
                    .as_array()
                    .unwrap()
                    .len()
            };
            ((0..5).filter(|host| *host != victim).map(running).sum::<usize>() == 5).then_some(())
        });
        let took = began.elapsed();
        println!("{role}, unplugged {unplugged}: {took:?}");
        assert!(took < Duration::from_secs(5));
        eventually("the old task has its reason", LIMIT, || {
            ok(&c.hosts[3], "service ps --no-trunc web")
                .contains("stopped: its node was down")
                .then_some(())
        });
    }
}
