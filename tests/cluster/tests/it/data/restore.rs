//! `shoal data restore`, and the versions that it keeps.

use super::{DEPLOY, LIMIT, Project, shoal};
use crate::across_nodes::{name, ok, sh, words};
use crate::problems::await_problem;
use crate::replica_move::files;
use crate::scheduled_backups::{add_target, single_host, snapshots};
use crate::standby::await_point;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, run_ok};
use std::fs;
use std::path::Path;
use std::process::Stdio;

const ON_REQUEST: &str = "-l shoal.backup=store -l shoal.backup.schedule=off";

/// `db` does not stop while its container has the file /busy.
const SHOP: &str = r#"
x-saved: &saved {shoal.backup: store, shoal.backup.schedule: "off"}
services:
  db:
    image: IMAGE
    command: sh -c "trap 'while [ -e /busy ]; do sleep 0.1; done; exit' TERM; sleep 999 & wait"
    stop_grace_period: 5m
    secrets: [token]
    volumes: ["data:/data"]
    deploy: {labels: *saved, placement: {constraints: [node.role==worker]}, update_config: {monitor: 100ms}}
  web:
    build: {dockerfile_inline: "FROM IMAGE\nCOPY page /page"}
    command: sleep 999
    stop_signal: SIGKILL
    volumes: ["FOLDER:/uploads", "./conf:/conf:ro"]
    deploy: {labels: *saved, placement: {constraints: [node.role==manager]}, update_config: {monitor: 100ms}}
volumes: {data: , uploads: }
secrets:
  token: {environment: APP_TOKEN}
"#;

/// Returns the version that the restore has kept.
#[track_caller]
fn restore(host: &Host, arguments: &str) -> String {
    let output = shoal(host, &format!("data restore {arguments}"), 0, &["To go back"]);
    output.rsplit(' ').next().unwrap().to_owned()
}

fn deploy_shop() -> Cluster {
    let c = Cluster::form_with_tool(1, 1, Tool::Restic);
    let (host, folder) = (&c.hosts[0], c.hosts[0].dir().join("uploads"));
    fs::create_dir(&folder).unwrap();
    add_target(host, c.world.dir());
    Project::new(host, "shop", &SHOP.replace("FOLDER", folder.to_str().unwrap())).expect(DEPLOY, 0, &[]);
    write(host, "one");
    shoal(host, "backup run shop", 0, &[]);
    c
}

fn write(host: &Host, text: &str) {
    sh(host, "exec shop_db.1", &format!("printf {text} >/data/rows"));
    sh(
        host,
        "exec shop_web.1",
        &format!("cd /uploads; mkdir -p a; printf {text} | tee 'a/[1]' >a/1"),
    );
}

