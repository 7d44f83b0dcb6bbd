//! A container that keeps sending from one UDP port to a service's address follows the service to its new task.

use crate::mesh::*;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually};
use std::net::UdpSocket;
use std::time::Duration;

/// Runs `open` in the network namespace of the service's running container.
pub fn within_service<T: Send>(host: &Host, service: &str, open: impl FnOnce() -> T + Send) -> T {
    let filter = format!("label=com.docker.swarm.service.name={service}");
    let id = host.docker_ok(&["ps", "-q", "--filter", &filter]);
    let pid = host.docker_ok(&["inspect", "-f", "{{.State.Pid}}", &id]);
    let netns = std::fs::File::open(format!("/proc/{pid}/ns/net")).expect("a network namespace");
    host.within(|| {
        nix::sched::setns(netns, nix::sched::CloneFlags::CLONE_NEWNET).expect("the container's network");
        open()
    })
}

fn socket_in(host: &Host, service: &str, port: u16) -> UdpSocket {
    let socket = within_service(host, service, || UdpSocket::bind(("0.0.0.0", port))).expect("a socket");
    socket
        .set_read_timeout(Some(Duration::from_millis(100)))
        .expect("a timeout");
    socket
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn udp_to_a_service_follows_its_replaced_task() {
    let cluster = Cluster::form(1, 0);
    let host = &cluster.hosts[0];
    host.docker_ok(&["network", "create", "-d", "overlay", "mesh"]);
    let options = ["--network", "mesh", "--stop-grace-period", "1s"];
    cluster.sleepers(0, "sender", 1, &options);
    cluster.sleepers(0, "statsd", 1, &options);
    let (sender, address) = (socket_in(host, "sender", 0), vip(host, "statsd"));
    let await_delivery = || {
        let receiver = socket_in(host, "statsd", 8125);
        eventually("a datagram arrives", LIMIT, || {
            let _ = sender.send_to(b"x", (address.as_str(), 8125));
            receiver.recv(&mut [0]).ok()
        });
    };
    await_delivery();
    // The new task starts first, so that it cannot get the old one's address.
    let before = places(host, "statsd", "mesh");
    host.docker_ok(&[
        "service",
        "update",
        "-d",
        "--force",
        "--update-order",
        "start-first",
        "statsd",
    ]);
    eventually("only the new task runs", LIMIT, || {
        let _ = sender.send_to(b"x", (address.as_str(), 8125));
        let now = places(host, "statsd", "mesh");
        let containers = host.docker_ok(&["ps", "-q"]).lines().count();
        (now.len() == 1 && now != before && containers == 2).then_some(())
    });
    await_delivery();
}
