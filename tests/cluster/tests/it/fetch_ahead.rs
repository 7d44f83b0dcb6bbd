//! Nodes fetch an update's image side by side, while the old tasks run.

use crate::across_nodes::{has, ok, words};
use crate::image_access::restrict_workers;
use crate::image_versions::{INSECURE, SOON, build, shoal, update};
use crate::images::{LOCAL, await_all, global, id};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{busybox_tar, eventually};
use shoal_tests_registry::{Layer, OCI, Registry, digest_of};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// Runs `web` on every node, until the manager knows that it does.
fn deploy(c: &Cluster) {
    build(&c.hosts[0], LOCAL, 1);
    global(c, 0, "web", LOCAL, &words("--no-resolve-image"));
    c.await_running(0, "web", c.hosts.len(), SOON);
}

fn containers(c: &Cluster) -> Vec<String> {
    c.hosts.iter().map(|host| ok(host, "ps -q")).collect()
}

fn await_explained(c: &Cluster, text: &str) -> String {
    eventually(text, SOON, || {
        Some(shoal(&c.hosts[0], "service explain web")).filter(|explained| explained.contains(text))
    })
}

/// Publishes `app:2`, and returns its id. Its download stalls until the flag is set.
fn publish_stalling(c: &Cluster, registry: &Mutex<Registry>) -> (String, Arc<AtomicBool>) {
    // The padding makes it a layer that no node has.
    let tar = [std::fs::read(busybox_tar()).expect("an archive"), vec![0; 512]].concat();
    let path = format!("/v2/app/blobs/{}", digest_of(&tar));
    let open = Arc::new(AtomicBool::new(false));
    let architecture = ok(&c.hosts[0], "version -f {{.Server.Arch}}");
    let mut registry = registry.lock().expect("the registry");
    registry.gates.insert(path, (4096, open.clone()));
    let (id, _) = registry.image("app", "2", OCI, &architecture, &[Layer::plain(tar)]);
    (id, open)
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_that_changes_its_node_outlasts_the_download() {
    let mut c = Cluster::form_with(1, 1, INSECURE);
    let outside = c.world.host();
    let (address, registry) = outside.within(|| Registry::default().serve_at(&outside.address));
    build(&c.hosts[0], LOCAL, 1);
    let options = "--no-resolve-image --stop-signal KILL --constraint node.role==manager";
    ok(
        &c.hosts[0],
        &format!("service create -d --name web {options} {LOCAL} sleep 100000"),
    );
    c.await_running(0, "web", 1, SOON);
    let old = containers(&c);

    let (new, open) = publish_stalling(&c, &registry);
    let moves = "--constraint-rm node.role==manager --constraint-add node.role==worker";
    update(&c, &format!("--image {address}/app:2 {moves}"));
    await_explained(&c, "host2 is fetching the image");
    c.hosts[0].stop();
    c.hosts[0].start();
    await_explained(&c, "host2 is fetching the image");
    assert_eq!(containers(&c), old);

    open.store(true, Ordering::SeqCst);
    await_explained(&c, "update completed");
    let now = containers(&c);
    assert_eq!(now[0], "");
    assert_eq!(
        ok(&c.hosts[1], &format!("inspect -f {{{{.Image}}}} {}", now[1])),
        new
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn old_tasks_outlast_a_registry_that_fails_or_stalls() {
    let mut c = Cluster::form_with(1, 1, INSECURE);
    let outside = c.world.host();
    let (address, registry) = outside.within(|| Registry::default().serve_at(&outside.address));
    deploy(&c);
    let old = containers(&c);

    update(&c, &format!("--image {address}/app:2"));
    has(
        &await_explained(&c, "paused due to failure to fetch the image"),
        "No such image",
    );
    assert_eq!(containers(&c), old);

    let (new, open) = publish_stalling(&c, &registry);
    update(&c, "--label-add shoal.update.progress-deadline=2s");
    await_explained(&c, "was fetching the image for 2s");
    update(&c, "--label-rm shoal.update.progress-deadline");
    await_explained(&c, "is fetching the image");
    c.hosts[1].stop();
    c.hosts[1].start();
    assert_eq!(containers(&c), old);

    open.store(true, Ordering::SeqCst);
    await_all(&c, "web", &new);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn restricted_workers_keep_the_image_before_their_turn() {
    let c = Cluster::form(1, 3);
    restrict_workers(&c);
    deploy(&c);
    let old = containers(&c);
    let new = build(&c.hosts[0], LOCAL, 2);
    update(&c, "--force --update-delay 1h");
    for host in &c.hosts {
        eventually("the node has the image", SOON, || {
            (id(host, &new) == new).then_some(())
        });
        ok(host, "image prune -af");
        assert_eq!(id(host, &new), new);
    }
    let kept = containers(&c).iter().filter(|now| old.contains(now)).count();
    assert!(kept >= 3, "{kept} old tasks run");
    update(&c, "--update-delay 0s");
    await_all(&c, "web", &new);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn stalled_pulls_delay_no_other_task() {
    let mut c = Cluster::form_with(1, 0, INSECURE);
    let outside = c.world.host();
    let (address, registry) = outside.within(|| Registry::default().serve_at(&outside.address));
    let (_, open) = publish_stalling(&c, &registry);
    let create = format!("service create -d --name slow --replicas 33 {address}/app:2 true");
    ok(&c.hosts[0], &create);
    eventually("all tasks wait for the image", SOON, || {
        let tasks = c.tasks(0, "slow");
        (tasks.iter().filter(|t| t.state.starts_with("Preparing")).count() == 33).then_some(())
    });
    c.sleepers(0, "other", 1, &[]);
    ok(&c.hosts[0], "service rm slow");
    open.store(true, Ordering::SeqCst);
}
