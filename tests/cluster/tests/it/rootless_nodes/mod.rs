//! Clusters of rootless nodes, alone and beside nodes with root.

mod data;
mod engine;

use crate::across_nodes::{LIMIT, has, ok, sh, words};
use crate::ingress_process;
use crate::replica_move::shoal;
use serde_json::json;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, eventually, run, run_ok};
use std::collections::BTreeSet;

const CREATE: &str = "service create -d --no-resolve-image --stop-signal KILL --restart-delay 200ms";
const SERVE_NAME: &str =
    "hostname >/www/index.html; head -c 3000000 /dev/zero >/www/big; exec httpd -f -h /www";

/// One manager and its workers. Only host2 is rootless.
fn mixed(workers: usize) -> Cluster {
    Cluster::form_prepared(1, workers, |host| {
        host.install(Tool::Restic);
        if host.number == 2 {
            host.make_rootless();
        }
    })
}

fn fetch(client: &Host, server: &Host, port_and_path: &str) -> Option<Vec<u8>> {
    let url = format!("http://{}:{port_and_path}", server.address);
    let output = run(client
        .command("curl")
        .args(["-fs", "-m", "10", "--noproxy", "*", &url]));
    output.status.success().then_some(output.stdout)
}

/// Waits until `count` different tasks have responded.
fn await_tasks(what: &str, count: usize, request: impl Fn() -> Option<Vec<u8>>) {
    let mut seen = BTreeSet::new();
    eventually(&format!("{count} tasks respond {what}"), LIMIT, || {
        seen.extend(request());
        (seen.len() >= count).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn three_rootless_hosts_serve_and_survive_the_loss_of_one() {
    let mut c = Cluster::form_prepared(3, 0, Host::make_rootless);
    let client = c.world.host();
    let first = &c.hosts[0];
    ok(first, "network create -d overlay --attachable net");
    has(
        &first.docker_err(&words(&format!("{CREATE} -p 80:80 {IMAGE}"))),
        "no node can publish port 80",
    );
    sh(
        first,
        &format!("{CREATE} --name web --replicas 3 --network net -p 8080:80 --limit-memory 64m {IMAGE}"),
        SERVE_NAME,
    );
    c.await_running(0, "web", 3, LIMIT);
    assert_eq!(c.spread(0, "web").len(), 3);
    ok(
        &c.hosts[1],
        &format!("run -d --name probe --network net {IMAGE} sleep 1000"),
    );
    let all_respond = |hosts: &[Host], probe: &Host| {
        for host in hosts {
            await_tasks(&format!("through {}", host.name), 3, || {
                fetch(&client, host, "8080")
            });
            let big = eventually("a large response", LIMIT, || fetch(&client, host, "8080/big"));
            assert_eq!(big.len(), 3_000_000);
        }
        await_tasks("over the overlay", 3, || {
            let output = probe.docker(&words("exec probe timeout 5 wget -qO- http://web"));
            output.status.success().then_some(output.stdout)
        });
    };
    all_respond(&c.hosts, &c.hosts[1]);

    c.hosts[0].crash();
    c.world.set_link(&c.hosts[0], false);
    let placed = words("service ps -f desired-state=running --format {{.Node}} web");
    eventually("the lost task is replaced", 2 * LIMIT, || {
        let nodes = String::from_utf8(c.hosts[1].docker(&placed).stdout).ok()?;
        (nodes.lines().count() == 3 && !nodes.contains("host1")).then_some(())
    });
    c.await_running(1, "web", 3, LIMIT);
    all_respond(&c.hosts[1..], &c.hosts[1]);

    c.world.set_link(&c.hosts[0], true);
    c.hosts[0].start();
    all_respond(&c.hosts[..1], &c.hosts[1]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_scheduler_knows_what_a_rootless_node_cannot_run() {
    let c = mixed(1);
    let (root, rootless) = (&c.hosts[0], &c.hosts[1]);
    let explain = |name: &str| run_ok(&mut shoal(root, &format!("service explain {name}")));
    c.sleepers(0, "high", 2, &["--user", "100000"]);
    assert_eq!(c.spread(0, "high"), [("host1".into(), 2)].into());
    has(&explain("high"), "a rootless node cannot use uid 100000");

    // The task runs on the rootless node, and is reached through the other.
    let pinned = format!("{CREATE} --constraint node.hostname==host2");
    let created = root.docker(&words(&format!(
        "{pinned} --name web -p 80:80 {IMAGE} httpd -f -h /www"
    )));
    has(
        &String::from_utf8_lossy(&created.stderr),
        "Port 80 is closed on host2",
    );
    has(&explain("web"), "Port 80 is closed on host2");
    await_tasks("through host1", 1, || fetch(rootless, root, "80"));

    ok(
        root,
        &format!("{pinned} --name low -p mode=host,published=81,target=80 {IMAGE} httpd -f -h /www"),
    );
    eventually("the task waits", LIMIT, || {
        ok(root, "service ps --no-trunc low")
            .contains("unsupported in rootless mode on 1 node")
            .then_some(())
    });
    has(&explain("low"), "net.ipv4.ip_unprivileged_port_start=81");
    // The remedy needs no restart.
    rootless.within(|| std::fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "80").unwrap());
    await_tasks("on the host port", 1, || fetch(root, rootless, "81"));
    await_tasks("through host2", 1, || fetch(root, rootless, "80"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rootless_node_serves_https() {
    let c = Cluster::form_prepared(1, 0, Host::make_rootless);
    let host = &c.hosts[0];
    ingress_process::enable(host, json!({}));
    ingress_process::await_status(host, "failed", "ip_unprivileged_port_start=80");
    ingress_process::enable(host, json!({"HTTPPort": 8080, "HTTPSPort": 8443}));
    ingress_process::create(host, "web", "internal", SERVE_NAME);
    ingress_process::await_page(host, "https://web.lan:8443");
}
