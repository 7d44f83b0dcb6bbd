//! A rolling upgrade of the daemons in the middle of service updates that the earlier build began.

use crate::across_nodes::{ok, words};
use crate::mixed_builds::earlier;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::eventually;
use std::collections::BTreeMap;
use std::time::Duration;

const REPLICAS: usize = 6;
/// Each service is named after its update order, and has this many replicas that must always serve.
const SERVICES: [(&str, usize); 2] = [("stop-first", REPLICAS - 1), ("start-first", REPLICAS)];
const LIMIT: Duration = Duration::from_secs(180);

/// Logs when it begins and ceases to serve, which its shim records also without a daemon. It starts and stops slowly, so that an
/// upgrade meets replacements that are under way.
const SERVER: &str =
    "trap 'echo down $V; sleep 2; exit' TERM; sleep 2; echo up $V; touch /up; sleep 1000 & wait";

#[test]
#[ignore = "needs the previous release"]
fn updates_survive_an_upgrade_that_begins_with_the_leader() {
    upgrade_during_updates([0, 1, 2]);
}

#[test]
#[ignore = "needs the previous release"]
fn updates_survive_an_upgrade_that_ends_with_the_leader() {
    upgrade_during_updates([1, 2, 0]);
}

/// `order` counts the hosts from the first leader.
fn upgrade_during_updates(order: [usize; 3]) {
    let mut c = Cluster::form_of_builds(&[earlier(), earlier(), earlier()]);
    for (name, _) in SERVICES {
        let create = format!(
            "service create -d --no-resolve-image --name {name} --replicas {REPLICAS} -e V=old --update-order {name} \
             --update-delay 6s --update-monitor 1s --health-interval 5m --health-start-period 5m --health-start-interval 500ms"
        );
        let program = ["--health-cmd", "test -e /up", IMAGE, "sh", "-c", SERVER];
        c.hosts[0].docker_ok(&[&words(&create)[..], &program[..]].concat());
        c.await_running(0, name, REPLICAS, LIMIT);
    }
    let leader = eventually("there is a leader", LIMIT, || c.leader(0));
    for (name, _) in SERVICES {
        ok(&c.hosts[0], &format!("service update -d --env-add V=new {name}"));
    }
    for (upgraded, offset) in order.into_iter().enumerate() {
        let host = (leader + offset) % 3;
        for (name, _) in SERVICES {
            eventually("a further replacement has begun", LIMIT, || {
                (c.tasks(host, name).len() > REPLICAS + upgraded).then_some(())
            });
            assert_eq!(update_state(&c, host, name), "updating", "{name}");
        }
        c.hosts[host].stop();
        c.hosts[host].programs = None;
        c.hosts[host].start();
        c.await_ready(3);
        eventually("the upgraded node knows the leader", LIMIT, || c.leader(host));
    }
    for (name, serving_min) in SERVICES {
        let state = eventually("the update has ended", LIMIT, || {
            Some(update_state(&c, 0, name)).filter(|state| state != "updating")
        });
        let tasks = ok(&c.hosts[0], &format!("service ps --no-trunc {name}"));
        assert_eq!(state, "completed", "{tasks}");
        c.await_running(0, name, REPLICAS, LIMIT);
        assert_eq!(c.tasks(0, name).len(), 2 * REPLICAS, "{tasks}");
        assert_replaced_once(&c, name, serving_min);
    }
}

fn update_state(c: &Cluster, host: usize, name: &str) -> String {
    let format = "{{with.UpdateStatus}}{{.State}}{{end}}";
    ok(&c.hosts[host], &format!("service inspect -f {format} {name}"))
}

/// The time, the slot and the text of each line that the service's containers have logged, the oldest first.
fn history(c: &Cluster, name: &str) -> Vec<[String; 3]> {
    let mut lines = Vec::new();
    for host in &c.hosts {
        for container in ok(host, &format!("ps -a -f name=^{name} --format {{{{.Names}}}}")).lines() {
            let slot = container.split('.').nth(1).expect(container);
            let mut last = String::new();
            for line in ok(host, &format!("logs -t {container}")).lines() {
                let (time, text) = line.split_once(' ').expect(line);
                // A daemon that restarts during a stop repeats the signal.
                if text != "down old" || last != text {
                    lines.push([time, slot, text].map(str::to_owned));
                }
                last = text.to_owned();
            }
        }
    }
    lines.sort();
    lines
}

fn assert_replaced_once(c: &Cluster, name: &str, serving_min: usize) {
    let lines = eventually("the last old task has stopped", LIMIT, || {
        Some(history(c, name)).filter(|lines| lines.len() >= 3 * REPLICAS)
    });
    let mut slots: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for [time, slot, text] in &lines {
        slots.entry(slot.as_str()).or_default().push(text.as_str());
        let serves = |texts: &&Vec<&str>| texts.contains(&"up new") || !texts.contains(&"down old");
        let serving = slots.values().filter(serves).count();
        assert!(
            text != "down old" || serving >= serving_min,
            "{serving} replicas of {name} serve at {time}: {lines:#?}"
        );
    }
    let expected = match name {
        "stop-first" => ["up old", "down old", "up new"],
        _ => ["up old", "up new", "down old"],
    };
    assert_eq!(slots.len(), REPLICAS, "{lines:#?}");
    assert!(slots.values().all(|texts| *texts == expected), "{lines:#?}");
}
