//! Certificates under clocks that are months on, or an hour off.

use super::*;
use crate::clocks::Clock;
use shoal_tests_cluster::Cluster;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_cluster_switched_off_for_a_year_renews_itself() {
    let mut c = Cluster::form(2, 2);
    let clocks: Vec<_> = c.hosts.iter_mut().map(Clock::of).collect();
    await_managers(&c.hosts[0], 2);
    c.hosts[3].kill();
    docker(&c.hosts[0], "node rm --force host4");
    c.hosts.iter_mut().for_each(Host::kill);
    let expired: Vec<_> = c.hosts.iter().map(node_file).collect();
    clocks.iter().for_each(|clock| clock.set(365 * 86_400));
    c.hosts.iter_mut().for_each(Host::start);

    for (host, expired) in c.hosts[..3].iter().zip(&expired) {
        eventually("it has a new certificate", LIMIT, || {
            (node_file(host) != *expired).then_some(())
        });
    }
    c.sleepers(2, "s", 1, &["--constraint", "node.role==worker"]);
    eventually("the removed node is told so", LIMIT, || {
        (swarm_info(&c.hosts[3])["LocalNodeState"] == "error").then_some(())
    });
    assert_eq!(node_file(&c.hosts[3]), expired[3]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn nodes_an_hour_off_join_and_renew_short_certificates() {
    let mut c = Cluster::form(1, 2);
    let [first, ahead, behind] = &mut c.hosts[..] else {
        unreachable!()
    };
    refused(
        first,
        "swarm update --cert-expiry 1m",
        "minimum certificate expiry",
    );
    docker(first, "swarm ca --rotate --cert-expiry 1h");
    let mut lasts = Command::new("openssl");
    lasts.args(words(
        "x509 -noout -checkend 3700 -in swarm/certificates/swarm-node.pem",
    ));
    let lasts = lasts.current_dir(first.data_root()).output().expect("openssl");
    assert_eq!(lasts.stdout, b"Certificate will expire\n");

    for (host, seconds) in [(&mut *ahead, 3700), (behind, -3700)] {
        docker(host, "swarm leave");
        docker(first, &format!("node rm --force host{}", host.number));
        let clock = Clock::of(host);
        clock.set(seconds);
        docker(
            host,
            &join_line(first, &docker(first, "swarm join-token -q manager")),
        );
    }
    docker(first, "swarm ca --rotate");
    await_managers(first, 3);
    let renewed = node_file(ahead);
    std::thread::sleep(Duration::from_secs(1));
    assert!(node_file(ahead) == renewed, "it renews without a pause");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_expired_node_is_not_told_to_join_again() {
    let mut c = Cluster::form(1, 1);
    let clock = Clock::of(&mut c.hosts[1]);
    c.hosts.iter_mut().for_each(Host::kill);
    clock.set(100 * 86_400);
    c.hosts[1].start();
    let status = c.hosts[1]
        .shoal_command(&["status", "--format", "json"])
        .output()
        .unwrap();
    crate::across_nodes::has(&String::from_utf8_lossy(&status.stdout), "the node renews it");
}
