//! Recovery from a target and its key alone.

use super::example::{await_page, order, shop};
use super::{DEPLOY, Project, check_output};
use crate::data::{empty_host, join};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, S3Server, Tool, World, busybox_tar, eventually, require, run, run_ok};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const LIMIT: Duration = Duration::from_secs(120);

const APP: &str = r#"
services:
  db:
    build: {dockerfile_inline: "FROM IMAGE\nCOPY page /page"}
    command: sh -c "echo start >> /data/log; echo $$(cat /page /site/index /data/log); exec sleep 999"
    stop_signal: SIGKILL
    volumes: ["data:/data", "./site:/site:ro"]
    labels: {shoal.backup: safe, shoal.backup.schedule: "off", shoal.volumes.max-freeze: 30s}
    deploy:
      placement: {constraints: [node.role==worker]}
      update_config: {monitor: 300ms}
volumes: {data: }
"#;

fn app(host: &Host) -> Project<'_> {
    let app = Project::new(host, "app", APP);
    fs::create_dir(app.dir.join("site")).unwrap();
    fs::write(app.dir.join("site/index"), "index1\n").unwrap();
    app
}

/// In a directory that all hosts share.
fn command(host: &Host, line: &str) -> Command {
    let mut command = host.shoal_command(&["backup"]);
    command
        .args(line.split(' '))
        .envs(S3Server::CREDENTIALS)
        .current_dir(host.dir().parent().unwrap());
    command
}

#[track_caller]
fn backup(host: &Host, line: &str, status: i32, phrases: &[&str]) {
    check_output(
        &format!("backup {line}"),
        run(&mut command(host, line)),
        status,
        phrases,
    );
}

fn await_waiting(host: &Host, service: &str) {
    eventually("the service waits for its volume", LIMIT, || {
        let tasks = host.docker_ok(&["service", "ps", "--no-trunc", service]);
        (tasks.contains("Pending") && tasks.contains("volume")).then_some(())
    });
}

