//! After a rebuild, nodes receive only what changed.

use crate::across_nodes::words;
use crate::build_cache::{Door, build};
use crate::image_access::restrict_workers;
use crate::image_versions::{QUICK, update};
use crate::images::{LOCAL, await_all, global, id, traffic};
use crate::mixed_builds::earlier;
use shoal_tests_cluster::Cluster;
use std::fs::{self, File};
use std::io::{self, Read};

const SIZE: u64 = 8 << 20;
const STEPS: &str = "COPY . /app";

/// Builds on the first host, as `redeploy` does.
fn deploy(c: &Cluster) {
    let context = c.hosts[0].dir().join("context");
    fs::create_dir_all(&context).unwrap();
    let mut noise = File::open("/dev/urandom").unwrap().take(SIZE);
    io::copy(&mut noise, &mut File::create(context.join("noise")).unwrap()).unwrap();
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

#[test]
#[ignore = "needs the programs of an earlier build"]
fn mixed_builds_exchange_whole_layers() {
    for builds in [[earlier(), None], [None, earlier()]] {
        let c = Cluster::form_of_builds(&builds);
        deploy(&c);
        assert!(redeploy(&c, "2", Door::Buildx, &[]) > SIZE);
    }
}
