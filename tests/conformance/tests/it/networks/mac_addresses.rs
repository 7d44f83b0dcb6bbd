//! No two containers on a network have the same MAC address.

use super::shell::*;
use shoal_tests_conformance::IMAGE;
use shoal_tests_harness::{Host, World};

fn serve(host: &Host, name: &str, options: &str) {
    let run = format!("run -d --name {name} --network net{options} {IMAGE} httpd -f -h /www");
    docker(host, &run);
}

fn assert_all_reach_each_other(host: &Host, names: &[&str]) {
    for from in names {
        for to in names {
            let page = docker(host, &format!("exec {from} timeout 10 wget -qO- http://{to}/"));
            assert_eq!(page, "hello", "from {from} to {to}");
        }
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_mac_address_copied_from_inspect_does_not_collide() {
    let mut world = World::new();
    let mut host = world.host();
    start(&mut host);
    docker(&host, "network create net");
    serve(&host, "old", "");
    let mac = docker(
        &host,
        "inspect -f {{.NetworkSettings.Networks.net.MacAddress}} old",
    );
    let copied = format!(" --mac-address {mac}");
    docker(&host, "rm -f old");
    // The neighbour gets the IP address of the removed container. The next daemon must know its MAC address.
    serve(&host, "neighbour", "");
    host.kill();
    host.start();
    serve(&host, "copy", &copied);
    assert_all_reach_each_other(&host, &["neighbour", "copy"]);

    // In the other order, the copy has the MAC address that goes with the neighbour's IP address.
    docker(&host, "rm -f copy neighbour");
    serve(&host, "own", " --mac-address 02:00:00:00:00:01");
    serve(&host, "copy", &copied);
    let twin = format!("run --rm --network net --mac-address 02:00:00:00:00:01 {IMAGE} true");
    let error = host.docker_err(&words(&twin));
    assert!(
        error.contains("MAC address 02:00:00:00:00:01 is in use"),
        "{error}"
    );
    docker(&host, "rm -f own");
    serve(&host, "neighbour", "");
    assert_all_reach_each_other(&host, &["neighbour", "copy"]);
    docker(&host, &twin);
}
