//! Probes on the data path tell a silent daemon from a dead host, and find broken paths between nodes.

use crate::mesh::{LIMIT, exec, get, servers};
use serde_json::Value;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually, run_ok};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const SPREAD: &str = "--replicas-max-per-node=1";
const BLOCK: &str = "udp dport 4789 drop";

/// Replaces the test's firewall rule on a host.
fn filter(host: &Host, hook: &str, rule: &str) {
    let chain = format!("chain test {{ type filter hook {hook} priority 0; {rule}; }}");
    run_ok(host.command("nft").arg(format!(
        "table inet test; delete table inet test; table inet test {{ {chain}; }}"
    )));
}

fn status(cluster: &Cluster, host: usize) -> Value {
    let path = format!("/nodes/host{}", cluster.hosts[host].number);
    cluster.hosts[0].api("GET", &path, None).json()["Status"].take()
}

/// Waits until the node is down, and returns the reason why its tasks are not replaced.
fn await_hold(cluster: &Cluster, host: usize) -> Value {
    eventually("the node is down", LIMIT, || {
        let status = status(cluster, host);
        (status["State"] == "down").then(|| status["Absence"]["Hold"]["Reason"].clone())
    })
}

fn blamed(cluster: &Cluster) -> Vec<usize> {
    let is_blamed = |host: &usize| {
        status(cluster, *host)["Conditions"]
            .to_string()
            .contains("data-path-broken")
    };
    (0..cluster.hosts.len()).filter(is_blamed).collect()
}

fn warns(host: &Host) -> bool {
    host.api("GET", "/info", None).json()["Warnings"]
        .to_string()
        .contains("data path")
}

fn connect(client: &Host, address: &str) -> Option<TcpStream> {
    let address = format!("{address}:8080").parse().expect("an address");
    client.within(|| TcpStream::connect_timeout(&address, Duration::from_millis(500)).ok())
}

/// Returns the host name of the task that responds.
fn request(mut stream: TcpStream) -> Option<String> {
    stream.set_read_timeout(Some(LIMIT)).ok()?;
    stream.write_all(b"GET /cgi-bin/who HTTP/1.0\r\n\r\n").ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    response.split_whitespace().last().map(str::to_owned)
}

/// Waits until a series of requests through each host succeeds, and reaches the given number of tasks.
fn await_tasks_reached(cluster: &Cluster, client: &Host, counts: &[usize]) {
    for (host, count) in cluster.hosts.iter().zip(counts) {
        eventually(
            &format!("host{} sends requests to {count} tasks", host.number),
            LIMIT,
            || {
                let tasks: BTreeSet<String> = (0..20)
                    .map(|_| request(connect(client, &host.address)?))
                    .collect::<Option<_>>()?;
                (tasks.len() == *count).then_some(())
            },
        );
    }
}

