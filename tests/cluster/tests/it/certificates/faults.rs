//! Orders that fail, are interrupted, or must not be placed.

use super::{DAY, LIMIT, Site, await_failure, certificate, shoal};
use shoal_api_types::ingress::FailureReason;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Pebble, eventually};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::{Duration, Instant};

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_new_leader_continues_the_order_from_each_step() {
    let mut site = Site::new(Cluster::form(3, 0), DAY);
    site.serve("web", "web.internal");
    for (index, step) in [
        "POST /authZ/",
        "POST /chalZ/",
        "set VALID",
        "POST /finalize-order/",
        "POST /certZ/",
    ]
    .into_iter()
    .enumerate()
    {
        let leader = eventually("a leader", LIMIT, || site.cluster.leader(0));
        let (name, other) = (
            format!("step{index}.example"),
            &site.cluster.hosts[(leader + 1) % 3],
        );
        site.pebble.point(&name, other);
        let before = site.pebble.count_in_log(step);
        let label = format!("--label-add=shoal.http.host={name}");
        let mut update = other
            .docker_command(&["service", "update", "-d", &label, "web"])
            .spawn()
            .unwrap();
        site.await_step(step, before);
        site.cluster.hosts[leader].kill();
        let killed = Instant::now();
        site.await_https(&name);
        println!("killed at {step}: HTTPS after {:?}", killed.elapsed());
        update.wait().unwrap();
        site.cluster.hosts[leader].start();
        site.await_https(&name);
        assert_eq!(
            [
                site.pebble.orders(),
                site.pebble.count_in_log("Issued certificate")
            ],
            [index + 1; 2]
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn failures_have_reasons_and_a_back_off_that_survives_a_restart() {
    let mut site = Site::new(Cluster::form(1, 0), DAY);
    site.pebble.point("shop.example", &site.outside);
    site.serve("web", "shop.example");
    let node = &mut site.cluster.hosts[0];
    await_failure(node, "shop.example", FailureReason::PortClosed);

    let stranger = site.outside.within(|| TcpListener::bind("0.0.0.0:80").unwrap());
    std::thread::spawn(move || {
        for mut client in stranger.incoming().flatten() {
            let _ = client.read(&mut [0; 4096]);
            let _ = client.write_all(b"HTTP/1.0 404 Not Found\r\n\r\n");
        }
    });
    shoal(node, "ingress retry");
    await_failure(node, "shop.example", FailureReason::DnsElsewhere);

    let before = certificate(node, "shop.example");
    node.kill();
    node.start();
    await_failure(node, "shop.example", FailureReason::DnsElsewhere);
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(
        (certificate(node, "shop.example"), site.pebble.orders()),
        (before, 2)
    );

    // The CA stops, and returns without its accounts.
    drop(site.pebble);
    shoal(node, "ingress retry");
    await_failure(node, "shop.example", FailureReason::CaUnreachable);
    site.pebble = Pebble::start(&site.outside, DAY);
    site.pebble.point_all(node);
    site.await_https("shop.example");

    // The certificate stays in use until another CA has replaced it.
    let (second_host, node) = (site.cluster.world.host(), &site.cluster.hosts[0]);
    let second = Pebble::start(&second_host, DAY);
    shoal(node, &format!("ingress enable {}", second.options));
    await_failure(node, "shop.example", FailureReason::DnsMissing);
    site.await_https("shop.example");
    second.point_all(node);
    shoal(node, "ingress enable --email other@shop.example");
    site.await_https_by("shop.example", &second.root);
    assert_eq!(second.count_in_log("accounts in memory"), 1);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restored_cluster_keeps_its_certificates_and_orders_none_until_resumed() {
    let mut site = Site::new(Cluster::form(1, 0), DAY);
    site.pebble.point_all(&site.cluster.hosts[0]);
    site.serve("web", "shop.example");
    site.await_https("shop.example");
    let dir = site.cluster.world.dir().display().to_string();
    let root = shoal(&site.cluster.hosts[0], "ingress ca");
    shoal(
        &site.cluster.hosts[0],
        &format!("swarm backup --key-file {dir}/key -o {dir}/backup"),
    );
    site.cluster.hosts[0].crash();
    let requests = site.pebble.count_in_log("calling handler");

    site.cluster.hosts.insert(0, site.cluster.world.host());
    site.cluster.hosts[0].start();
    let node = &site.cluster.hosts[0];
    site.cluster.load_image(node);
    site.pebble.point_all(node);
    site.pebble.resolve_for(node);
    shoal(
        node,
        &format!("swarm restore --key-file {dir}/key -i {dir}/backup"),
    );
    site.await_https("shop.example");
    assert_eq!(shoal(node, "ingress ca"), root);
    site.serve("new", "new.example");
    await_failure(node, "new.example", FailureReason::Paused);
    shoal(node, "ingress retry");
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(site.pebble.count_in_log("calling handler"), requests);

    shoal(node, "ingress resume");
    site.await_https("new.example");
    assert_eq!(site.pebble.orders(), 2);
}
