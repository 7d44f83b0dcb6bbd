//! Published ports and the proxy send requests to the same tasks: those that respond.

use crate::across_nodes::{ok, words};
use crate::mesh::{exec, get, places, servers};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually};
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(30);
/// Below the time after which the proxy gives up a connect and tries another task.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(1500);
const PROXY: u16 = 80;
const PUBLISHED: u16 = 8080;

/// One manager and two workers, each with a task behind both ports.
fn serving() -> Cluster {
    let c = Cluster::form(1, 2);
    let options = "--replicas-max-per-node 1 -p 8080:80 -l shoal.http.tls=off -l shoal.expose=80 -l shoal.http.host=web.lan";
    servers(&c, "web", 3, &words(options));
    crate::http_routes::enable(&c);
    c.hosts.iter().for_each(|host| await_reached(host, 3));
    c
}

/// Returns the host name of the task that responds.
fn request(host: &Host, port: u16) -> Option<String> {
    let address = format!("{}:{port}", host.address).parse().expect("an address");
    let mut stream = host.within(|| TcpStream::connect_timeout(&address, REQUEST_TIMEOUT).ok())?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT)).ok()?;
    stream
        .write_all(b"GET /cgi-bin/who HTTP/1.0\r\nHost: web.lan\r\n\r\n")
        .ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    let mut words = response.split_whitespace();
    words.nth(1).filter(|status| *status == "200")?;
    words.last().map(str::to_owned)
}

/// The number of tasks that a series of requests reaches, unless one fails.
fn reached(host: &Host, port: u16) -> Option<usize> {
    let tasks: Option<BTreeSet<String>> = (0..24).map(|_| request(host, port)).collect();
    tasks.map(|tasks| tasks.len())
}

fn await_reached(host: &Host, count: usize) {
    for port in [PUBLISHED, PROXY] {
        let what = format!("port {port} of {} reaches {count} tasks", host.name);
        eventually(&what, LIMIT, || (reached(host, port)? == count).then_some(()));
    }
}