fn read(host: &Host, stack: &str) -> String {
    let places = [
        ("db", "/data/rows"),
        ("web", "/uploads/a/[1]"),
        ("web", "/uploads/a/1"),
    ];
    places
        .map(|(service, path)| ok(host, &format!("exec {stack}_{service}.1 cat {path}")))
        .join(" ")
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_returns_to_one_run_and_back_again() {
    let c = deploy_shop();
    let host = &c.hosts[0];
    let first = snapshots(host, "shop_db").remove(0);
    write(host, "two");
    shoal(host, "backup run shop", 0, &[]);
    write(host, "new");

    shoal(
        host,
        "data restore shop --at 2020-01-01T00:00:00Z",
        1,
        &["no snapshot"],
    );
    shoal(
        host,
        "data restore shop --dry-run",
        0,
        &["would stop and start shop_db, shop_web"],
    );
    assert_eq!(shoal(host, "data restore shop /data/rows -o -", 0, &[]), "two");
    shoal(
        host,
        "data restore shop /uploads/none",
        1,
        &["this version has no"],
    );
    restore(host, "shop /uploads/a/[1]");
    assert_eq!(read(host, "shop"), "new two new");

    let today = restore(host, &format!("shop --version {first}"));
    assert_eq!(read(host, "shop"), "one one one");
    shoal(host, "data ls shop", 0, &[&today]);
    assert_eq!(
        shoal(
            host,
            &format!("data restore shop_data rows --version {today} -o -"),
            0,
            &[]
        ),
        "new"
    );
    let yesterday = restore(host, &format!("shop --version {today}"));
    assert_eq!(read(host, "shop"), "new two new");

    let beside = format!("data restore shop --version {yesterday} --as old");
    shoal(host, &beside, 0, &["old_data", "old_uploads"]);
    shoal(host, &beside, 1, &["choose another name"]);
    Project::new(host, "old", &SHOP.replace("FOLDER", "uploads")).expect(DEPLOY, 0, &[]);
    assert_eq!(
        [read(host, "old"), read(host, "shop")],
        ["one one one", "new two new"]
    );
    shoal(host, &format!("data rm shop --version {yesterday}"), 0, &[]);
    shoal(
        host,
        &format!("data restore shop --version {yesterday}"),
        1,
        &["no such version"],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_outlives_its_leader_and_recreates_a_removed_stack() {
    let mut c = deploy_shop();
    let host = &c.hosts[0];
    write(host, "new");
    let db = ok(&c.hosts[1], "ps -q");
    ok(&c.hosts[1], &format!("exec {db} touch /busy"));
    let mut client = host
        .shoal_command(&words("data restore shop"))
        .stdin(Stdio::null())
        .spawn()
        .unwrap();
    await_problem(host, "shop_db=restore-unfinished", true);
    shoal(
        host,
        "service update -d --force shop_web",
        1,
        &["stopped for a restore"],
    );
    c.hosts[0].kill();
    assert!(!client.wait().unwrap().success());
    ok(&c.hosts[1], &format!("kill {db}"));
    c.hosts[0].start();
    c.await_ready(2);
    let host = &c.hosts[0];
    await_problem(host, "restore-unfinished", false);
    let await_shop = || ["shop_db", "shop_web"].map(|service| c.await_running(0, service, 1, LIMIT));
    await_shop();
    assert_eq!(read(host, "shop"), "one one one");

    write(host, "new");
    shoal(host, "stack rm shop", 0, &[]);
    let snapshot = snapshots(host, "shop_db").remove(0);
    shoal(
        host,
        &format!("backup restore shop --force --snapshot {snapshot}"),
        0,
        &["created again", "or a full disk"],
    );
    await_shop();
    assert_eq!(read(host, "shop"), "one one one");
    assert_eq!(ok(host, "exec shop_db.1 cat /run/secrets/token"), "token1-");
    assert_eq!(ok(host, "exec shop_web.1 cat /page /conf"), "page1\nconf1");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_standby_becomes_live_and_the_owners_writes_are_kept() {
    let c = Cluster::form(1, 1);
    let host = &c.hosts[0];
    c.sleepers(
        0,
        "db",
        1,
        &words("-l shoal.volumes.standby=1s -l shoal.volumes.max-freeze=20s --mount src=data,dst=/data"),
    );
    sh(host, "exec db.1", "printf copied >/data/f");
    let (owner, standby) = await_point(&c);
    shoal(host, "data restore data --version standby --as look", 0, &[]);
    assert_eq!(
        fs::read_to_string(files(&c.hosts[standby], "look").join("f")).unwrap(),
        "copied"
    );

    let kept = restore(host, "db --version standby");
    assert_eq!(c.spread(0, "db"), [(name(&c.hosts[standby]), 1)].into());
    sh(host, "exec db.1", "grep copied /data/f && printf later >/data/f");
    assert_eq!(await_point(&c), (standby, owner));
    restore(host, &format!("db --version {kept}"));
    assert_eq!(ok(host, "exec db.1 cat /data/f"), "copied");
    assert_eq!(await_point(&c), (owner, standby));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn containers_lose_live_data_only_to_a_verified_snapshot() {
    let mut world = World::new();
    let (host, new) = (single_host(&mut world), single_host(&mut world));
    let dir = host.dir().to_owned();
    let script = |dir: &Path, text: &str| {
        run_ok(
            host.command("sh")
                .args(["-ec", &format!("cd {}; {text}", dir.display())]),
        )
    };
    script(
        &dir,
        "mkdir disk; mount -t tmpfs -o size=20M disk disk; touch file; head -c 11M /dev/urandom >disk/big",
    );
    add_target(&host, world.dir());
    let mounts = format!("-v data:/data -v {0}/disk:/disk -v {0}/file:/file", dir.display());
    ok(
        &host,
        &format!("run -d --name db --stop-signal KILL {ON_REQUEST} {mounts} {IMAGE} sleep 999"),
    );
    let write = |text: &str| {
        sh(
            &host,
            "exec db",
            &format!("printf {text} | tee /data/f /disk/f >/file"),
        )
    };
    let read = || ok(&host, "exec db cat /data/f /disk/f /file");
    write("1");
    shoal(&host, "backup run db", 0, &[]);
    write("2");

    shoal(&host, "data restore db", 1, &["no space left", "--discard-live"]);
    assert_eq!(read(), "222");
    script(
        world.dir(),
        "cp -a store intact; dd if=/dev/zero of=$(ls -S store/containers/db/data/*/* | head -1) seek=900 count=1 conv=notrunc",
    );
    shoal(&host, "data restore db --discard-live", 1, &["could not verify"]);
    assert_eq!(read(), "222");
    script(world.dir(), "cp -a intact/containers store/");
    shoal(&host, "data restore db --discard-live", 0, &[]);
    assert_eq!(read(), "111");

    write("3");
    script(&dir, "rm disk/big");
    let kept = restore(&host, "db");
    assert_eq!(read(), "111");
    let kept = restore(&host, &format!("db --version {kept}"));
    assert_eq!(read(), "333");
    shoal(&host, "data restore data -o data.tar", 0, &[]);
    assert_eq!(script(world.dir(), "tar tf data.tar"), "f");
    shoal(&host, &format!("data rm db --version {kept}"), 0, &[]);
    assert_eq!(script(&dir, "ls -A disk"), "f");

    // The second host has files at the same paths.
    add_target(&new, world.dir());
    shoal(&new, "data restore db", 1, &["its files are not those of db"]);
    assert_eq!(read(), "333");
    ok(&host, "rm -f db");
    script(&dir, "umount disk");
}

/// Each version converts the data at its start, and refuses that of a later one.
const MIGRATING: &str = r#"
services:
  app:
    build: {dockerfile_inline: "FROM IMAGE\nCOPY page /page"}
    command: sh -c "grep -s page2 /data/schema && grep page1 /page && exit 1; cp /page /data/schema; exec sleep 999"
    stop_signal: SIGKILL
    volumes: ["data:/data"]
    deploy:
      labels: {shoal.backup: store, shoal.backup.schedule: "off"}
      update_config: {monitor: 1s}
      rollback_config: {monitor: 2s}
volumes: {data: }
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_upgrade_is_undone_with_its_data_in_the_advised_order() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    add_target(host, c.world.dir());
    let project = Project::new(host, "chat", MIGRATING);
    project.expect(DEPLOY, 0, &[]);
    shoal(host, "backup run chat", 0, &[]);
    project.edit("page", "page1", "page2");
    project.expect(DEPLOY, 0, &[]);
    let (stop, rollback) = ("stack stop chat", "stack rollback --to 1 chat");
    let warning = ["the image of chat_app", stop, rollback];
    shoal(host, "data restore chat --dry-run", 0, &warning);
    let undo = || {
        shoal(host, stop, 0, &[]);
        shoal(host, "data restore chat", 0, &[]);
        shoal(host, rollback, 0, &[]);
        assert_eq!(ok(host, "exec chat_app.1 cat /data/schema"), "page1");
    };
    let roll_back_alone = |rollback: &str| {
        project.expect(DEPLOY, 0, &[]);
        shoal(host, rollback, 1, &[stop, "data restore chat --at TIME"]);
        await_problem(host, "rollback-paused", true);
    };
    undo();

    roll_back_alone(rollback);
    undo();
    await_problem(host, "rollback-paused", false);

    // Revision 1 expires with the next deploy.
    roll_back_alone("stack rollback chat");
    shoal(host, "data restore chat", 0, &[]);
    await_problem(host, "rollback-paused", false);
    assert_eq!(ok(host, "exec chat_app.1 cat /data/schema"), "page1");
}
