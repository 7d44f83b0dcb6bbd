//! A name whose CA, secret or DNS records change.

use super::{DAY, LIMIT, Site, await_failure, certificate, shoal};
use shoal_api_types::ingress::{CertificateState, FailureReason};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Pebble, eventually, run, run_ok};
use std::process::Command;
use std::time::Duration;

const NAME: &str = "shop.example";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_staging_ca_replaces_no_certificate_and_another_ca_does() {
    let mut site = Site::new(Cluster::form(1, 0), DAY);
    let (second_host, node) = (site.cluster.world.host(), &site.cluster.hosts[0]);
    let second = Pebble::start(&second_host, DAY);
    site.pebble.point_all(node);
    second.point_all(node);
    site.serve("web", NAME);
    site.await_https(NAME);

    let staging = second.options.replace("/dir ", "/dir?acme-staging ");
    shoal(node, &format!("ingress enable {staging}"));
    await_failure(node, NAME, FailureReason::Staging);
    site.serve("new", "new.example");
    site.await_https_by("new.example", &second.root);
    site.get(node, NAME, &site.pebble.root).unwrap();
    let problems = run(&mut node.shoal_command(&["status"])).stdout;
    assert!(String::from_utf8_lossy(&problems).contains("a staging CA is selected"));

    shoal(node, &format!("ingress enable {}", site.pebble.options));
    site.await_https("new.example");
    assert_eq!(certificate(node, NAME).failure, None);

    shoal(node, &format!("ingress enable {}", second.options));
    site.await_https_by(NAME, &second.root);
    shoal(node, &format!("ingress enable {}", site.pebble.options));
    site.await_https(NAME);
    assert_eq!(
        (
            site.pebble.orders(),
            site.pebble.count_in_log("accounts in memory")
        ),
        (2, 1)
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_secret_serves_until_it_is_withdrawn_and_then_a_placeholder() {
    let site = Site::new(Cluster::form(1, 0), DAY);
    let (node, dir) = (&site.cluster.hosts[0], site.cluster.world.dir());
    let script = format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=own -keyout own.key -out own.crt \
         -addext subjectAltName=DNS:{NAME}; cat own.crt own.key >own"
    );
    run_ok(Command::new("sh").args(["-ec", &script]).current_dir(dir));
    node.docker_ok(&["secret", "create", "own", dir.join("own").to_str().unwrap()]);
    site.serve_with("web", NAME, &["--label=shoal.http.tls=secret:own"]);
    site.await_https_by(NAME, &dir.join("own.crt"));

    node.docker_ok(&[
        "service",
        "update",
        "-d",
        "--label-add=shoal.http.tls=acme",
        "web",
    ]);
    await_failure(node, NAME, FailureReason::DnsMissing);
    node.docker_ok(&["service", "scale", "-d", "web=2"]);
    shoal(node, "ingress retry");
    await_failure(node, NAME, FailureReason::DnsMissing);
    site.get(node, NAME, &dir.join("own.crt")).unwrap();
    assert_eq!(certificate(node, NAME).state, CertificateState::Valid);

    // A CDN that verifies no certificate gets through, and no visitor is sent there.
    node.docker_ok(&["secret", "rm", "own"]);
    let internal = dir.join("internal.pem");
    std::fs::write(&internal, shoal(node, "ingress ca")).unwrap();
    site.await_https_by(NAME, &internal);
    assert_eq!(certificate(node, NAME).state, CertificateState::Failed);
    let line = format!("-s -m 20 --noproxy * -H Host:{NAME} http://{}/", node.address);
    let page = run_ok(site.outside.command("curl").args(line.split(' ')));
    assert!(page.starts_with("503"), "{page}");

    site.pebble.point(NAME, node);
    shoal(node, "ingress retry");
    site.await_https(NAME);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_order_follows_a_change_of_dns_within_a_minute() {
    let site = Site::new(Cluster::form(1, 0), DAY);
    let node = &site.cluster.hosts[0];
    site.pebble.point(NAME, &site.outside);
    site.serve("web", NAME);
    await_failure(node, NAME, FailureReason::PortClosed);
    // The second delay is five minutes.
    shoal(node, "ingress retry");
    await_failure(node, NAME, FailureReason::PortClosed);
    std::thread::sleep(Duration::from_secs(35));
    assert_eq!(site.pebble.orders(), 2);
    site.pebble.point(NAME, node);
    eventually("the next order", Duration::from_secs(60), || {
        (site.pebble.orders() == 3).then_some(())
    });
    site.await_https(NAME);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_external_account_is_bound_and_its_key_is_never_shown() {
    const KEY: &str = "dGhpcyBrZXkgYmVsb25ncyB0byBvbmUgdGVzdCBvbmx5ISE";
    let mut site = Site::new(Cluster::form(1, 0), DAY);
    drop(site.pebble);
    site.pebble = Pebble::start_with(&site.outside, DAY, Some(("kid-1", KEY)));
    let node = &site.cluster.hosts[0];
    site.pebble.point_all(node);
    site.serve("web", NAME);
    let await_message = |phrase: &str| {
        eventually(phrase, LIMIT, || {
            certificate(node, NAME)
                .failure?
                .message
                .contains(phrase)
                .then_some(())
        })
    };
    await_message("--eab-key-id ID");

    let file = node.dir().join("eab");
    let enable = format!(
        "ingress enable --eab-key-id kid-1 --eab-key-file {}",
        file.display()
    );
    std::fs::write(&file, KEY.replace('d', "e")).unwrap();
    shoal(node, &enable);
    await_message("check --eab-key-id");
    std::fs::write(&file, format!("{KEY}=\r\n")).unwrap();
    let mut shown = shoal(node, &enable);
    site.await_https(NAME);
    shown += &(shoal(node, "ingress status --format json") + &node.log());
    assert!(shown.contains("kid-1") && !shown.contains(KEY));
}

#[test]
#[ignore = "needs a newer Pebble"]
fn orders_use_the_selected_key_type_and_profile() {
    let site = Site::new(Cluster::form(1, 0), DAY);
    let node = &site.cluster.hosts[0];
    site.pebble.point_all(node);
    shoal(node, "ingress enable --key-type p384 --acme-profile missing");
    site.serve("web", &format!("{NAME},shop.internal"));
    await_failure(node, NAME, FailureReason::Other);
    let message = certificate(node, NAME).failure.unwrap().message;
    assert!(message.contains(r#"one of ["default"]"#), "{message}");

    shoal(node, "ingress enable --acme-profile default");
    site.await_https(NAME);
    for name in [NAME, "shop.internal"] {
        let script = format!(
            "openssl s_client -connect 127.0.0.1:443 -servername {name} </dev/null | openssl x509 -text"
        );
        assert!(run_ok(node.command("sh").args(["-c", &script])).contains("NIST CURVE: P-384"));
    }
}
