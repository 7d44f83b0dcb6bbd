//! Workers that may not change services, and nodes that are closed to the cluster.

use crate::across_nodes::{name, ok, words};
use crate::image_versions::{QUICK, SOON, build, update};
use crate::images::{LOCAL, await_all, global, id};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually};

/// Builds one step whose result differs on each run, and returns that result.
fn build_step(host: &Host, step: &str) -> String {
    let context = host.dir().join("context");
    std::fs::create_dir_all(&context).expect("a directory");
    let text = format!("FROM {IMAGE}\nRUN cat /proc/sys/kernel/random/uuid > /{step}\n");
    std::fs::write(context.join("Dockerfile"), text).expect("a Dockerfile");
    ok(host, &format!("build -q -t {step} {}", context.display()));
    ok(host, &format!("run --rm {step} cat /{step}"))
}

pub fn restrict_workers(c: &Cluster) {
    let manager = &c.hosts[0];
    let mut swarm = manager.api("GET", "/swarm", None).json();
    swarm["Spec"]["Labels"] = serde_json::json!({"io.shoal.worker-forwarding": "false"});
    let path = format!("/swarm/update?version={}", swarm["Version"]["Index"]);
    assert_eq!(manager.api("POST", &path, Some(&swarm["Spec"])).status, 200);
    for host in &c.hosts[1..] {
        eventually("the worker is restricted", SOON, || {
            (ok(host, "info -f {{.Swarm.ControlAvailable}}") == "false").then_some(())
        });
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restricted_worker_neither_chooses_nor_browses_images() {
    let c = Cluster::form(1, 2);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    assert_eq!(build_step(manager, "open"), build_step(worker, "open"));
    let built_on_worker = build(&c.hosts[2], LOCAL, 0);
    ok(
        manager,
        &format!("service create -d {QUICK} --replicas 0 --name early {LOCAL} sleep 1000"),
    );
    restrict_workers(&c);

    let good = build(manager, LOCAL, 1);
    build(worker, LOCAL, 2);
    global(&c, 0, "web", LOCAL, &words(QUICK));
    await_all(&c, "web", &good);
    assert_ne!(build_step(manager, "theirs"), build_step(worker, "theirs"));
    assert_ne!(build_step(worker, "planted"), build_step(manager, "planted"));

    // A worker still gets the image of its task from another worker.
    let constraint = format!("--constraint-add node.hostname=={}", name(worker));
    ok(
        manager,
        &format!("service update -d --no-resolve-image {constraint} --replicas 1 early"),
    );
    c.await_running(0, "early", 1, SOON);
    assert_eq!(id(worker, &built_on_worker), built_on_worker);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_closed_node_gives_no_images_or_build_steps() {
    let mut c = Cluster::form(1, 1);
    c.hosts[1].stop();
    c.hosts[1].args = vec!["--cluster-access=false".into()];
    c.hosts[1].start();
    c.await_ready(2);
    let (open, closed) = (&c.hosts[0], &c.hosts[1]);
    let private = build(closed, LOCAL, 1);
    global(&c, 0, "web", LOCAL, &words(QUICK));
    eventually("only the closed node runs it", SOON, || {
        let errors = ok(open, "service ps --no-trunc --format {{.Error}} web");
        (errors.contains("No such image: ") && !ok(closed, "ps -q").is_empty()).then_some(())
    });
    assert_eq!(id(open, &private), "");
    assert_ne!(build_step(closed, "step"), build_step(open, "step"));

    // It still takes images, and its newer build does not displace one that all nodes can get.
    let shared = build(open, LOCAL, 2);
    build(closed, LOCAL, 3);
    update(&c, "--force");
    await_all(&c, "web", &shared);
}
