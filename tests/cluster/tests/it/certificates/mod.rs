//! The certificates of the HTTPS ingress, with Pebble as the CA.

mod faults;
mod mounted;
mod renewal;
mod secrets;
mod sources;

use crate::mesh::servers;
use crate::mixed_builds::{earlier, earlier_is_before_0_4};
use crate::scheduled_backups::refused;
use shoal_api_types::ingress::{CertificateStatus, FailureReason, IngressStatus};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, Pebble, eventually, run, run_ok};
use std::path::Path;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(120);
pub const DAY: Duration = Duration::from_secs(24 * 3600);

/// A cluster with the ingress enabled.
pub struct Site {
    pub pebble: Pebble,
    /// Runs the CA and the clients.
    outside: Host,
    pub cluster: Cluster,
}

impl Site {
    pub fn new(mut cluster: Cluster, lifetime: Duration) -> Site {
        let outside = cluster.world.host();
        let pebble = Pebble::start(&outside, lifetime);
        cluster.hosts.iter().for_each(|host| pebble.resolve_for(host));
        shoal(
            &cluster.hosts[0],
            &format!("ingress enable --email admin@shop.example {}", pebble.options),
        );
        Site {
            pebble,
            outside,
            cluster,
        }
    }

    fn serve(&self, service: &str, names: &str) {
        self.serve_with(service, names, &[]);
    }

    fn serve_with(&self, service: &str, names: &str, options: &[&str]) {
        let label = format!("--label=shoal.http.host={names}");
        let options = [&["--stop-signal=KILL", &label], options].concat();
        servers(&self.cluster, service, 1, &options);
    }

    /// The page, or curl's error.
    fn get(&self, node: &Host, name: &str, root: &Path) -> Result<String, String> {
        let line = format!(
            "-sSf -m 20 --noproxy * --resolve {name}:443:{} https://{name}/ --cacert",
            node.address
        );
        let output = run(self.outside.command("curl").args(line.split(' ')).arg(root));
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if output.status.success() {
            Ok(text)
        } else {
            Err(text)
        }
    }

    pub fn await_https(&self, name: &str) -> String {
        self.await_https_by(name, &self.pebble.root)
    }

    /// Returns the page once each node with a daemon serves it.
    fn await_https_by(&self, name: &str, root: &Path) -> String {
        let (began, mut page) = (Instant::now(), String::new());
        for node in self
            .cluster
            .hosts
            .iter()
            .filter(|host| host.daemon_pid().is_some())
        {
            page = eventually(name, 2 * LIMIT, || match self.get(node, name, root) {
                Err(error) if began.elapsed() > LIMIT => panic!("{}: {error}{:#?}", node.name, status(node)),
                result => result.ok(),
            });
        }
        page
    }

    /// Returns as soon as the CA has logged `phrase` more than `before` times.
    pub fn await_step(&self, phrase: &str, before: usize) {
        let began = Instant::now();
        while self.pebble.count_in_log(phrase) <= before {
            assert!(began.elapsed() < 3 * LIMIT, "the CA did not log {phrase}");
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

fn shoal(host: &Host, line: &str) -> String {
    run_ok(host.shoal_command(&[]).args(line.split(' ')))
}

fn status(host: &Host) -> IngressStatus {
    serde_json::from_value(host.api("GET", "/shoal/ingress", None).json()).unwrap()
}

fn certificate(host: &Host, name: &str) -> CertificateStatus {
    let route = status(host).routes.into_iter().find(|route| route.host == name);
    route.and_then(|route| route.certificate).unwrap_or_default()
}

fn await_failure(host: &Host, name: &str, reason: FailureReason) {
    let mut last = None;
    eventually(&format!("{name} fails with {reason:?}"), LIMIT, || {
        let failure = certificate(host, name).failure?;
        if last.replace(failure.clone()).as_ref() != Some(&failure) {
            println!("{failure:?}");
        }
        (failure.reason == reason).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn three_nodes_serve_https_from_one_order() {
    let site = Site::new(Cluster::form(1, 2), DAY);
    let (hosts, pebble) = (&site.cluster.hosts, &site.pebble);
    pebble.point("shop.example", &hosts[2]);
    site.serve("web", "shop.example,shop.internal");
    assert!(site.await_https("shop.example").contains("hello"));
    assert!(site.get(&hosts[0], "unknown.example", &pebble.root).is_err());

    let internal = hosts[0].dir().join("internal.pem");
    std::fs::write(&internal, shoal(&hosts[0], "ingress ca")).unwrap();
    site.await_https_by("shop.internal", &internal);

    hosts[0].docker_ok(&["service", "rm", "web"]);
    site.serve("again", "shop.example");
    site.await_https("shop.example");
    assert_eq!(pebble.orders(), 1);

    site.serve("late", "late.example");
    await_failure(&hosts[0], "late.example", FailureReason::DnsMissing);
    pebble.point("late.example", &hosts[1]);
    shoal(&hosts[0], "ingress retry late.example");
    site.await_https("late.example");
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_serve_https_across_an_upgrade() {
    if earlier_is_before_0_4() {
        let c = Cluster::form_of_builds(&[None, earlier()]);
        let ca = Pebble::start(&c.hosts[1], DAY);
        let enable = format!("ingress enable --email admin@shop.example {}", ca.options);
        refused(&c.hosts[0], &enable, "newer version");
        return;
    }
    for builds in [[None, earlier()], [earlier(), None]] {
        let mut site = Site::new(Cluster::form_of_builds(&builds), DAY);
        // The leader orders, and the other build responds to the challenge.
        site.pebble.point_all(&site.cluster.hosts[1]);
        site.serve("web", "shop.example");
        assert!(site.await_https("shop.example").contains("hello"));

        let old = &mut site.cluster.hosts[usize::from(builds[0].is_none())];
        old.stop();
        old.programs = None;
        old.start();
        site.cluster.await_ready(2);
        // Only a proxy that the upgraded daemon controls learns a new route.
        site.serve("new", "new.example");
        for name in ["new.example", "shop.example"] {
            assert!(site.await_https(name).contains("hello"));
        }
        assert_eq!(site.pebble.orders(), 2);
    }
}
