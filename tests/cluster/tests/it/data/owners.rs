//! Whose data it is, when several applications mount it or have the same labels.

use super::{Project, shoal};
use crate::across_nodes::{ok, sh};
use crate::scheduled_backups::{add_target, single_host};
use shoal_tests_harness::{Host, World};

const SHOP: &str = r#"
services:
  web: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, volumes: ["media:/media", "own:/own"]}
volumes: {media: , own: }
"#;

pub(super) fn add_default_target(host: &Host, world: &World) {
    add_target(host, world.dir());
    shoal(
        host,
        "backup target update --default --schedule off store",
        0,
        &[],
    );
}

#[test]
#[ignore = "slow: tests/run long data"]
fn a_committed_copy_of_a_container_has_its_own_backups() {
    let mut world = World::new();
    let host = &single_host(&mut world);
    Project::new(host, "shop", SHOP).docker("compose up -d");
    ok(host, "commit shop-web-1 copy");
    ok(host, "run -d --name test -v test:/media -v test:/own copy");
    add_default_target(host, &world);
    let names = ["shop-web-1", "test"];
    for name in names {
        sh(host, &format!("exec {name}"), "echo saved >/own/f");
    }
    shoal(host, "backup run", 0, &["shop-web-1: saved", "test: saved"]);
    for name in names {
        sh(host, &format!("exec {name}"), "echo later >/own/f");
    }
    shoal(host, "data restore shop", 0, &[]);
    assert_eq!(
        names.map(|name| ok(host, &format!("exec {name} cat /own/f"))),
        ["saved", "later"]
    );
}
