//! Many orders: one after another for a name, and at once for many names.

use super::{DAY, LIMIT, Site, certificate, status};
use shoal_api_types::ingress::CertificateState;
use shoal_tests_cluster::{Cluster, setting};
use shoal_tests_harness::{eventually, run_ok};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn certificates_of_two_minutes_renew_without_a_failed_request() {
    let (lifetime, renewals) = (Duration::from_secs(120), setting("SHOAL_RENEWALS", 2));
    let site = Site::new(Cluster::form(3, 0), lifetime);
    let hosts = &site.cluster.hosts;
    site.pebble.point_all(&hosts[1]);
    site.serve("web", "shop.example");
    site.await_https("shop.example");
    let (began, mut requests, mut expiries) = (Instant::now(), 0, BTreeSet::new());
    while expiries.len() <= renewals {
        assert!(began.elapsed() < lifetime * renewals as u32, "{expiries:?}");
        expiries.extend(certificate(&hosts[0], "shop.example").not_after);
        for node in hosts {
            site.get(node, "shop.example", &site.pebble.root).unwrap();
            requests += 1;
            std::thread::sleep(Duration::from_millis(100));
        }
    }
    println!("{requests} requests in {:?}", began.elapsed());
    assert_eq!(site.pebble.orders(), renewals + 1);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_thousand_names_get_one_order_each() {
    let site = Site::new(Cluster::form(1, 0), DAY);
    let node = &site.cluster.hosts[0];
    site.pebble.point_all(node);
    let (names, began) = (
        Vec::from_iter((0..1000).map(|n| format!("n{n}.example"))),
        Instant::now(),
    );
    site.serve("web", &names.join(","));
    eventually("all names have a certificate", Duration::from_secs(900), || {
        std::thread::sleep(Duration::from_secs(3));
        let all = status(node)
            .routes
            .into_iter()
            .filter_map(|route| route.certificate);
        (all.filter(|status| status.state == CertificateState::Valid)
            .count()
            == names.len())
        .then_some(())
    });
    println!("{} certificates in {:?}", names.len(), began.elapsed());
    site.await_https("n999.example");
    assert_eq!(site.pebble.orders(), names.len());
}

#[test]
#[ignore = "needs a newer Pebble"]
fn a_suggested_window_in_the_past_causes_a_renewal() {
    let mut site = Site::new(Cluster::form(1, 0), 90 * DAY);
    site.pebble.point_all(&site.cluster.hosts[0]);
    site.serve("web", "shop.example");
    site.await_https("shop.example");
    let node = &mut site.cluster.hosts[0];
    let fetch = format!(
        "openssl s_client -connect {}:443 -servername shop.example </dev/null | openssl x509",
        node.address
    );
    let served = || run_ok(site.outside.command("sh").args(["-c", &fetch]));
    let first = served();
    site.pebble.request_renewal(&first);
    // A new leader does not wait hours for its next query.
    node.kill();
    node.start();
    eventually("the certificate is replaced", LIMIT, || {
        (served() != first).then_some(())
    });
    assert_eq!(
        (
            site.pebble.orders(),
            site.pebble.count_in_log("is a replacement of")
        ),
        (2, 1)
    );
}
