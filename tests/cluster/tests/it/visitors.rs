//! Visitors of published ports are served, or the status names them.

use crate::mesh::servers;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{eventually, run, run_ok};
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);

/// Requests a page from the first host. The router must have the address `client`.
fn visit(c: &Cluster, client: &str, port: u16) -> bool {
    let url = format!("http://{}:{port}/", c.hosts[0].address);
    run(c
        .world
        .router("curl")
        .args(["-sfm1", "--noproxy", "*", "--interface", client, &url]))
    .status
    .success()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn clients_in_a_container_subnet_are_named_with_a_remedy_that_works() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    servers(&c, "web", 1, &["--publish=8080:80"]);
    let problems = || host.api("GET", "/shoal/problems", None).text();
    let ingress = host.docker_ok(&[
        "network",
        "inspect",
        "-f",
        "{{(index .IPAM.Config 0).Subnet}}",
        "ingress",
    ]);
    let in_ingress = ingress.replace(".0.0/16", ".7.7");
    for (client, remedy) in [
        ("172.17.3.3", "ip route add 172.17.3.3 via GATEWAY"),
        ("172.18.3.3", "ip route add 172.18.3.3 via GATEWAY"),
        (&in_ingress, "shoal network update ingress --subnet auto"),
    ] {
        run_ok(c.world.router("ip").args(["address", "add", client, "dev", "lo"]));
        let is_served = || visit(&c, client, 8080);
        assert!(!is_served());
        eventually(remedy, SOON, || problems().contains(remedy).then_some(()));
        let command = remedy.replace("GATEWAY", "10.0.0.254");
        let words: Vec<&str> = command.split(' ').collect();
        match words[0] {
            "ip" => run_ok(host.command("ip").args(&words[1..])),
            _ => run_ok(&mut host.shoal_command(&words[1..])),
        };
        eventually("the client is served", SOON, || {
            (is_served() && !problems().contains(client)).then_some(())
        });
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_private_node_serves_visitors_and_dead_ports_are_named() {
    let (c, client) = (Cluster::form(1, 1), "198.51.100.77");
    let on_worker = |script: &str| run_ok(c.hosts[1].command("sh").args(["-ec", script]));
    let is_named = |port: u16| {
        c.hosts[0]
            .api("GET", "/shoal/problems", None)
            .text()
            .contains(&format!("published port {port} fail"))
    };
    run_ok(c.world.router("ip").args(["address", "add", client, "dev", "lo"]));
    on_worker("ip route add 10.0.0.0/24 via 10.0.0.254 dev eth0 onlink; ip route del default");
    servers(
        &c,
        "web",
        1,
        &[
            "--publish=8080:80",
            "--publish=8099:99",
            "--constraint=node.role==worker",
        ],
    );
    eventually("a node without a default route serves", SOON, || {
        visit(&c, client, 8080).then_some(())
    });
    assert!(!visit(&c, client, 8099) && !is_named(8099));

    on_worker(
        "nft 'table inet strict { chain in { type filter hook prerouting priority 10; fib saddr . iif oif missing drop; }; }'",
    );
    eventually("the filtered port is named", SOON, || {
        (!visit(&c, client, 8080) && is_named(8080)).then_some(())
    });
    on_worker("nft insert rule inet strict in iifgroup 0x5a5a accept");
    eventually("only the closed port is named", SOON, || {
        let seen = [8080, 8099].map(|port| (visit(&c, client, port), is_named(port)));
        (seen == [(true, false), (false, true)]).then_some(())
    });
}
