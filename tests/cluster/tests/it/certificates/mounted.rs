//! A service that gets its name's certificate as a secret.

use super::{DAY, LIMIT, Site, shoal};
use crate::compose::{DEPLOY, Project};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{eventually, run};

const NAME: &str = "mail.example";
const FILE: &str = r#"
services:
  mail:
    image: IMAGE
    command: sh -ec "mkdir -p /www; cp /run/secrets/tls /www/index.html; exec httpd -f -p 80 -h /www"
    environment: {VERSION: first}
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 300ms}}
    x-shoal:
      http: {host: mail.example, certificate-secret: tls}
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_mounted_certificate_rolls_without_drift_and_survives_a_rollback() {
    let site = Site::new(Cluster::form(1, 0), DAY);
    let node = &site.cluster.hosts[0];
    let post = Project::new(node, "post", FILE);
    // The name does not resolve yet.
    post.expect(DEPLOY, 0, &[]);
    post.edit("compose.yaml", "first", "second");
    post.expect(DEPLOY, 0, &[]);

    site.pebble.point(NAME, node);
    shoal(node, "ingress retry");
    let (root, copy) = (&site.pebble.root, node.dir().join("mounted.pem"));
    let is_issued = |file: &str| {
        std::fs::write(&copy, file).unwrap();
        let mut verify = std::process::Command::new("openssl");
        verify
            .args(["verify", "-verify_hostname", NAME, "-CAfile"])
            .arg(root);
        run(verify.arg("-untrusted").args([&copy, &copy]))
            .status
            .success()
            && file.contains("PRIVATE KEY")
    };
    let mounted = eventually("the task has the certificate", LIMIT, || {
        site.get(node, NAME, root).ok().filter(|file| is_issued(file))
    });
    eventually("the update ends", LIMIT, || {
        let state = post.docker("service inspect --format {{.UpdateStatus.State}} post_mail");
        (state.trim() == "completed").then_some(())
    });
    let history = node.api("GET", "/shoal/stacks/post/revisions", None).json();
    assert_eq!(history["Drift"].as_array().map_or(0, Vec::len), 0, "{history}");
    assert_eq!(post.restarted_by(|| post.expect(DEPLOY, 0, &[])), [""; 0]);
    assert_eq!(
        post.restarted_by(|| drop(post.docker("service scale post_mail=1"))),
        [""; 0]
    );

    post.expect("rollback", 0, &[]);
    assert!(post.docker("service inspect post_mail").contains("VERSION=first"));
    assert_eq!(site.await_https(NAME), mounted);
    post.docker("service rollback post_mail");
    assert_eq!(site.await_https(NAME), mounted);
    assert_eq!(post.docker("secret ls -q").trim(), "");
    post.docker("stack rm post");
}