/// The directories' times would show even a lock that was removed again.
fn fingerprint(target: &Path) -> String {
    run_ok(Command::new("find").arg(target).args([
        "-printf",
        "%p %C@\n",
        "-type",
        "f",
        "-exec",
        "sha256sum",
        "{}",
        "+",
    ]))
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_is_recovered_from_a_directory_without_a_write_to_it() {
    let mut c = Cluster::form_with_tool(1, 1, Tool::Restic);
    let (target, moved) = (c.world.dir().join("target"), c.world.dir().join("moved"));
    backup(
        &c.hosts[0],
        &format!("target add safe {} --key-file key", target.display()),
        0,
        &[],
    );
    // Only the worker has the image.
    let app = app(&c.hosts[1]);
    app.expect(DEPLOY, 0, &[]);
    app.await_log("page1 index1 start");
    app.edit("page", "1", "2");
    app.edit("site/index", "1", "2");
    app.expect(DEPLOY, 0, &[]);
    app.await_log("page2 index2 start start");
    backup(&c.hosts[0], "run", 0, &[]);
    backup(
        &c.hosts[0],
        &format!("recover {} --key-file key", target.display()),
        1,
        &["already part of a swarm"],
    );
    c.hosts.iter_mut().for_each(Host::crash);
    fs::rename(target, &moved).unwrap();
    let before = fingerprint(&moved);

    let [manager, worker] = ["host1", "host2"].map(|name| empty_host(&mut c.world, name));
    let recover = format!("recover {} --key-file key", moved.display());
    backup(&manager, &recover, 0, &["app_db.1"]);
    join(&worker, &manager, "worker");
    eventually("both nodes are ready", LIMIT, || {
        (manager.docker_ok(&["node", "ls"]).matches("Ready").count() == 2).then_some(())
    });
    backup(&manager, &recover, 0, &["already in a recovered swarm"]);
    await_waiting(&manager, "app_db");
    backup(&manager, "restore --all", 0, &[]);
    let await_log = |line: &str| {
        eventually("the task has its image, files and data", LIMIT, || {
            let logs = manager.docker(&["service", "logs", "app_db"]).stdout;
            String::from_utf8_lossy(&logs).contains(line).then_some(())
        });
    };
    await_log("page2 index2 start start start");
    let rollback = ["stack", "rollback", "--timeout", "2m", "--to", "1", "app"];
    run_ok(&mut manager.shoal_command(&rollback));
    await_log("page1 index1 start start start start");
    backup(&manager, "run", 1, &["paused"]);
    assert_eq!(fingerprint(&moved), before);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_single_host_gets_its_volumes_and_built_images_back() {
    let mut world = World::new();
    let [mut old, new] = ["old", "new"].map(|name| empty_host(&mut world, name));
    let target = format!("{} --key-file key", world.dir().join("target").display());
    old.docker_ok(&[
        "import",
        busybox_tar().to_str().unwrap(),
        shoal_tests_cluster::IMAGE,
    ]);
    backup(&old, &format!("target add safe {target}"), 0, &[]);
    let project = app(&old);
    project.docker("compose up -d");
    backup(&old, "run", 0, &[]);
    project.docker("compose down");
    backup(&old, "run cluster", 0, &[]);
    old.crash();

    backup(&new, &format!("recover {target}"), 0, &[]);
    backup(&new, "restore app", 0, &[]);
    let project = app(&new);
    project.docker("compose up -d --no-build --pull=never");
    eventually("the container has its data", LIMIT, || {
        project
            .docker("compose logs")
            .contains("start start")
            .then_some(())
    });
}

#[test]
#[ignore = "needs PostgreSQL and an S3 server"]
fn the_shop_survives_the_loss_of_all_nodes() {
    let mut c = Cluster::form_with_tool(3, 0, Tool::Restic);
    let storage = c.world.host();
    let server = S3Server::start(&storage);
    let url = format!("s3:{}/backups/shop", server.endpoint);
    backup(
        &c.hosts[1],
        &format!("target add offsite {url} --key-file key"),
        0,
        &[],
    );
    let shop = shop(&c.hosts[2]);
    shop.expect(DEPLOY, 0, &[]);
    order(&c.hosts[0]);
    backup(&c.hosts[1], "run", 0, &[]);
    for host in &mut c.hosts {
        host.crash();
    }
    c.hosts.clear();

    let began = Instant::now();
    let mut hosts = ["new1", "new2", "new3"].map(|name| empty_host(&mut c.world, name));
    let recover = format!("recover {url} --key-file key");
    let mut interrupted = command(&hosts[0], &recover).spawn().unwrap();
    eventually("an image is loaded", LIMIT, || {
        (!hosts[0].docker_ok(&["images", "-aq"]).is_empty()).then_some(())
    });
    hosts[0].kill();
    assert!(!interrupted.wait().unwrap().success());
    hosts[0].start();
    backup(&hosts[0], &recover, 0, &["shop_db.1"]);
    hosts[1..]
        .iter()
        .for_each(|host| join(host, &hosts[0], "manager"));
    await_waiting(&hosts[0], "shop_db");
    backup(&hosts[1], "restore --all", 0, &[]);
    await_page(&hosts[2], "", "1 ordered, 1 shipped");
    println!("recovered in {:.0?}", began.elapsed());
    await_page(&hosts[1], "?order", "2 ordered");
    await_page(&hosts[0], "", "2 ordered, 2 shipped");
    for line in ["resume -y", "run", "check"] {
        backup(&hosts[0], line, 0, &[]);
    }

    // Stock restic needs only the key, and shows that no image was sent twice.
    let script = r#"RESTIC_PASSWORD=$(printf %s "cluster:$(cat key)" | sha256sum | cut -c-64) "$0" --no-cache -r "$1/cluster" snapshots --json --host image"#;
    let mut stock = storage.command("sh");
    stock
        .args(["-c", script, &require(Tool::Restic), &url])
        .envs(S3Server::CREDENTIALS);
    let images = run_ok(stock.current_dir(storage.dir().parent().unwrap()));
    assert_eq!(images.matches("\"image=").count(), 5);
}