/// Outlasts the 10 s for which the proxy avoids a task after a failed connect.
fn assert_no_request_fails(host: &Host) {
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(12) {
        for port in [PUBLISHED, PROXY] {
            assert!(
                request(host, port).is_some(),
                "port {port} after {:?}",
                began.elapsed()
            );
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn requests_avoid_stopped_processes_but_not_a_stopped_daemon() {
    let mut c = serving();
    let before = [1, 2].map(|host| c.pids(host));
    // The shims have to reply on the socket of a later daemon too.
    c.hosts[2].kill();
    c.hosts[2].start();
    c.await_ready(3);
    c.hosts[2].stop();
    std::thread::sleep(Duration::from_secs(8));
    await_reached(&c.hosts[0], 3);
    c.hosts[2].start();
    c.await_ready(3);

    for (frozen, count) in [(2, 2), (1, 1)] {
        c.hosts[frozen].freeze(true);
        let began = Instant::now();
        await_reached(&c.hosts[0], count);
        println!("avoided after {:?}", began.elapsed());
    }
    c.hosts[1..].iter().for_each(|host| host.freeze(false));
    await_reached(&c.hosts[0], 3);
    assert_eq!([1, 2].map(|host| c.pids(host)), before);
    assert_eq!(c.tasks(0, "web").len(), 3);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_only_replica_on_a_stalled_host_gets_a_spare() {
    let c = Cluster::form(1, 2);
    servers(&c, "web", 1, &words("-p 8080:80 --constraint node.role==worker"));
    let serving = |what: &str| eventually(what, LIMIT, || request(&c.hosts[0], PUBLISHED));
    let original = serving("the replica responds");
    let before = [1, 2].map(|host| c.pids(host));
    let host = &c.hosts[1 + usize::from(before[0].is_empty())];

    host.freeze(true);
    assert_ne!(serving("a spare responds within half of the hold"), original);
    host.freeze(false);
    eventually("the spare gives way", LIMIT, || {
        ([1, 2].map(|host| c.pids(host)) == before).then_some(())
    });
    assert_eq!(serving("the original responds"), original);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn requests_avoid_a_replica_that_is_down_while_no_manager_is_reachable() {
    let mut c = Cluster::form(1, 2);
    ok(&c.hosts[0], "network create -d overlay back");
    // With its volume, a replica that is stopped stays down.
    let options = "--constraint node.role==worker --replicas-max-per-node 1 --stop-signal KILL --network back \
        --mount src=data,dst=/data -p 8080:80 -l shoal.http.tls=off -l shoal.expose=80 -l shoal.http.host=web.lan";
    servers(&c, "web", 2, &words(options));
    crate::http_routes::enable(&c);
    c.hosts[1..].iter().for_each(|host| await_reached(host, 2));
    c.hosts[0].crash();
    let stop = |host: &Host| ok(host, &format!("stop {}", ok(host, "ps -q").trim()));
    let start = |host: &Host| {
        eventually("the replica starts", LIMIT, || {
            let mut command = host.shoal_command(&words("swarm start-replicas -f web"));
            command.output().ok()?.status.success().then_some(())
        })
    };
    let assert_no_advice = |host: &Host| {
        let info = host.api("GET", "/info", None);
        assert!(!info.text().contains("listen on"), "{}", info.text());
    };

    stop(&c.hosts[2]);
    std::thread::sleep(Duration::from_secs(5));
    for host in &c.hosts[1..] {
        assert_eq!([PUBLISHED, PROXY].map(|port| reached(host, port)), [Some(1); 2]);
    }
    for _ in 0..12 {
        let response = exec(&c.hosts[1], "web", &get("web", "cgi-bin/who"));
        assert!(response.is_some_and(|text| text.contains("200 OK")));
    }

    // The last replica still gets the requests.
    stop(&c.hosts[1]);
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(13) {
        assert_eq!(request(&c.hosts[1], PUBLISHED), None);
        std::thread::sleep(Duration::from_millis(200));
    }
    assert_no_advice(&c.hosts[1]);
    c.hosts[1..].iter().for_each(start);
    std::thread::sleep(Duration::from_secs(5));
    assert_no_advice(&c.hosts[1]);
    c.hosts[1..].iter().for_each(|host| await_reached(host, 2));

    // After a boot the replica waits, on a node that the other one can reach.
    c.hosts[2].crash();
    c.hosts[2].start();
    std::thread::sleep(Duration::from_secs(8));
    assert_no_request_fails(&c.hosts[1]);
    start(&c.hosts[2]);
    await_reached(&c.hosts[1], 2);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn requests_avoid_the_task_of_a_dead_only_manager() {
    let mut c = serving();
    c.world.set_link(&c.hosts[0], false);
    c.hosts[0].crash();
    // This daemon never has a session.
    c.hosts[2].kill();
    c.hosts[2].start();
    std::thread::sleep(Duration::from_secs(8));
    for host in &c.hosts[1..] {
        await_reached(host, 2);
        assert_no_request_fails(host);
    }
}

/// With the kernel's WireGuard, a restart does not touch the tunnel.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn encrypted_tasks_stay_connected_through_restarts_without_managers() {
    let mut c = Cluster::form(1, 2);
    ok(&c.hosts[0], "network create -d overlay -o encrypted sealed");
    let options = "--network sealed --replicas-max-per-node 1 --constraint node.role==worker";
    servers(&c, "web", 2, &words(options));
    let tasks = places(&c.hosts[0], "web", "sealed");
    assert_eq!(tasks.len(), 2);
    let await_connected = |c: &Cluster| {
        for (host, task) in c.hosts[1..]
            .iter()
            .flat_map(|host| tasks.iter().map(move |task| (host, task)))
        {
            eventually(
                &format!("the task on {} reaches {task}", host.name),
                LIMIT,
                || exec(host, "web", &get(task, "index.html")).filter(|response| response.ends_with("hello")),
            );
        }
    };
    await_connected(&c);
    c.hosts[0].crash();
    for host in [1, 2, 1] {
        c.hosts[host].kill();
        c.hosts[host].start();
        await_connected(&c);
    }
}
