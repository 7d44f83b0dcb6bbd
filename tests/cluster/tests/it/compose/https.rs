//! `deploy/examples/shop` behind the HTTPS ingress.

use super::example::shop;
use super::{DEPLOY, Project};
use crate::certificates::{DAY, Site};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::eventually;
use std::time::{Duration, Instant};

const NAME: &str = "shop.example";
const HTTPS_DELAY_MAX: Duration = Duration::from_secs(10);

fn add_route(shop: &Project<'_>) {
    shop.edit(".env", "\n", &format!("\nSHOP_HOST={NAME}\n"));
}

#[test]
#[ignore = "needs the PostgreSQL image"]
fn the_shop_responds_on_each_node_soon_after_its_task_is_ready() {
    let site = Site::new(Cluster::form(3, 0), DAY);
    let shop = shop(&site.cluster.hosts[0]);
    site.pebble.point(NAME, &site.cluster.hosts[2]);
    add_route(&shop);
    std::thread::scope(|scope| {
        scope.spawn(|| shop.expect(DEPLOY, 0, &["https://shop.example"]));
        eventually("the task is ready", Duration::from_secs(300), || {
            let tasks = shop
                .host
                .docker(&["service", "ps", "--format={{.CurrentState}}", "shop_web"]);
            tasks.stdout.starts_with(b"Running").then_some(())
        });
        let took = check_page(&site);
        assert!(took < HTTPS_DELAY_MAX, "{took:?}");
    });
}

#[test]
#[ignore = "needs the PostgreSQL image"]
fn the_shop_responds_when_the_leader_is_killed_during_the_order() {
    let mut site = Site::new(Cluster::form(3, 0), DAY);
    let leader = site.cluster.leader(0).unwrap();
    let shop = shop(&site.cluster.hosts[(leader + 1) % 3]);
    site.pebble.point(NAME, shop.host);
    // The database must survive the leader.
    shop.docker(&format!(
        "node update --availability drain host{}",
        site.cluster.hosts[leader].number
    ));
    shop.expect(DEPLOY, 0, &[]);
    assert_eq!(site.cluster.leader(0), Some(leader));
    add_route(&shop);
    let mut deploy = shop.command(DEPLOY).spawn().unwrap();
    site.await_step("POST /authZ/", 0);
    site.cluster.hosts[leader].kill();
    site.cluster.hosts[leader].crash();
    assert_eq!(site.pebble.count_in_log("Issued certificate"), 0);
    // The others finish the same order before the old leader returns.
    check_page(&site);
    deploy.wait().unwrap();
    site.cluster.hosts[leader].start();
    check_page(&site);
}

/// Returns the time until each node served it.
fn check_page(site: &Site) -> Duration {
    let began = Instant::now();
    let page = site.await_https(NAME);
    let took = began.elapsed();
    println!("HTTPS on each node after {took:?}");
    assert!(page.contains("0 ordered"), "{page}");
    assert_eq!(site.pebble.orders(), 1);
    took
}
