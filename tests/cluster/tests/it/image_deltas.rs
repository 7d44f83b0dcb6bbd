//! After a rebuild, nodes receive only what changed.

use crate::across_nodes::{self, ok, words};
use crate::build_cache::{Door, build};
use crate::image_access::restrict_workers;
use crate::image_versions::{QUICK, SOON, update};
use crate::images::{INSECURE, LOCAL, await_all, global, id, traffic};
use crate::mixed_builds::{earlier, earlier_is_before_0_4};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Guests, Registry, eventually, run_ok};
use std::fs::{self, File};
use std::io::{self, Read};

const SIZE: u64 = 8 << 20;
const STEPS: &str = "COPY . /app";

pub fn write_noise(c: &Cluster, name: &str, size: u64) {
    let context = c.hosts[0].dir().join("context");
    fs::create_dir_all(&context).unwrap();
    let mut noise = File::open("/dev/urandom").unwrap().take(size);
    io::copy(&mut noise, &mut File::create(context.join(name)).unwrap()).unwrap();
}

/// Builds on the first host, as `redeploy` does.
fn deploy(c: &Cluster) {
    write_noise(c, "noise", SIZE);
    build(&c.hosts[0], Door::Buildx, &[], STEPS);
    global(c, 0, "web", LOCAL, &words(QUICK));
    await_all(c, "web", &id(&c.hosts[0], LOCAL));
}

/// Returns the bytes that the second host received.
fn redeploy(c: &Cluster, version: &str, door: Door, options: &[&str]) -> u64 {
    let (builder, worker) = (&c.hosts[0], &c.hosts[1]);
    fs::write(builder.dir().join("context/edit"), version).unwrap();
    build(builder, door, options, STEPS);
    let before = traffic(worker).0;
    update(c, "--force");
    await_all(c, "web", &id(builder, LOCAL));
    assert_eq!(
        worker.docker_ok(&["run", "--rm", &id(builder, LOCAL), "cat", "/app/edit"]),
        version
    );
    traffic(worker).0 - before
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_edit_travels_without_its_layer() {
    let c = Cluster::form(1, 1);
    deploy(&c);
    // The worker got the first base without a grant.
    restrict_workers(&c);
    for (version, door, options) in [
        ("buildx", Door::Buildx, &[][..]),
        ("provenance", Door::Buildx, &["--provenance=true"]),
        ("classic", Door::Classic, &[]),
    ] {
        let received = redeploy(&c, version, door, options);
        assert!(received < SIZE / 8, "{version}: {received} bytes");
    }
}

/// Deploys a layer that compresses to a half, at 20 Mbit/s. Returns the percentage of it that the second host received.
fn deploy_over_a_slow_link(c: &Cluster) -> u64 {
    let (builder, worker) = (&c.hosts[0], &c.hosts[1]);
    write_noise(c, "noise", 2 * SIZE);
    let path = builder.dir().join("context/noise");
    let digits = fs::read(&path).unwrap().into_iter().map(|byte| byte & 15);
    fs::write(&path, Vec::from_iter(digits)).unwrap();
    build(builder, Door::Buildx, &[], STEPS);
    let limit = "qdisc add dev eth0 root tbf rate 20mbit burst 64k latency 50ms";
    run_ok(builder.command("tc").args(words(limit)));
    let before = traffic(worker).0;
    global(c, 0, "web", LOCAL, &words(QUICK));
    await_all(c, "web", &id(builder, LOCAL));
    (traffic(worker).0 - before) * 100 / (2 * SIZE)
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_first_layer_is_compressed_on_a_slow_link() {
    let c = Cluster::form(1, 1);
    restrict_workers(&c);
    let percent = deploy_over_a_slow_link(&c);
    assert!(percent < 80, "{percent} %");
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_exchange_a_first_layer_on_a_slow_link() {
    for builds in [[earlier(), None], [None, earlier()]] {
        let percent = deploy_over_a_slow_link(&Cluster::form_of_builds(&builds));
        assert!(percent < 130, "{percent} %");
    }
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_exchange_deltas_if_both_know_them() {
    for builds in [[earlier(), None], [None, earlier()]] {
        let c = Cluster::form_of_builds(&builds);
        deploy(&c);
        let received = redeploy(&c, "2", Door::Buildx, &[]);
        if earlier_is_before_0_4() {
            assert!(received > SIZE, "{received} bytes");
        } else {
            assert!(received < SIZE / 8, "{received} bytes");
        }
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_pushed_build_travels_as_a_delta_too() {
    let mut c = Cluster::form_with(1, 2, INSECURE);
    let shelf = c.world.host();
    let registry = Registry::start_at(&shelf.address, Guests::Everybody, |program| {
        shelf.command(program)
    });
    deploy(&c);
    let (builder, worker, name) = (&c.hosts[0], &c.hosts[1], registry.name("team/app:1"));
    let late = across_nodes::name(&c.hosts[2]);
    ok(builder, &format!("node update --availability drain {late}"));
    for version in ["2", "3"] {
        fs::write(builder.dir().join("context/edit"), version).unwrap();
        build(builder, Door::Buildx, &["-t", &name], STEPS);
        ok(builder, &format!("push -q {name}"));
        let digest = builder.docker_ok(&["image", "inspect", "-f", "{{index .RepoDigests 0}}", &name]);
        let before = traffic(worker).0;
        update(&c, &format!("--image {digest}"));
        eventually("the worker has the image", SOON, || {
            (id(worker, &digest) == id(builder, &name)).then_some(())
        });
        let received = traffic(worker).0 - before;
        assert!(received < SIZE / 8, "{received} bytes");
    }
    // The worker can prove the digest.
    drop(registry);
    ok(builder, &format!("node update --availability active {late}"));
    await_all(&c, "web", &id(builder, &name));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_delta_survives_a_slow_link() {
    let c = Cluster::form(1, 1);
    deploy(&c);
    // The queue must not delay heartbeats so much that the worker counts as down.
    let limit = "qdisc add dev eth0 root tbf rate 1500kbit burst 32k latency 300ms";
    run_ok(c.hosts[0].command("tc").args(words(limit)));
    write_noise(&c, "more", SIZE / 5);
    let received = redeploy(&c, "2", Door::Buildx, &[]);
    assert!(received < SIZE / 2, "{received} bytes");
}
