//! Faults of the control plane that restart no container and fail no request: five nodes, default settings, HTTP load.

use crate::across_nodes::ok;
use crate::mesh::{LIMIT, servers};
use crate::mixed_builds::{earlier, earlier_is_before_0_4};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually, run_ok};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread::sleep;
use std::time::{Duration, Instant};

const WORKERS: [usize; 2] = [3, 4];
/// A wrong verdict can follow up to one grace period after the fault.
const AFTERMATH: Duration = Duration::from_secs(5);

fn request(address: &str) -> io::Result<()> {
    let limit = Duration::from_secs(5);
    let mut stream = TcpStream::connect_timeout(&address.parse().unwrap(), limit)?;
    stream.set_read_timeout(Some(limit))?;
    stream.write_all(b"GET /index.html HTTP/1.0\r\n\r\n")?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    match response.contains("hello") {
        true => Ok(()),
        false => Err(io::Error::other(response)),
    }
}

/// Runs `faults` while a client calls a service on all nodes, and one on the workers, through every node.
fn assert_undisturbed(mut c: Cluster, faults: impl FnOnce(&mut Cluster)) {
    let client = c.world.host();
    servers(&c, "web", 5, &["--publish=8080:80"]);
    servers(
        &c,
        "api",
        2,
        &["--publish=8081:80", "--constraint=node.role==worker"],
    );
    let ports = |host: &Host| [8080, 8081].map(|port| format!("{}:{port}", host.address));
    let addresses: Vec<String> = c.hosts.iter().flat_map(ports).collect();
    eventually("all ports respond", LIMIT, || {
        client.within(|| {
            addresses
                .iter()
                .cycle()
                .take(100)
                .try_for_each(|address| request(address))
                .ok()
        })
    });
    let processes = |c: &Cluster| (0..5).map(|host| c.pids(host)).collect::<Vec<_>>();
    let before = processes(&c);
    let (sent, failed) = std::thread::scope(|scope| {
        let (running, stopped) = channel::<()>();
        let load = move || {
            let (began, mut sent, mut failed) = (Instant::now(), 0, Vec::new());
            while stopped.recv_timeout(Duration::from_millis(20)) == Err(RecvTimeoutError::Timeout) {
                let address = &addresses[sent % addresses.len()];
                failed.extend(
                    request(address)
                        .err()
                        .map(|error| format!("{:?} {address}: {error}", began.elapsed())),
                );
                sent += 1;
            }
            (sent, failed)
        };
        let load = scope.spawn(|| client.within(load));
        faults(&mut c);
        recover(&c);
        drop(running);
        load.join().unwrap()
    });
    println!("{} of {sent} requests failed", failed.len());
    assert_eq!(
        processes(&c),
        before,
        "{}",
        ok(&c.hosts[0], "service ps --no-trunc web api")
    );
    assert!(sent > 50 && failed.is_empty(), "{failed:#?}");
    assert_eq!(c.tasks(0, "web").len() + c.tasks(0, "api").len(), 7);
}

fn recover(c: &Cluster) {
    sleep(AFTERMATH);
    c.await_ready(5);
}

/// The leader, then the followers.
fn managers(c: &Cluster) -> [usize; 3] {
    let leader = eventually("there is a leader", LIMIT, || c.leader(0));
    [0, 1, 2].map(|n| (leader + n) % 3)
}

fn stall(host: &Host, millis: u64) {
    let pid = host.daemon_pid().unwrap().to_string();
    run_ok(Command::new("kill").args(["-STOP", &pid]));
    sleep(Duration::from_millis(millis));
    run_ok(Command::new("kill").args(["-CONT", &pid]));
}

/// Drops the packets that arrive at `host` and match `filter`.
fn cut(host: &Host, filter: &str, seconds: u64) {
    let rules = format!(
        "table inet cut {{ chain in {{ type filter hook input priority -500; iifname eth0 {filter} drop; }}; }}"
    );
    run_ok(host.command("nft").arg(rules));
    sleep(Duration::from_secs(seconds));
    run_ok(host.command("nft").arg("delete table inet cut"));
}

