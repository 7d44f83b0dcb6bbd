//! A default target protects a file without Shoal's labels.

use super::{DEPLOY, LIMIT, Project, empty_host, join, shoal};
use crate::across_nodes::{name, ok, sh, words};
use crate::problems::await_problem;
use crate::released::commands::{await_exec, await_output};
use crate::scheduled_backups::{add_target, single_host};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, eventually, run, run_ok};
use std::fs;
use std::process::Command;
use std::time::Duration;

const FILE: &str = r#"
services:
  db:
    image: shoal-test/postgres
    environment: {POSTGRES_HOST_AUTH_METHOD: trust}
    volumes: ["FOLDER:/var/lib/postgresql/data"]
  web:
    image: IMAGE
    command: sleep 9999
    stop_signal: SIGKILL
    volumes: ["uploads:/uploads"]
volumes: {uploads: }
"#;
/// The server that creates the database does not listen on TCP.
const PSQL: &str = "psql -h 127.0.0.1 -U postgres -qAtc";

fn order(host: &Host, item: &str) {
    let insert =
        format!("CREATE TABLE IF NOT EXISTS orders (item text); INSERT INTO orders VALUES ('{item}')");
    sh(host, "exec shop_db.1", &format!("{PSQL} \"{insert}\""));
    sh(host, "exec shop_web.1", &format!("echo {item} >/uploads/{item}"));
}

#[track_caller]
fn await_orders(host: &Host, database: &str, items: &str) {
    await_exec(
        host,
        database,
        &format!("{PSQL} 'SELECT item FROM orders ORDER BY 1'"),
        items,
    );
}

