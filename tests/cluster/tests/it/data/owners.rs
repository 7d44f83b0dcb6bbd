//! Whose data it is, when several applications mount it or have the same labels.

use super::{DEPLOY, Project, shoal};
use crate::across_nodes::{ok, sh};
use crate::scheduled_backups::{add_target, single_host};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World};

const SHOP: &str = r#"
services:
  web: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, volumes: ["media:/media", "own:/own"]}
volumes: {media: , own: }
"#;
/// Its name sorts before the shop's.
const PROXY: &str = r#"
services:
  web: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, volumes: ["shop_media:/media:ro", "own:/own"]}
volumes: {shop_media: {external: true}, own: }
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
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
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

/// `shop` and `proxy` are the commands that enter their containers.
fn check_separate_restores(host: &Host, shop: &str, proxy: &str) {
    let write = |text: &str| {
        sh(host, shop, &format!("echo {text} | tee /media/f >/own/f"));
        sh(host, proxy, &format!("echo {text} >/own/f"));
    };
    let read = || {
        [(shop, "media"), (shop, "own"), (proxy, "own")]
            .map(|(exec, top)| ok(host, &format!("{exec} cat /{top}/f")))
    };
    write("saved");
    shoal(host, "backup run", 0, &[]);
    write("later");
    shoal(host, "data restore proxy", 0, &[]);
    assert_eq!(read(), ["later", "later", "saved"]);
    shoal(host, "backup run shop", 0, &[]);
    shoal(host, "data ls shop", 0, &["snapshot", "shop_media"]);
    write("last");
    let summary = shoal(host, "data restore shop", 0, &[]);
    assert_eq!(read(), ["later", "later", "last"]);
    shoal(host, summary.rsplit_once(": shoal ").expect(&summary).1, 0, &[]);
    assert_eq!(read(), ["last"; 3]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_project_that_reads_anothers_volume_does_not_own_it() {
    let mut world = World::new();
    let host = &single_host(&mut world);
    Project::new(host, "shop", SHOP).docker("compose up -d");
    Project::new(host, "proxy", PROXY).docker("compose up -d");
    add_default_target(host, &world);
    check_separate_restores(host, "exec shop-web-1", "exec proxy-web-1");

    for name in ["one", "two"] {
        ok(
            host,
            &format!("run -d --name {name} -v {name}:/own -v both:/both {IMAGE} sleep 999"),
        );
    }
    shoal(host, "backup run one two", 0, &[]);
    shoal(host, "data restore one --dry-run", 0, &["also replaces both"]);
    shoal(
        host,
        "data restore two --dry-run",
        0,
        &["`shoal data restore both`"],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_that_reads_anothers_volume_does_not_own_it() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    Project::new(host, "shop", SHOP).expect(DEPLOY, 0, &[]);
    Project::new(host, "proxy", PROXY).expect(DEPLOY, 0, &[]);
    add_default_target(host, &c.world);
    check_separate_restores(host, "exec shop_web.1", "exec proxy_web.1");
}
