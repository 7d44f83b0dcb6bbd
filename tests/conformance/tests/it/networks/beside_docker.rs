//! Bridges and subnets on a host that also has Docker. Links made by hand stand for Docker's.

use super::shell::*;
use shoal_tests_conformance::IMAGE;
use shoal_tests_harness::{Host, Provider, World, eventually};

const DOCKER0: &str =
    "ip link add docker0 type bridge; ip address add 172.17.0.1/16 dev docker0; ip link set docker0 up";
const CONTAINER: &str =
    "ip link add veth0123456 type veth peer name inner; ip link set veth0123456 master docker0";

fn default_bridge(host: &Host) -> String {
    let format = r#"{{index .Options "com.docker.network.bridge.name"}} {{(index .IPAM.Config 0).Subnet}}"#;
    host.docker_ok(&["network", "inspect", "-f", format, "bridge"])
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn dockers_bridge_and_subnets_are_not_shared() {
    let mut world = World::on(Provider::Lan);
    let (mut host, outside) = (world.host(), world.host());
    sh(&host, &format!("{DOCKER0}; {CONTAINER}"));
    start(&mut host);
    assert_eq!(default_bridge(&host), "shoal0 172.18.0.0/16");
    assert!(
        host.log()
            .contains("docker0 is in use by another container engine")
    );
    serve(&host);
    eventually("the port answers", TIMEOUT, || {
        answers(&host, &outside).then_some(())
    });
    for (options, reason) in [
        ("--subnet 172.17.0.0/16", "is in use on bridge docker0"),
        ("--subnet 172.17.5.0/24", "is in use on bridge docker0"),
        (
            "-o com.docker.network.bridge.name=docker0",
            "bridge docker0 is in use by another",
        ),
    ] {
        let error = host.docker_err(&words(&format!("network create {options} shared")));
        assert!(error.contains(reason), "{error}");
    }
    docker(&host, "rm -f web");
    host.stop();
    sh(&host, "ip link show docker0; ip link del veth0123456");
    host.start();
    assert_eq!(default_bridge(&host), "shoal0 172.18.0.0/16");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_docker0_left_behind_is_adopted_and_later_sharing_reported() {
    let mut world = World::on(Provider::Lan);
    let (mut host, outside) = (world.host(), world.host());
    sh(&host, &format!("{DOCKER0}; iptables-nft -P FORWARD DROP"));
    start(&mut host);
    assert_eq!(default_bridge(&host), "docker0 172.17.0.0/16");
    serve(&host);
    eventually("the port answers", TIMEOUT, || {
        answers(&host, &outside).then_some(())
    });
    sh(&host, CONTAINER);
    let shared = "bridge docker0 has the interface veth0123456";
    eventually(shared, TIMEOUT, || warnings(&host).contains(shared).then_some(()));
    // A running container keeps its bridge.
    host.kill();
    host.start();
    assert_eq!(default_bridge(&host), "docker0 172.17.0.0/16");
    assert!(answers(&host, &outside));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn forwarding_switched_on_by_shoal_serves_dockers_bridges_too() {
    let mut world = World::on(Provider::Lan);
    let (mut host, outside, container) = (world.host(), world.host(), world.host());
    sh(&host, "echo 0 >/proc/sys/net/ipv4/ip_forward");
    start(&mut host);
    let bridge = "br-0123456789ab";
    let docker_starts = format!(
        "ip link add {bridge} up type bridge; ip address add 10.99.0.1/24 dev {bridge}
         ip link add veth0123456 up master {bridge} type veth peer name inner netns {}
         iptables-nft -N DOCKER; iptables-nft -t nat -A POSTROUTING -s 10.99.0.0/24 -j MASQUERADE",
        container.netns
    );
    sh(&host, &docker_starts);
    let routes = "ip link del eth0; ip link set inner up; ip address add 10.99.0.2/24 dev inner; ip route add default via 10.99.0.1";
    sh(&container, routes);
    let connect = format!("busybox nc -w 1 {} 9 2>&1 || true", outside.address);
    eventually("Docker's container gets out", TIMEOUT, || {
        sh(&container, &connect).contains("refused").then_some(())
    });
    docker(&host, &format!("run --rm {IMAGE} true"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_drop_that_docker_28_leaves_closes_no_port() {
    let iptables = |program: &str| {
        let rules = [
            "-N DOCKER",
            "-N DOCKER-USER",
            "-A FORWARD -j DOCKER-USER",
            "-A FORWARD -o docker0 -j DOCKER",
            "-A DOCKER ! -i docker0 -o docker0 -j DROP",
        ];
        let left = rules.map(|rule| format!("{program} -w {rule}")).join("; ");
        (left, format!("{program} -w -A DOCKER-USER -j DROP"))
    };
    let nftables = (
        "nft 'table ip docker-bridges { chain filter-forward-in__docker0 { counter drop; }; chain filter-FORWARD { \
         type filter hook forward priority 0; oifname docker0 jump filter-forward-in__docker0; }; }'"
            .to_owned(),
        "nft add rule inet shoal-user forward drop".to_owned(),
    );
    for (left, users_rule) in [iptables("iptables-nft"), iptables("iptables-legacy"), nftables] {
        let mut world = World::on(Provider::Lan);
        let (mut host, outside) = (world.host(), world.host());
        sh(&host, &format!("{DOCKER0}; {left}"));
        start(&mut host);
        serve(&host);
        eventually(&left, TIMEOUT, || answers(&host, &outside).then_some(()));
        sh(&host, &users_rule);
        assert!(!answers(&host, &outside), "{users_rule}");
    }
}
