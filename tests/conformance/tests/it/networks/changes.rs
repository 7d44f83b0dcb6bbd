//! What follows when a container's addresses, links or networks change.

use super::{Lab, on};
use serde_json::json;
use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::{Host, World, busybox_tar, eventually, run_ok};
use std::time::Duration;

const WAIT: Duration = Duration::from_secs(10);

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_address_that_changes_hands_is_announced() {
    let e = Engine::start();
    let mut lab = Lab::new(&e);
    let subnets = [
        "--ipv6",
        "--subnet",
        "10.213.30.0/24",
        "--subnet",
        "fd00:213:30::/64",
    ];
    let net = lab.network("announce", &subnets);
    let peer = lab.run("peer", &["--network", &net]);
    let options = [
        "--network",
        &net,
        "--ip",
        "10.213.30.9",
        "--ip6",
        "fd00:213:30::9",
    ];
    let old = lab.run(
        "old",
        &[&options[..], &["--mac-address", "02:00:00:00:00:01"]].concat(),
    );
    lab.exec(
        &peer,
        "ping -c 1 -W 5 10.213.30.9 && ping -c 1 -W 5 fd00:213:30::9",
    );
    e.ok(&["rm", "-f", &old]);
    // The peer sends nothing meanwhile, so only an announcement can change its entries.
    let learned = |lab: &Lab<'_>, container: &str| {
        let mac = lab.exec(container, "cat /sys/class/net/eth0/address");
        eventually("the peer has the new MAC address for both families", WAIT, || {
            let entries = lab.exec(&peer, "ip neigh");
            let mut own = entries
                .lines()
                .filter(|line| line.contains("9 dev") && !line.starts_with("fe80"));
            (own.clone().count() == 2 && own.all(|line| line.contains(&mac))).then_some(())
        });
    };
    let new = lab.run("new", &options);
    learned(&lab, &new);

    e.ok(&["rm", "-f", &new]);
    let joins = lab.run("joins", &["--network", "none"]);
    e.ok(&["network", "disconnect", "none", &joins]);
    let addresses = json!({"IPv4Address": "10.213.30.9", "IPv6Address": "fd00:213:30::9"});
    let body = json!({"Container": joins, "EndpointConfig": {"MacAddress": "02:00:00:00:00:02", "IPAMConfig": addresses}});
    assert_eq!(
        e.api("POST", &format!("/networks/{net}/connect"), Some(&body))
            .status,
        200
    );
    learned(&lab, &joins);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn links_and_routes_follow_a_disconnect() {
    let e = Engine::start();
    let mut lab = Lab::new(&e);
    let (n1, n2) = (lab.network("n1", &[]), lab.network("n2", &[]));
    let a = lab.run("a", &["--network", &n1]);
    // Queries for unknown names are refused at once by the container's own loopback.
    let link = format!("--link={a}:one");
    let b = lab.run(
        "b",
        &["--network", &n1, &link, "--cap-add=NET_ADMIN", "--dns=127.0.0.1"],
    );
    for container in [&a, &b] {
        e.ok(&["network", "connect", &n2, container]);
    }
    let resolves = || {
        lab.exec(&b, "nslookup -type=a one. 127.0.0.11; true")
            .contains("Name:")
    };
    assert!(resolves());
    e.ok(&["network", "disconnect", &n1, &a]);
    assert!(!resolves(), "a link belongs to its network");

    // The default route cannot move to an interface that is down.
    lab.exec(&b, "ip link set eth1 down");
    e.ok(&["network", "disconnect", &n1, &b]);
    assert!(on(&lab.inspect(&b), &n1).is_null());

    let (code, _, err) = e.code(&[
        "network",
        "connect",
        "--driver-opt",
        "com.docker.network.endpoint.ifname=eth1",
        &n1,
        &a,
    ]);
    assert!(
        code != 0 && err.contains("error renaming interface") && err.contains("file exists"),
        "{err}"
    );

    let stopped = e.ok(&["create", "--network", &n1, IMAGE, "true"]);
    e.ok(&["network", "rm", &n1]);
    e.ok(&["network", "disconnect", &n1, &stopped]);
    assert!(on(&lab.inspect(&stopped), &n1).is_null());
    e.ok(&["rm", &stopped]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn ipv6_that_is_turned_off_appears_nowhere() {
    let e = Engine::start();
    let mut lab = Lab::new(&e);
    let hosts = e.sh(
        &["--sysctl", "net.ipv6.conf.all.disable_ipv6=1"],
        "cat /etc/hosts",
    );
    assert!(
        hosts.contains("127.0.0.1\tlocalhost") && !hosts.contains("::"),
        "{hosts}"
    );
    let net = lab.network("off", &["--ipv6"]);
    let option = format!(
        "name={net},driver-opt=com.docker.network.endpoint.sysctls=net.ipv6.conf.IFNAME.disable_ipv6=1"
    );
    let c = lab.run("off", &["--network", &option]);
    assert_eq!(on(&lab.inspect(&c), &net)["GlobalIPv6Address"], "");
    assert!(lab.exec(&c, "cat /etc/hosts").contains("::1\tlocalhost"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn two_containers_fit_a_subnet_without_a_gateway() {
    let e = Engine::start();
    let mut lab = Lab::new(&e);
    for (prefix, option) in [
        ("10.213.31", "gateway_mode_ipv4=isolated"),
        ("10.213.32", "inhibit_ipv4=true"),
    ] {
        let (subnet, option) = (
            format!("{prefix}.0/31"),
            format!("com.docker.network.bridge.{option}"),
        );
        let net = lab.network(prefix, &["--internal", "--subnet", &subnet, "-o", &option]);
        lab.run(prefix, &["--network", &net]);
        e.sh(&["--network", &net], &format!("ping -c 1 -W 5 {prefix}.0"));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_default_bridge_closes_removed_links_and_keeps_link_local_subnets() {
    let mut world = World::new();
    let mut host = world.host();
    let file = host.dir().join("daemon.json");
    let configure = |subnet: &str| {
        let config = json!({"icc": false, "ipv6": true, "fixed-cidr-v6": subnet});
        std::fs::write(&file, config.to_string()).expect("a file");
    };
    configure("fe80::/64");
    host.start();
    host.docker_ok(&["import", &busybox_tar().display().to_string(), IMAGE]);
    let docker = |host: &Host, line: &str| host.docker_ok(&line.split(' ').collect::<Vec<_>>());
    docker(&host, &format!("run -d --name db --expose 80 {IMAGE} httpd -f"));
    docker(&host, "network create other");
    docker(
        &host,
        &format!("create --name app --link db:sql {IMAGE} sleep 1000"),
    );
    docker(&host, "network connect other app");
    docker(&host, "start app");
    assert!(docker(&host, "exec app cat /etc/hosts").contains("sql"));
    let address = docker(
        &host,
        "inspect -f {{.NetworkSettings.Networks.bridge.IPAddress}} db",
    );
    let script = format!("nc -w 1 {} 80 </dev/null", address.trim());
    let connects = |host: &Host| {
        host.docker(&["exec", "app", "sh", "-c", &script])
            .status
            .success()
    };
    eventually("the link is open", WAIT, || connects(&host).then_some(()));
    docker(&host, "rm --link app/sql");
    assert!(!connects(&host), "the link is closed");

    // The bridge outlives the daemon, with its address.
    let addresses = |host: &Host| run_ok(host.engine_command("ip").args(["address", "show", "docker0"]));
    host.kill();
    host.start();
    assert!(addresses(&host).contains("fe80::1/64"));
    host.kill();
    configure("fd00:1::/64");
    host.start();
    let shown = addresses(&host);
    assert!(
        shown.contains("fd00:1::1/64") && !shown.contains("fe80::1/64"),
        "{shown}"
    );
}
