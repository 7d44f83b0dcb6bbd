//! `deploy/examples/shop` under Compose and on three nodes.

use super::{DEPLOY, Project};
use shoal_tests_cluster::{Cluster, rounds};
use shoal_tests_harness::{Host, eventually, run, run_ok};
use std::process::Command;
use std::time::{Duration, Instant};

#[test]
#[ignore = "needs the PostgreSQL image"]
fn one_file_runs_under_compose_and_on_three_nodes() {
    let c = Cluster::form(3, 0);
    let shop = shop(&c.hosts[0]);

    shop.docker("compose up -d");
    order(shop.host);
    shop.expect(DEPLOY, 1, &["networks.default", "docker compose down"]);
    shop.docker("compose down -v");

    shop.expect(DEPLOY, 0, &["scheduled"]);
    order(&c.hosts[2]);
    assert_eq!(c.spread(0, "shop_worker").len(), 3);
    assert_eq!(c.tasks(0, "shop_cleanup"), []);
    run_ok(&mut shop.host.shoal_command(&["service", "run", "shop_cleanup"]));
    shop.await_log("DELETE 0");

    let restarted = shop.restarted_by(|| shop.expect(DEPLOY, 0, &["is up to date"]));
    assert!(restarted.is_empty(), "{restarted:?}");

    shop.edit("web/index.cgi", "Hello", "Greetings");
    shop.expect("diff", 0, &["shop_web: restarts"]);
    let restarted = shop.restarted_by(|| shop.expect(DEPLOY, 0, &[]));
    assert_eq!(restarted, ["shop_migrate", "shop_web"]);
    await_page(&c.hosts[1], "", "Greetings from the shop: 1 ordered");
    shop.expect("rm shop", 0, &[]);
}

#[test]
#[ignore = "a measurement: tests/run long stacks"]
fn a_second_deploy_takes_under_a_second_more_than_compose_config() {
    let c = Cluster::form(3, 0);
    let shop = shop(&c.hosts[0]);
    shop.expect(DEPLOY, 0, &[]);
    let mut times = [Duration::ZERO; 2];
    let restarted = shop.restarted_by(|| {
        times = [
            median(|| shop.docker("compose config")),
            median(|| run_ok(&mut shop.command(DEPLOY))),
        ];
    });
    println!(
        "docker compose config: {:?}; a second deploy: {:?}",
        times[0], times[1]
    );
    assert!(restarted.is_empty(), "{restarted:?}");
    assert!(times[1] < times[0] + Duration::from_secs(1));
}

pub(super) fn shop(host: &Host) -> Project<'_> {
    let shop = Project::new(host, "shop", "");
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/examples/shop/.");
    run_ok(Command::new("cp").args(["-r", example]).arg(&shop.dir));
    std::fs::write(shop.dir.join(".env"), "POSTGRES_IMAGE=shoal-test/postgres\n").unwrap();
    shop.host.docker_ok(&[
        "load",
        "-i",
        &std::env::var("SHOAL_TEST_POSTGRES").expect("SHOAL_TEST_POSTGRES"),
    ]);
    shop
}

fn median(work: impl Fn() -> String) -> Duration {
    let time = |_| {
        let began = Instant::now();
        work();
        began.elapsed()
    };
    let mut times: Vec<Duration> = (0..rounds(3)).map(time).collect();
    times.sort();
    times[times.len() / 2]
}

pub(super) fn order(host: &Host) {
    await_page(host, "", "0 ordered");
    await_page(host, "?order", "1 ordered");
    await_page(host, "", "1 ordered, 1 shipped");
}

pub(super) fn await_page(host: &Host, query: &str, phrase: &str) {
    let url = format!("http://{}:8080/{query}", host.address);
    eventually(phrase, Duration::from_secs(60), || {
        let output = run(host
            .command("curl")
            .args(["-s", "-m", "20", "--noproxy", "*", &url]));
        String::from_utf8_lossy(&output.stdout)
            .contains(phrase)
            .then_some(())
    });
}
