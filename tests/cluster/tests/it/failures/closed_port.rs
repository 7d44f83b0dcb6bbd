//! A leader whose cluster port is closed to incoming connections.

use crate::across_nodes::{has, ok};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, binary, eventually, run_ok};
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(30);

fn close_port(host: &Host) {
    let chain = "chain test { type filter hook input priority 0; iifname eth0 tcp dport 2377 drop; }";
    run_ok(host.command("nft").arg(format!("table inet test {{ {chain}; }}")));
}

fn status(host: &Host) -> String {
    let out = host
        .command(binary("shoal"))
        .args(["-H", &host.url(), "status"])
        .output();
    String::from_utf8_lossy(&out.expect("it runs").stdout).into_owned()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_leader_that_cannot_be_called_hands_over() {
    let c = Cluster::form(3, 1);
    assert_eq!(c.leader(0), Some(0));
    let since = || {
        ok(
            &c.hosts[1],
            "node inspect -f {{.Status.State}}{{.UpdatedAt}} host2 host3 host4",
        )
    };
    let before = since();
    close_port(&c.hosts[0]);
    let leader = eventually("another manager leads", LIMIT, || {
        c.leader(1).filter(|leader| *leader != 0)
    });
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(20) {
        assert_eq!(c.leader(1), Some(leader));
        std::thread::sleep(Duration::from_secs(1));
    }
    assert_eq!(since(), before, "a healthy node was marked down");
    has(
        &ok(&c.hosts[1], "node inspect -f {{.Status.State}} host1"),
        "ready",
    );
    let shown = status(&c.hosts[1]);
    for part in ["host1", "the leader cannot reach this manager", "2377/tcp"] {
        has(&shown, part);
    }
    run_ok(c.hosts[0].command("nft").arg("delete table inet test"));
    eventually("it follows the new leader", LIMIT, || {
        c.leader(0).filter(|now| *now == leader)
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_leader_without_a_possible_successor_names_its_port() {
    let c = Cluster::form(2, 0);
    close_port(&c.hosts[0]);
    eventually("the status names the port", LIMIT, || {
        status(&c.hosts[0]).contains("cannot connect to it").then_some(())
    });
    assert_eq!(c.leader(0), Some(0));
}
