//! The commands of 0.4.0 keep the guarantees too. These tests use no newer one, so each shows one fault of that release.

use super::{DEPLOY, LIMIT, Project, shoal};
use crate::across_nodes::{name, ok, sh};
use crate::released::commands::await_exec;
use crate::replica_move::files;
use crate::scheduled_backups::{add_target, await_source, single_host, snapshots};
use crate::standby::await_point;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, eventually};

const SHOP: &str = r#"
x-saved: &saved
  image: IMAGE
  command: sleep 999
  stop_signal: SIGKILL
  deploy:
    labels: {shoal.backup: store, shoal.backup.schedule: "off", shoal.volumes.max-freeze: 1m}
    placement: {constraints: [node.role==worker]}
    update_config: {monitor: 100ms}
services:
  db: {<<: *saved, volumes: ["data:/d"]}
  web: {<<: *saved, volumes: ["uploads:/d"]}
volumes: {data: , uploads: }
"#;
const REPLICAS: [&str; 2] = ["shop_db.1", "shop_web.1"];

fn saved_shop(workers: usize) -> Cluster {
    let c = Cluster::form_with_tool(1, workers, Tool::Restic);
    let host = &c.hosts[0];
    add_target(host, c.world.dir());
    Project::new(host, "shop", SHOP).expect(DEPLOY, 0, &[]);
    write(host, "saved");
    shoal(host, "backup run shop", 0, &[]);
    c
}

fn write(host: &Host, text: &str) {
    for replica in REPLICAS {
        sh(host, &format!("exec {replica}"), &format!("printf {text} >/d/f"));
    }
}

fn await_nothing(host: &Host, line: &str) {
    eventually(line, LIMIT, || ok(host, line).is_empty().then_some(()));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_snapshot_of_a_stack_restores_its_whole_run() {
    let c = saved_shop(1);
    let (host, worker) = (&c.hosts[0], &c.hosts[1]);
    write(host, "newer");
    ok(host, "service scale -d shop_db=0 shop_web=0");
    await_nothing(worker, "ps -q");
    let snapshot = snapshots(host, "shop_db").remove(0);
    shoal(
        host,
        &format!("backup restore --force --snapshot {snapshot} shop"),
        0,
        &[],
    );
    let read = |volume| std::fs::read_to_string(files(worker, volume).join("f")).unwrap();
    assert_eq!(["shop_data", "shop_uploads"].map(read), ["saved"; 2]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_removed_stack_returns_with_its_services() {
    let c = saved_shop(1);
    let host = &c.hosts[0];
    shoal(host, "stack rm shop", 0, &[]);
    await_nothing(&c.hosts[1], "ps -aq");
    shoal(host, "backup restore --force shop", 0, &[]);
    assert_eq!(ok(host, "service ls -q").lines().count(), 2);
    await_exec(host, "shop_db.1", "cat /d/f", "saved");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_without_the_owner_keeps_the_newer_standby() {
    let mut c = saved_shop(3);
    shoal(
        &c.hosts[0],
        "service update -d --label-add shoal.volumes.standby=1s shop_db",
        0,
        &[],
    );
    write(&c.hosts[0], "newer");
    let (owner, standby) = await_point(&c);
    c.hosts[owner].crash();
    let (host, standby) = (&c.hosts[0], &c.hosts[standby]);
    ok(host, &format!("node rm --force {}", name(&c.hosts[owner])));
    shoal(host, "backup restore shop_db", 0, &[]);
    await_exec(host, "shop_db.1", "cat /d/f", "saved");
    eventually("a volume has the newer writes", LIMIT / 3, || {
        let is_newer =
            |volume: &str| std::fs::read(files(standby, volume).join("f")).is_ok_and(|text| text == b"newer");
        let volumes = ok(standby, "volume ls -q -f name=shop_data");
        volumes.lines().any(is_newer).then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn status_names_a_container_that_no_label_protects() {
    let mut world = World::new();
    let host = &single_host(&mut world);
    add_target(host, world.dir());
    ok(host, &format!("create --name db -v data:/d {IMAGE} true"));
    shoal(host, "status", 0, &["data of db has no backup"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_target_that_is_added_again_advises_no_restore() {
    let mut world = World::new();
    let host = &single_host(&mut world);
    add_target(host, world.dir());
    sh(
        host,
        &format!("run --name db -v data:/d -l shoal.backup=store {IMAGE}"),
        "echo rows >/d/f",
    );
    shoal(host, "backup run", 0, &[]);
    shoal(host, "backup target rm --force store", 0, &[]);
    add_target(host, world.dir());
    assert!(!await_source(host, "db", |source| source.active).awaits_restore);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn volume_rm_names_the_node_that_has_the_volume() {
    let c = saved_shop(1);
    shoal(&c.hosts[0], "stack rm shop", 0, &[]);
    shoal(&c.hosts[0], "volume rm shop_data", 1, &[&name(&c.hosts[1])]);
}
