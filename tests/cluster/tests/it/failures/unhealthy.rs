//! A task with data that turns unhealthy.

use crate::across_nodes::{LIMIT, ok, sh, words};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::eventually;
use std::time::Duration;

/// Its shutdown takes longer than the ordinary 10 s.
const DATABASE: &str = "trap 'sleep 12; touch /data/clean; exit' TERM; while :; do sleep 0.2; done";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_database_gets_time_to_recover_and_then_to_stop() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let create = "service create -d --no-resolve-image --name db --mount src=data,dst=/data --restart-delay 200ms \
        --label shoal.update.progress-deadline=20s --health-interval 200ms --health-retries 1 --health-cmd";
    let rest = ["test ! -e /dev/recovering", IMAGE, "sh", "-c", DATABASE];
    host.docker_ok(&[&words(create)[..], &rest].concat());
    let await_health = |health: &str| {
        eventually(health, LIMIT, || {
            let id = ok(host, &format!("ps -q -f health={health} -f status=running"));
            Some(id).filter(|id| !id.is_empty())
        })
    };
    let first = await_health("healthy");
    let exec = format!("exec {first}");
    let has_signal = || {
        let events = format!("events --since 1 --until 0s -f event=kill -f container={first}");
        !ok(host, &events).is_empty()
    };

    sh(host, &exec, "touch /dev/recovering");
    await_health("unhealthy");
    std::thread::sleep(Duration::from_secs(3));
    assert!(!has_signal(), "it was stopped during its recovery");
    sh(host, &exec, "rm /dev/recovering");
    assert_eq!(await_health("healthy"), first);

    sh(host, &exec, "touch /dev/recovering");
    eventually("it is stopped at its deadline", LIMIT, || {
        has_signal().then_some(())
    });
    let second = await_health("healthy");
    assert_ne!(second, first);
    sh(host, &format!("exec {second}"), "test -e /data/clean");
}
