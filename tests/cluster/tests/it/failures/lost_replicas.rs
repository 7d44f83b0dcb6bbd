//! Whether the replicas of a lost node start elsewhere.

use crate::across_nodes::{ok, words};
use crate::mesh::LIMIT;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::eventually;
use std::time::Duration;

/// Creates the service `web` on the last host, and leaves it free to run on the others.
pub(super) fn create_on_last_host(c: &Cluster, replicas: usize, options: &str) {
    let set_others = |availability: &str| {
        for number in 1..c.hosts.len() {
            let line = format!("node update --availability {availability} host{number}");
            ok(&c.hosts[0], &line);
        }
    };
    set_others("pause");
    c.sleepers(0, "web", replicas, &words(options));
    set_others("active");
}

pub(super) fn unplug_worker(c: &Cluster) {
    c.world.set_link(&c.hosts[1], false);
    eventually("the worker is down", LIMIT, || {
        (ok(&c.hosts[0], "node inspect -f {{.Status.State}} host2") == "down").then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_only_replica_starts_when_two_of_three_hosts_return() {
    let mut c = Cluster::form(3, 0);
    create_on_last_host(&c, 1, "--restart-condition any");
    c.hosts.iter_mut().for_each(|host| host.crash());
    c.hosts[..2].iter_mut().for_each(|host| host.start());
    // The hold lasts two minutes.
    eventually("a host runs the replica", Duration::from_secs(45), || {
        (c.pids(0).len() + c.pids(1).len() == 1).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_that_may_not_restart_runs_once() {
    let c = Cluster::form(1, 1);
    create_on_last_host(&c, 1, "--restart-condition none");
    let before = c.pids(1);
    unplug_worker(&c);
    std::thread::sleep(Duration::from_secs(8));
    assert!(c.pids(0).is_empty(), "the replica runs a second time");
    c.world.set_link(&c.hosts[1], true);
    c.await_ready(2);
    c.await_running(0, "web", 1, LIMIT);
    assert_eq!((c.tasks(0, "web").len(), c.pids(1)), (1, before));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn replacements_get_the_addresses_of_a_drained_node() {
    let c = Cluster::form(1, 1);
    ok(
        &c.hosts[0],
        "network create -d overlay --subnet 10.99.0.0/28 small",
    );
    create_on_last_host(&c, 9, "--network small");
    unplug_worker(&c);
    ok(&c.hosts[0], "node update --availability drain host2");
    eventually("the manager runs all replicas", 2 * LIMIT, || {
        (c.pids(0).len() == 9).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_starting_replacement_stays_when_the_host_has_rebooted() {
    let mut c = Cluster::form(1, 1);
    ok(&c.hosts[0], "node update --availability pause host1");
    let create = "service create -d --no-resolve-image --name web --stop-signal KILL --health-interval 1s --health-retries 100";
    let program = ["--health-cmd", "test -e /up", IMAGE, "sleep", "1000"];
    c.hosts[0].docker_ok(&[&words(create)[..], &program[..]].concat());
    let container =
        |c: &Cluster, host| eventually("a container runs", LIMIT, || c.pids(host).into_keys().next());
    ok(&c.hosts[1], &format!("exec {} touch /up", container(&c, 1)));
    c.await_running(0, "web", 1, LIMIT);
    ok(&c.hosts[0], "node update --availability active host1");

    c.hosts[1].crash();
    let replacement = container(&c, 0);
    c.hosts[1].start();
    c.await_ready(2);
    std::thread::sleep(Duration::from_secs(6));
    let tasks = ok(&c.hosts[0], "service ps --no-trunc web");
    assert!(
        c.pids(0).contains_key(&replacement),
        "the replacement is gone: {tasks}"
    );
    ok(&c.hosts[0], &format!("exec {replacement} touch /up"));
    c.await_running(0, "web", 1, LIMIT);
    assert_eq!(c.tasks(0, "web").len(), 2, "{tasks}");
}