fn cut_managers(c: &Cluster, follower: usize, from: &[usize]) {
    let from: Vec<&str> = from.iter().map(|host| c.hosts[*host].address.as_str()).collect();
    cut(
        &c.hosts[follower],
        &format!("ip saddr {{ {} }} ip protocol tcp", from.join(", ")),
        8,
    );
}

fn stop_workers(c: &mut Cluster, seconds: u64, stop: impl Fn(&mut Host)) {
    WORKERS.into_iter().for_each(|host| stop(&mut c.hosts[host]));
    sleep(Duration::from_secs(seconds));
    WORKERS.into_iter().for_each(|host| c.hosts[host].start());
}

fn lose_quorum(c: &mut Cluster, millis: u64) {
    let [_, first, second] = managers(c);
    c.hosts[first].kill();
    stall(&c.hosts[second], millis);
    sleep(AFTERMATH);
    c.hosts[first].start();
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stalled_manager_disturbs_no_task() {
    assert_undisturbed(Cluster::form(3, 2), |c| {
        for millis in [2_000, 3_000, 3_500, 4_000, 5_000, 7_000, 10_000] {
            for role in 0..2 {
                stall(&c.hosts[managers(c)[role]], millis);
                recover(c);
            }
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stall_of_the_only_manager_disturbs_no_task() {
    assert_undisturbed(Cluster::form(1, 4), |c| {
        for millis in [
            2_000, 3_300, 3_400, 3_500, 3_500, 3_600, 3_600, 3_700, 5_000, 10_000,
        ] {
            stall(&c.hosts[0], millis);
            recover(c);
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_cut_off_follower_disturbs_no_task() {
    assert_undisturbed(Cluster::form(3, 2), |c| {
        let [leader, first, second] = managers(c);
        for (follower, from) in [
            (first, &[leader, second][..]),
            (second, &[leader, first]),
            (first, &[leader]),
        ] {
            cut_managers(c, follower, from);
            recover(c);
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_lost_and_regained_quorum_disturbs_no_task() {
    assert_undisturbed(Cluster::form(3, 2), |c| {
        for millis in [6_600, 7_200, 7_800, 20_000] {
            lose_quorum(c, millis);
            recover(c);
        }
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn stopping_all_workers_daemons_disturbs_no_task() {
    assert_undisturbed(Cluster::form(3, 2), |c| {
        stop_workers(c, 30, |host| assert_eq!(host.stop(), Some(0)));
        recover(c);
        stop_workers(c, 30, Host::kill);
        recover(c);
        std::thread::scope(|scope| {
            for host in WORKERS.map(|host| &c.hosts[host]) {
                scope.spawn(move || cut(host, "tcp sport 2377", 10));
            }
        });
    });
}

#[test]
#[ignore = "needs the previous release"]
fn an_upgrade_through_mixed_builds_disturbs_no_task() {
    let c = Cluster::form_of_builds(&vec![earlier(); 5]);
    for (node, managers) in [("host5", "4"), ("host4", "3")] {
        ok(&c.hosts[0], &format!("node demote {node}"));
        eventually("it is a worker", LIMIT, || {
            (ok(&c.hosts[0], "info -f {{.Swarm.Managers}}") == managers).then_some(())
        });
    }
    assert_undisturbed(c, |c| {
        // Once all managers run 0.4.0 or later, a daemon may take longer than the grace period.
        let pause = if earlier_is_before_0_4() { 0 } else { 7 };
        let first = managers(c).into_iter().rev().map(|host| (host, pause));
        for (host, seconds) in first.chain([3, 4, 0, 1, 2].map(|host| (host, 7))) {
            c.hosts[host].stop();
            sleep(Duration::from_secs(seconds));
            c.hosts[host].programs = None;
            c.hosts[host].start();
            recover(c);
        }
    });
}