/// One manager, with a task behind a published port on every node. Returns a client as well.
fn serving(workers: usize) -> (Cluster, Host) {
    let mut cluster = Cluster::form(1, workers);
    let client = cluster.world.host();
    servers(&cluster, "web", workers + 1, &["--publish=8080:80", SPREAD]);
    await_tasks_reached(&cluster, &client, &vec![workers + 1; workers + 1]);
    (cluster, client)
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_host_responds_only_while_its_tasks_live() {
    let mut cluster = Cluster::form(1, 2);
    cluster.sleepers(0, "app", 3, &[]);
    // The second daemon has to take the beacon over from the shim.
    cluster.hosts[1].kill();
    cluster.hosts[1].start();
    cluster.sleepers(0, "later", 1, &["--constraint=node.hostname==host2"]);
    let before = cluster.tasks(0, "app").len();
    cluster.hosts[1].kill();
    assert_eq!(await_hold(&cluster, 1), "host-responds");
    assert_eq!(cluster.tasks(0, "app").len(), before);
    assert!(!cluster.hosts[1].log().contains("beacon"));

    cluster.hosts[1].start();
    cluster.await_ready(3);
    cluster.hosts[1].crash();
    let crashed = Instant::now();
    assert_eq!(await_hold(&cluster, 1), Value::Null);
    eventually("the task is replaced", LIMIT, || {
        let spread = cluster.spread(0, "app");
        (spread["host1"] + spread["host3"] == 3).then_some(())
    });
    println!("replaced after {:?}", crashed.elapsed());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn requests_avoid_a_node_with_a_blocked_data_path() {
    blocked_node_is_avoided("input");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn requests_avoid_a_node_that_cannot_send() {
    blocked_node_is_avoided("output");
}

fn blocked_node_is_avoided(hook: &str) {
    let (cluster, client) = serving(2);
    let tasks = cluster.pids(2);
    let open: Vec<_> = (0..12)
        .map(|_| connect(&client, &cluster.hosts[0].address).expect("a connection"))
        .collect();
    filter(&cluster.hosts[2], hook, BLOCK);
    let blocked = Instant::now();
    await_tasks_reached(&cluster, &client, &[2, 2, 1]);
    println!("avoided after {:?}", blocked.elapsed());
    eventually("the node reports its condition", LIMIT, || {
        (blamed(&cluster) == [2]).then_some(())
    });
    assert!(warns(&cluster.hosts[2]));
    assert!(cluster.hosts[2].log().contains("the data path is broken"));

    filter(&cluster.hosts[2], hook, "accept");
    assert!(
        open.into_iter().all(|stream| request(stream).is_some()),
        "a connection was cut"
    );
    await_tasks_reached(&cluster, &client, &[3, 3, 3]);
    assert!(blamed(&cluster).is_empty() && !cluster.hosts.iter().any(warns));
    assert_eq!(cluster.pids(2), tasks);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_only_replica_behind_a_blocked_data_path_gets_a_spare() {
    let mut cluster = Cluster::form(1, 2);
    let client = cluster.world.host();
    let set = |availability: &str| {
        for node in ["host1", "host2"] {
            cluster.hosts[0].docker_ok(&["node", "update", "--availability", availability, node]);
        }
    };
    set("pause");
    servers(&cluster, "web", 1, &["--publish=8080:80"]);
    await_tasks_reached(&cluster, &client, &[1, 1, 1]);
    set("active");
    let original = cluster.pids(2);

    filter(&cluster.hosts[2], "input", BLOCK);
    await_tasks_reached(&cluster, &client, &[1, 1, 1]);
    assert_eq!(cluster.pids(0).len() + cluster.pids(1).len(), 1);

    filter(&cluster.hosts[2], "input", "accept");
    eventually("the spare is removed", LIMIT, || {
        (cluster.pids(0).is_empty() && cluster.pids(1).is_empty()).then_some(())
    });
    await_tasks_reached(&cluster, &client, &[1, 1, 1]);
    assert_eq!(cluster.pids(2), original);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_application_leaves_the_broken_path_to_its_database() {
    for (option, port) in [("--attachable", 4789), ("--opt=encrypted", 4790)] {
        let mut cluster = Cluster::form(1, 2);
        let client = cluster.world.host();
        let manager = &cluster.hosts[0];
        manager.docker_ok(&["network", "create", "-d", "overlay", option, "mesh"]);
        let volume = "--mount=type=volume,src=data,dst=/data";
        servers(
            &cluster,
            "db",
            1,
            &["--network=mesh", volume, "--constraint=node.hostname==host3"],
        );
        let set = |availability: &str| {
            for node in ["host1", "host3"] {
                manager.docker_ok(&["node", "update", "--availability", availability, node]);
            }
        };
        set("pause");
        servers(
            &cluster,
            "web",
            1,
            &["--network=mesh", "--publish=8080:80", "--stop-signal=KILL"],
        );
        set("active");
        await_tasks_reached(&cluster, &client, &[1, 1, 1]);
        let database = cluster.pids(2);

        let rule = format!("ip saddr {} udp dport {port} drop", cluster.hosts[1].address);
        filter(&cluster.hosts[2], "input", &rule);
        let blocked = Instant::now();
        // The encrypted path is probed only while both nodes have a task on that network.
        let mut has_warned = false;
        eventually("the application has moved", 3 * LIMIT, || {
            has_warned |= warns(&cluster.hosts[1]);
            let served = connect(&client, &manager.address).and_then(request);
            assert!(served.is_some(), "a request failed during the move");
            (cluster.pids(0).len() == 1 && cluster.pids(1).is_empty()).then_some(())
        });
        println!("moved after {:?}", blocked.elapsed());
        let response = exec(manager, "web", &get("db", "cgi-bin/who"));
        assert!(response.is_some_and(|response| response.contains("200 OK")));
        await_tasks_reached(&cluster, &client, &[1, 1, 1]);
        assert_eq!(cluster.pids(2), database);
        assert!(has_warned && blamed(&cluster).is_empty());
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn no_node_is_blamed_for_loss_or_its_peers() {
    let (cluster, client) = serving(2);
    let assert_none_blamed = |seconds| {
        for _ in 0..seconds {
            assert_eq!(blamed(&cluster), [0_usize; 0]);
            std::thread::sleep(Duration::from_secs(1));
        }
    };
    for host in &cluster.hosts {
        filter(host, "input", "udp dport 4789 numgen random mod 5 0 drop");
    }
    assert_none_blamed(20);
    for host in &cluster.hosts {
        let log = host.log().replace("measured the MTU of the data path", "");
        assert!(!log.contains("data path"), "{log}");
        filter(host, "input", "accept");
    }
    filter(
        &cluster.hosts[2],
        "input",
        &format!("ip saddr {} {BLOCK}", cluster.hosts[1].address),
    );
    await_tasks_reached(&cluster, &client, &[3, 2, 2]);
    assert_none_blamed(4);
    for host in &cluster.hosts[1..] {
        filter(host, "input", BLOCK);
    }
    await_tasks_reached(&cluster, &client, &[1, 1, 1]);
    assert_none_blamed(4);
    assert!(cluster.hosts.iter().all(warns));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_host_cut_from_all_managers_responds_to_a_worker() {
    let cluster = Cluster::form(3, 2);
    cluster.sleepers(0, "app", 5, &[SPREAD]);
    filter(
        &cluster.hosts[4],
        "input",
        &format!("ip saddr != {} drop", cluster.hosts[3].address),
    );
    assert_eq!(await_hold(&cluster, 4), "host-responds");
    cluster.world.set_link(&cluster.hosts[4], false);
    eventually("the hold ends", LIMIT, || {
        await_hold(&cluster, 4).is_null().then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_host_responds_although_the_leaders_data_path_is_blocked() {
    let (cluster, _client) = serving(3);
    filter(&cluster.hosts[0], "input", BLOCK);
    cluster.hosts[1].freeze(true);
    assert_eq!(await_hold(&cluster, 1), "host-responds");
}

/// As with a daemon or shims of an earlier release.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn without_a_beacon_the_tasks_answer_for_their_host() {
    let mut cluster = Cluster::form(1, 2);
    filter(
        &cluster.hosts[2],
        "input",
        "udp dport 4789 @th,96,24 0xffff5a drop",
    );
    cluster.hosts[0].docker_ok(&["network", "create", "-d", "overlay", "mesh"]);
    for network in ["--publish=8080:80", "--network=mesh"] {
        servers(
            &cluster,
            "web",
            2,
            &[
                network,
                SPREAD,
                "--constraint=node.role==worker",
                "--stop-signal=KILL",
            ],
        );
        cluster.hosts[2].kill();
        assert_eq!(await_hold(&cluster, 2), "host-responds", "{network}");
        assert!(!warns(&cluster.hosts[0]));
        cluster.hosts[2].crash();
        eventually("the hold ends", LIMIT, || {
            await_hold(&cluster, 2).is_null().then_some(())
        });
        cluster.hosts[0].docker_ok(&["service", "rm", "web"]);
        cluster.hosts[2].start();
        cluster.await_ready(3);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn names_avoid_tasks_behind_a_blocked_tunnel() {
    let cluster = Cluster::form(1, 1);
    let host = &cluster.hosts[0];
    host.docker_ok(&["network", "create", "-d", "overlay", "-o", "encrypted", "sealed"]);
    cluster.sleepers(0, "app", 2, &["--network=sealed", SPREAD]);
    for (rule, count) in [("accept", 2), ("udp dport 4790 drop", 1), ("accept", 2)] {
        filter(&cluster.hosts[1], "input", rule);
        eventually(&format!("{count} tasks resolve"), LIMIT, || {
            (crate::mesh::resolve(host, "app", "tasks.app").len() == count).then_some(())
        });
        assert_eq!(warns(host), count == 1);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_daemon_that_ends_and_starts_interrupts_no_request() {
    let (mut cluster, client) = serving(1);
    let addresses: Vec<String> = cluster.hosts.iter().map(|host| host.address.clone()).collect();
    let hosts = &mut cluster.hosts;
    std::thread::scope(|scope| {
        let restarts = scope.spawn(|| {
            for host in hosts {
                for pause in [2000, 0, 0, 1000].map(Duration::from_millis) {
                    host.kill();
                    host.start();
                    std::thread::sleep(pause);
                    host.stop();
                    std::thread::sleep(pause);
                    host.start();
                }
            }
        });
        for address in addresses.iter().cycle().take_while(|_| !restarts.is_finished()) {
            assert!(
                connect(&client, address).and_then(request).is_some(),
                "through {address}"
            );
            std::thread::sleep(Duration::from_millis(5));
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn replicas_on_an_overlay_are_held_and_avoided_without_their_daemon() {
    let mut cluster = Cluster::form(1, 1);
    for (name, option) in [("plain", "--attachable"), ("sealed", "--opt=encrypted")] {
        cluster.hosts[0].docker_ok(&[
            "network",
            "create",
            "-d",
            "overlay",
            option,
            &format!("{name}-net"),
        ]);
        cluster.sleepers(0, name, 2, &[&format!("--network={name}-net"), SPREAD]);
    }
    let await_tasks = |host: &Host, count: usize| {
        for name in ["plain", "sealed"] {
            eventually(&format!("{count} tasks of {name} resolve"), LIMIT, || {
                (crate::mesh::resolve(host, name, &format!("tasks.{name}")).len() == count).then_some(())
            });
        }
    };
    let before = cluster.pids(1);
    cluster.hosts[1].stop();
    assert_eq!(await_hold(&cluster, 1), "daemon-restart");
    await_tasks(&cluster.hosts[0], 1);
    cluster.hosts[1].start();
    await_tasks(&cluster.hosts[0], 2);
    assert_eq!(cluster.pids(1), before);
}
