//! Cluster networks and the host around them: its sockets, link-local addresses, routing rules and MTU.

use crate::mesh::*;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually, run_ok};

fn sh(host: &Host, script: &str) -> String {
    run_ok(host.command("sh").args(["-ec", script]))
}

fn await_sockets(host: &Host, count: usize) {
    eventually(&format!("{count} sockets listen"), LIMIT, || {
        let sockets = sh(host, "ss -Hlntu sport = 8080 or sport = 5353");
        (sockets.lines().count() == count).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_services_ports_have_listening_sockets() {
    let mut cluster = Cluster::form(1, 0);
    servers(
        &cluster,
        "web",
        1,
        &["-p", "8080:80", "-p", "5353:53/udp", "--stop-signal=KILL"],
    );
    let host = &mut cluster.hosts[0];
    await_sockets(host, 4);
    assert!(!host.log().contains("also in use"));
    host.kill();
    host.start();
    await_sockets(host, 4);
    eventually("the service is removed", LIMIT, || {
        host.docker(&["service", "rm", "web"])
            .status
            .success()
            .then_some(())
    });
    await_sockets(host, 0);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_port_changes_from_ingress_to_host_mode() {
    let cluster = Cluster::form(1, 0);
    let host = &cluster.hosts[0];
    servers(&cluster, "web", 1, &["-p", "8080:80", "--stop-signal=KILL"]);
    let port = "published=8080,target=80,mode=host";
    host.docker_ok(&[
        "service",
        "update",
        "-d",
        "--publish-rm",
        "80",
        "--publish-add",
        port,
        "web",
    ]);
    eventually("the container has the port", LIMIT, || {
        host.docker_ok(&["ps"]).contains(":8080->80").then_some(())
    });
    let tasks = host.docker_ok(&["service", "ps", "--no-trunc", "web"]);
    assert!(!tasks.contains("in use"), "{tasks}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_services_port_answers_link_local_clients() {
    let mut cluster = Cluster::form(1, 0);
    let neighbour = cluster.world.host();
    let host = &cluster.hosts[0];
    sh(host, "ip address add fe80::1/64 dev eth0 nodad");
    sh(&neighbour, "ip address add fe80::2/64 dev eth0 nodad");
    servers(&cluster, "web", 1, &["-p", "8080:80"]);
    for client in [host, &neighbour] {
        eventually("the port answers", LIMIT, || {
            ask(client, "[fe80::1%25eth0]", 8080)
        });
    }
}

/// systemd-networkd deletes rules of any other protocol, Tailscale's have a priority, and wg-quick's have none.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn routing_rules_have_the_protocol_kernel_and_precede_vpns() {
    let cluster = Cluster::form(1, 1);
    let host = &cluster.hosts[0];
    let only_rule = || {
        let rules = sh(host, "ip -details rule show");
        let (_, first) = rules.lines().nth(1)?.split_once(':')?;
        let (rule, _) = first.split_once("proto kernel")?;
        (rule.contains("fwmark") && rules.matches("fwmark").count() == 1).then(|| rule.to_owned())
    };
    let rule = eventually("the peer has a rule", LIMIT, only_rule);
    for other in [
        format!("priority 20000 {rule} protocol 90").as_str(),
        "priority 5270 lookup 52",
        "lookup 51820",
    ] {
        sh(host, &format!("ip rule add {other}"));
        eventually(&format!("it comes first after {other}"), LIMIT, only_rule);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_mtu_option_is_that_between_nodes() {
    const MTU: &str = "com.docker.network.driver.mtu";
    let cluster = Cluster::form(1, 0);
    let host = &cluster.hosts[0];
    host.docker_ok(&[
        "network",
        "create",
        "-d",
        "overlay",
        "-o",
        &format!("{MTU}=1400"),
        "mesh",
    ]);
    cluster.sleepers(0, "app", 1, &["--network", "mesh"]);
    let links = exec(host, "app", "ip link").expect("the links");
    assert!(links.contains("mtu 1350"), "{links}");
    assert_eq!(
        host.api("GET", "/networks/mesh", None).json()["Options"][MTU],
        "1400"
    );
}
