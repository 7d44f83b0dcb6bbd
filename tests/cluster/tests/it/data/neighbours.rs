//! What a restore finds around its data: other applications, journals, sidecars and later services.

use super::mishaps::script;
use super::{DEPLOY, Project, shoal};
use crate::across_nodes::{ok, sh};
use crate::scheduled_backups::{add_target, single_host, snapshots};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World};
use std::io::Read;
use std::process::Stdio;

const SAVED: &str = "-l shoal.backup=store -l shoal.backup.schedule=off";

fn start(host: &Host, options: &str) {
    ok(
        host,
        &format!("run -d --stop-signal KILL {options} {IMAGE} sleep 999"),
    );
}

#[test]
#[ignore = "slow: tests/run long data"]
fn nested_folders_keep_their_own_versions() {
    let mut world = World::new();
    let (host, new) = (single_host(&mut world), single_host(&mut world));
    let dir = host.dir().display();
    script(
        &host,
        "mkdir -p apps/db; echo old >apps/db/rows; touch apps/.gitkeep; echo a >conf; echo a >site",
    );
    add_target(&host, world.dir());
    start(
        &host,
        &format!("--name db {SAVED} -v {dir}/apps/db:/d -v {dir}/conf:/c"),
    );
    start(&host, &format!("--name files {SAVED} -v {dir}/apps:/d"));
    start(&host, &format!("--name web {SAVED} -v {dir}/site:/s"));
    shoal(&host, "backup run", 0, &[]);
    script(&host, "echo new >apps/db/rows");
    shoal(&host, "backup run db", 0, &[]);
    shoal(&host, "data restore files", 1, &["the data of db"]);
    shoal(
        &host,
        &format!("data restore {dir}/apps --dry-run"),
        0,
        &["also replaces"],
    );

    // The new host has a checkout, in which one file differs.
    ok(&host, "rm -f db files web");
    script(
        &host,
        "mkdir lost; mv apps conf site lost; mkdir apps; touch apps/.gitkeep; echo a >conf; echo b >site",
    );
    add_target(&new, world.dir());
    shoal(&new, "backup restore --all", 1, &["site is not empty", "--force"]);
    script(&host, "grep new apps/db/rows; grep b site");
    shoal(&new, "backup restore web --force", 0, &[]);
    script(&host, "grep a site; grep b .shoal-kept/site-*");
}

#[test]
#[ignore = "slow: tests/run long data"]
fn a_database_stays_with_its_journal_and_a_sidecar_with_its_network() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    ok(&host, &format!("run --rm -v data:/d {IMAGE} mkdir /d/part"));
    start(
        &host,
        &format!("--name db {SAVED} --mount src=data,dst=/d,volume-subpath=part"),
    );
    start(&host, "--name side --network container:db");
    sh(
        &host,
        "exec db",
        r"printf 'SQLite format 3\0' | tee /d/app >/d/idle; echo rows >/d/app-wal",
    );
    shoal(&host, "backup run db", 0, &[]);
    shoal(&host, "data restore db /d/app", 1, &["the live part/app-wal"]);
    ok(&host, "exec db rm /d/app-wal /d/idle");
    for line in ["data restore db /d/app", "data restore db /d/app -o app"] {
        shoal(&host, line, 1, &["whole only with part/app-wal"]);
    }
    shoal(&host, "data restore db /d/idle", 0, &[]);
    assert_eq!(ok(&host, "exec db ls /d"), "app\nidle");
    let [db, side] = ["db", "side"].map(|name| ok(&host, &format!("exec {name} readlink /proc/self/ns/net")));
    assert_eq!(db, side);
}

const SHOP: &str = r#"
x-saved: &saved
  image: IMAGE
  command: sleep 999
  stop_signal: SIGKILL
  deploy: {labels: {shoal.backup: store, shoal.backup.schedule: "off"}, update_config: {monitor: 100ms}}
volumes: {data: }
services:
  web: {<<: *saved, volumes: ["./up:/d"]}
"#;

#[test]
#[ignore = "slow: tests/run long data"]
fn a_project_folder_returns_to_the_time_before_a_new_service() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    add_target(host, c.world.dir());
    let project = Project::new(host, "shop", SHOP);
    project.expect(DEPLOY, 0, &[]);
    ok(host, "exec shop_web.1 touch /d/a /d/b");
    shoal(host, "backup run shop", 0, &[]);
    let first = snapshots(host, "shop_web").remove(0);
    ok(host, "exec shop_web.1 rm /d/a /d/b");
    shoal(host, "data restore shop_web /d/a", 0, &[]);
    assert_eq!(ok(host, "exec shop_web.1 ls /d"), "a");

    script(
        host,
        r#"echo "  new: {<<: *saved, volumes: ['data:/d']}" >>projects/shop/compose.yaml"#,
    );
    project.expect(DEPLOY, 0, &[]);
    shoal(host, "backup run shop", 0, &[]);
    shoal(
        host,
        &format!("data restore shop --version {first}"),
        0,
        &["began after this version"],
    );
    assert_eq!(ok(host, "exec shop_web.1 ls /d"), "a\nb");
}

#[test]
#[ignore = "slow: tests/run long data"]
fn excluded_paths_and_inner_versions_stay_in_place() {
    let mut world = World::new();
    let host = single_host(&mut world);
    let dir = host.dir().display();
    script(&host, "mkdir -p apps/db; echo saved >apps/db/rows");
    add_target(&host, world.dir());
    start(
        &host,
        &format!("--name db {SAVED} -l shoal.backup.exclude=/v/media -v {dir}/apps/db:/d -v data:/v"),
    );
    start(&host, &format!("--name files {SAVED} -v {dir}/apps:/d"));
    sh(&host, "exec db", "mkdir /v/media; echo film >/v/media/f");
    shoal(&host, "backup run", 0, &[]);
    script(&host, "echo live >apps/db/rows");
    let read = || ok(&host, "exec db cat /d/rows /v/media/f");

    let mut command = host.shoal_command(&["data", "restore", "db"]);
    let mut client = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    client.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    client.kill().unwrap();
    client.wait().unwrap();
    // It keeps the live data only if the interrupted one has not replaced that.
    let output = shoal(&host, "data restore db", 0, &[]);
    assert_eq!(read(), "saved\nfilm");
    shoal(&host, &format!("data restore {dir}/apps"), 0, &[]);
    let kept = output.rsplit(' ').next().unwrap();
    shoal(&host, &format!("data restore db --version {kept}"), 0, &[]);
    assert_eq!(read(), "live\nfilm");
}