#[track_caller]
fn await_shop(host: &Host, items: &str) {
    await_orders(host, "shop_db.1", items);
    await_exec(host, "shop_web.1", "cat /uploads/*", items);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_in_a_host_folder_is_recovered_and_opens_beside_yesterdays() {
    let mut c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let (old, srv) = (&c.hosts[0], c.world.dir().join("srv"));
    let target = format!("{} --key-file key", c.world.dir().join("target").display());
    let folder = srv.join("pgdata");
    fs::create_dir_all(&folder).unwrap();
    old.docker_ok(&[
        "load",
        "-i",
        &std::env::var("SHOAL_TEST_POSTGRES").expect("SHOAL_TEST_POSTGRES"),
    ]);
    Project::new(old, "shop", &FILE.replace("FOLDER", folder.to_str().unwrap())).expect(DEPLOY, 0, &[]);
    await_exec(old, "shop_db.1", &format!("{PSQL} 'SELECT 1'"), "1");
    let protection = |host: &Host| host.shoal_command(&words("data ls --format {{.Protection}}"));
    await_output(protection(old), "unprotected unprotected");

    order(old, "apples");
    shoal(old, &format!("backup target add --default safe {target}"), 0, &[]);
    shoal(old, "backup run shop", 0, &[]);
    // `date` rounds down.
    std::thread::sleep(Duration::from_secs(1));
    let yesterday = run_ok(Command::new("date").args(["-u", "+%FT%TZ"]));
    order(old, "bread");
    shoal(old, "backup run", 0, &[]);
    await_output(protection(old), "protected protected");
    c.hosts[0].crash();
    // Test hosts share one file system.
    fs::remove_dir_all(&srv).unwrap();

    let hosts = ["new1", "new2"].map(|name| empty_host(&mut c.world, name));
    let manager = &hosts[0];
    shoal(
        manager,
        &format!("backup recover {target}"),
        0,
        &["shop_db.1", "shop_web.1"],
    );
    join(&hosts[1], manager, "worker");
    for service in ["shop_db", "shop_web"] {
        eventually("the service waits for its data", LIMIT, || {
            ok(manager, &format!("service ps {service}"))
                .contains("Pending")
                .then_some(())
        });
    }
    assert!(!srv.exists(), "the database has started empty");
    shoal(manager, "data restore shop -y", 0, &[]);
    await_shop(manager, "apples bread");
    assert!(folder.join("PG_VERSION").exists());

    order(manager, "cheese");
    let tasks = || ok(manager, "stack ps -q -f desired-state=running shop");
    let before = tasks();
    shoal(
        manager,
        &format!("data restore shop --at {yesterday} --as old -y"),
        0,
        &[],
    );
    for (name, mount, image) in [
        (
            "old-db",
            "src=old_pgdata,dst=/var/lib/postgresql/data",
            "shoal-test/postgres".into(),
        ),
        (
            "old-web",
            "src=old_uploads,dst=/uploads",
            format!("{IMAGE} sleep 9999"),
        ),
    ] {
        let line = format!("service create -d --no-resolve-image --name {name} --mount {mount} {image}");
        ok(manager, &line);
    }
    await_orders(manager, "old-db.1", "apples");
    await_exec(manager, "old-web.1", "cat /uploads/*", "apples");
    await_shop(manager, "apples bread cheese");
    assert_eq!(tasks(), before);

    // The target is still the default.
    shoal(manager, "backup resume -y", 0, &[]);
    shoal(manager, "backup run shop", 0, &["shop_db.1", "shop_web.1"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_hosts_backups_outlive_its_swarm() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    shoal(&host, "backup target update --default store", 0, &[]);
    ok(
        &host,
        &format!("run -d --name db --stop-signal KILL -v db:/d {IMAGE} sleep 999"),
    );
    sh(&host, "exec db", "echo rows >/d/f");
    let init = || {
        ok(&host, &format!("swarm init --advertise-addr {}", host.address));
        shoal(&host, "backup run db", 0, &[]);
    };
    init();
    ok(&host, "swarm leave --force");
    shoal(&host, "backup run db", 0, &[]);
    shoal(&host, "data ls", 0, &[" protected"]);
    shoal(&host, "status", 0, &[]);

    init();
    ok(
        &host,
        &format!("service create -d --name web --replicas 0 --no-resolve-image {IMAGE}"),
    );
    ok(&host, "swarm leave --force");
    await_problem(&host, "store=backup-paused", true);
    shoal(&host, "backup resume", 0, &[]);
    sh(&host, "exec db", "echo newer >/d/f");
    shoal(&host, "backup run db", 0, &[]);
    sh(&host, "exec db", "rm /d/f");
    shoal(&host, "data restore db", 0, &[]);
    assert_eq!(ok(&host, "exec db cat /d/f"), "newer");
}

/// The hosts are the lost manager, its former worker with newer data than the backup, and the new manager.
fn recover_beside_a_survivor() -> Cluster {
    let mut c = Cluster::form_with_tool(1, 1, Tool::Restic);
    let target = format!("{} --key-file key", c.world.dir().join("target").display());
    let old = &c.hosts[0];
    shoal(old, &format!("backup target add --default safe {target}"), 0, &[]);
    ok(
        old,
        &format!(
            "service create --no-resolve-image --stop-signal KILL --name db --constraint node.role==worker \
             --mount src=data,dst=/data {IMAGE} sleep 9999"
        ),
    );
    sh(old, "exec db.1", "echo saved >/data/file");
    shoal(old, "backup run", 0, &[]);
    sh(old, "exec db.1", "echo newer >/data/file");
    c.hosts[0].crash();

    let manager = empty_host(&mut c.world, "new");
    shoal(&manager, &format!("backup recover {target}"), 0, &["db.1"]);
    ok(&c.hosts[1], "swarm leave");
    c.hosts.push(manager);
    c
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_list_names_a_survivor_that_joins_after_the_restore() {
    let c = recover_beside_a_survivor();
    let manager = &c.hosts[2];
    ok(manager, "service update -d --constraint-rm node.role==worker db");
    shoal(manager, "backup restore --all", 0, &[]);
    join(&c.hosts[1], manager, "worker");
    let advice = format!("shoal volume use {}/data", name(&c.hosts[1]));
    eventually("the survivor's copy is named", LIMIT, || {
        let output = run(&mut manager.shoal_command(&words("data ls db")));
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
            .contains(&advice)
            .then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_recovery_leaves_the_newer_data_of_a_surviving_worker_alone() {
    let c = recover_beside_a_survivor();
    let manager = &c.hosts[2];
    join(&c.hosts[1], manager, "worker");
    await_exec(manager, "db.1", "cat /data/file", "newer");
    eventually("no restore is advised", LIMIT, || {
        let status = shoal(manager, "status", 1, &["shoal backup resume"]);
        (!status.contains("data restore")).then_some(())
    });
    shoal(manager, "backup restore --all", 0, &[]);
    await_exec(manager, "db.1", "cat /data/file", "newer");
    shoal(manager, "backup resume -y", 0, &[]);
    shoal(manager, "backup run db", 0, &[]);
}
