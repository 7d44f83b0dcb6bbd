//! What the CLI shows of the ingress, and what a deployer may route.

use super::deployer::{Client, DEPLOY};
use super::{Project, check_output};
use crate::monitoring;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{eventually, run, run_ok};
use std::process::Command;
use std::time::Duration;

const APP: &str = r#"
services:
  web:
    image: IMAGE
    command: sh -c "echo hello > /index.html; exec httpd -f -p 8080"
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 300ms}}
    x-shoal: {http: {host: [shop.example], port: 8080, tls: internal}}
secrets:
  site: {file: site.pem}
"#;

const CERTIFY: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out own.pem \
    -subj /CN=shop -addext subjectAltName=DNS:shop.example -addext basicConstraints=CA:FALSE && cat own.pem key > site.pem";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_deployer_gets_urls_within_its_domains() {
    let c = Cluster::form_with(1, 0, monitoring::CONFIG);
    let host = &c.hosts[0];
    let ci = host.add_user(
        "ci",
        &["--role", "deployer", "--stack", "shop", "--domain", "a.example"],
    );
    let shop = Client {
        project: Project::new(host, "shop", APP),
        user: &ci,
    };
    let project = &shop.project;
    let shoal = |line: &str| project.inside(host.shoal_command(&[]), line);
    let admin =
        |line: &str, status, phrases: &[&str]| check_output(line, run(&mut shoal(line)), status, phrases);
    let await_page = |root: &str| {
        let line = format!(
            "-s -m 20 --noproxy * --cacert {root} --resolve shop.example:443:{} https://shop.example",
            host.address
        );
        await_stdout(project.inside(host.command("curl"), &line), "hello");
    };

    shop.refused(DEPLOY, "services.web: the host name shop.example is outside");
    admin("user update --domain shop.example ci", 0, &[]);
    admin("user ls", 0, &["shop.example"]);
    assert!(shop.ok(DEPLOY).contains("WARNING: shop_web: the ingress is off"));
    admin(
        "ingress status",
        0,
        &["is off", "Not served: https://shop.example"],
    );

    // Nothing listens there, in the host's own namespace.
    let enable = "ingress enable --acme-directory https://127.0.0.1:14000/dir";
    shop.refused(enable, "not allowed");
    admin(enable, 0, &["is on", "terms of service"]);
    let _taken = host.within(|| std::net::TcpListener::bind("0.0.0.0:8443").unwrap());
    admin("ingress enable --https-port 8443", 1, &["port 8443 is in use"]);
    admin("ingress enable --https-port 443", 0, &["serving"]);
    admin("ingress enable --access-log all", 0, &["127.0.0.1:14000"]);
    assert!(shop.ok(DEPLOY).contains("shop_web is at https://shop.example"));
    await_stdout(shoal("ingress status"), "valid, expires in");
    std::fs::write(project.dir.join("root.pem"), shop.ok("ingress ca")).unwrap();
    await_page("root.pem");
    assert!(shop.ok("service explain shop_web").contains("valid, expires in"));
    await_stdout(shoal("ingress logs --tail 50"), "shop.example");
    assert!(!shop.ok("ingress status").contains("CA:"));
    shop.refused("ingress logs", "not allowed");

    run_ok(Command::new("sh").args(["-c", CERTIFY]).current_dir(&project.dir));
    admin("secret create admins site.pem", 0, &[]);
    for (label, reason) in [
        ("host=b.example", "outside the user's domains"),
        ("tls=secret:admins", "not in the user's stacks"),
    ] {
        shop.refused(
            &format!("service update -d --label-add shoal.http.{label} shop_web"),
            reason,
        );
    }
    project.edit("compose.yaml", "internal", "'secret:site'");
    shop.ok(DEPLOY);
    await_page("own.pem");
    run_ok(Command::new("sh").args(["-c", CERTIFY]).current_dir(&project.dir));
    assert!(shop.ok(DEPLOY).contains("~ secret shop_site: new certificate"));
    await_page("own.pem");

    let blog = Project::new(host, "blog", APP);
    blog.expect("deploy", 1, &["nothing was changed", "shop.example belongs to"]);
    blog.edit("compose.yaml", "shop.example", "blog.example");
    blog.edit("compose.yaml", "internal", "acme");
    blog.expect("deploy --detach", 0, &["https://blog.example"]);
    await_stdout(
        shoal("status"),
        "blog.example has no certificate: the leader cannot reach the CA",
    );
    admin("ingress retry blog.example", 0, &[]);
    assert!(!shop.ok("ingress status --format json").contains("blog"));
    assert!(!run_ok(&mut shoal("ingress status --format json")).contains("PRIVATE KEY"));
    let metrics = monitoring::fetch(host, "/metrics");
    for series in [
        r#"shoal_ingress_certificate_healthy{host="blog.example",stack="blog"} 0"#,
        "shoal_ingress_proxy_serving{",
    ] {
        assert!(metrics.contains(series), "{series}: {metrics}");
    }

    admin("user update --domain * ci", 0, &[]);
    assert_eq!(shop.ok("whoami").trim(), "ci (deployer of shop)");
    admin("ingress disable", 0, &["is off"]);
}

#[track_caller]
fn await_stdout(mut command: Command, phrase: &str) {
    eventually(phrase, Duration::from_secs(60), || {
        String::from_utf8_lossy(&run(&mut command).stdout)
            .contains(phrase)
            .then_some(())
    });
}
