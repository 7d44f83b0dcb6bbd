//! `shoal backup` with a directory target. Each call of restic derives a key, so the cases make few backups.

use crate::across_nodes::{has, name, ok, sh, words};
use shoal_api_types::backup::{FailureKind, SnapshotSummary, Source, SourceStatus};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, busybox_tar, eventually, family, require, run, run_ok};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);
const KEY: &str = "key-of-the-scheduled-backups";
const ON_REQUEST: &str = "--label shoal.backup=store --label shoal.backup.schedule=off";
const SERVICE: &str = "service create -d --no-resolve-image --stop-signal KILL";

fn shoal(host: &Host, line: &str) -> String {
    run_ok(&mut host.shoal_command(&words(line)))
}

#[track_caller]
pub(crate) fn refused(host: &Host, line: &str, why: &str) {
    let out = run(&mut host.shoal_command(&words(line)));
    let text = String::from_utf8_lossy(&[out.stdout, out.stderr].concat()).into_owned();
    assert!(!out.status.success(), "{line} succeeded: {text}");
    has(&text, why);
}

pub(crate) fn add_target(host: &Host, dir: &Path) {
    std::fs::create_dir_all(dir.join("store")).unwrap();
    std::fs::write(dir.join("key"), KEY).unwrap();
    shoal(
        host,
        &format!(
            "backup target add store {0}/store --key-file {0}/key",
            dir.display()
        ),
    );
}

pub(crate) fn single_host(world: &mut World) -> Host {
    let mut host = world.host();
    host.install(Tool::Restic);
    host.start();
    ok(&host, &format!("import {} {IMAGE}", busybox_tar().display()));
    host
}

pub(crate) fn await_source(host: &Host, name: &str, is_wanted: impl Fn(&Source) -> bool) -> Source {
    eventually(&format!("the source {name} is as expected"), LIMIT, || {
        std::thread::sleep(Duration::from_millis(200));
        let all: Vec<SourceStatus> =
            serde_json::from_slice(&host.api("GET", "/shoal/backups", None).body).ok()?;
        all.into_iter()
            .map(|status| status.source)
            .find(|source| source.name == name && is_wanted(source))
    })
}

pub(crate) fn snapshots(host: &Host, name: &str) -> Vec<String> {
    let response = host.api("GET", &format!("/shoal/backups/snapshots?name={name}"), None);
    let all: Vec<SnapshotSummary> =
        serde_json::from_slice(&response.body).unwrap_or_else(|_| panic!("{}", response.text()));
    all.into_iter().map(|snapshot| snapshot.id).collect()
}

/// Neither the key nor the repository's password is in a log, a response or a command line.
fn assert_no_key(host: &Host, repository: &str) {
    let sum = run_ok(Command::new("sh").args(["-c", &format!("printf {repository}:{KEY} | sha256sum")]));
    let mut texts = vec![host.log()];
    for path in [
        "/shoal/backups",
        "/shoal/backups/targets",
        "/shoal/audit",
        "/shoal/problems",
        "/info",
        "/services",
    ] {
        texts.push(host.api("GET", path, None).text());
    }
    let processes = family(&[host.daemon_pid().unwrap()]).into_iter();
    texts.extend(processes.filter_map(|pid| std::fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()));
    for text in texts {
        assert!(!text.contains(KEY) && !text.contains(&sum[..64]), "{text}");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_workers_volumes_are_backed_up_and_survive_its_loss() {
    let mut c = Cluster::form_with_tool(1, 1, Tool::Restic);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let place = format!("node.hostname=={}", name(worker));
    let mounts = "--mount src=data,dst=/data --mount src=log,dst=/log";
    ok(
        manager,
        &format!(
            "{SERVICE} --name db --constraint {place} {mounts} {ON_REQUEST} --label shoal.backup.keep=1 {IMAGE} sleep 1000"
        ),
    );
    c.await_running(0, "db", 1, LIMIT);
    refused(worker, "backup run db", "backup target store not found");
    add_target(worker, c.world.dir());

    // Without a backup, the first one is due at the next scheduled time. Pausing holds it back.
    shoal(manager, "backup pause");
    refused(manager, "backup run db", "paused");
    manager.docker_ok(&[
        "service",
        "update",
        "-d",
        "--label-add",
        "shoal.backup.schedule=*/5 * * * * *",
        "db",
    ]);
    shoal(manager, "backup resume");
    await_source(manager, "db.1", |source| source.last.is_some());
    ok(
        manager,
        "service update -d --label-add shoal.backup.schedule=off db",
    );

    sh(manager, "exec db.1", "printf one >/data/f; printf two >/log/f");
    shoal(worker, "backup run db");
    let last = await_source(manager, "db.1", |_| true).last.unwrap();
    assert_eq!(snapshots(manager, "db"), std::slice::from_ref(&last.snapshot));
    has(
        &manager.api("GET", "/services/db/explain", None).text(),
        &last.snapshot,
    );
    refused(manager, "backup restore db --force", "shoal service scale db=0");
    refused(manager, "backup target rm store", "--force");
    c.hosts.iter().for_each(|host| assert_no_key(host, "services/db"));

    c.hosts[1].crash();
    let manager = &c.hosts[0];
    ok(manager, &format!("node rm --force {}", name(&c.hosts[1])));
    refused(manager, "backup restore db", "constraints of db");
    ok(manager, &format!("service update -d --constraint-rm {place} db"));
    shoal(manager, "backup restore db");
    let task = eventually("db runs on the manager", LIMIT, || {
        Some(ok(manager, "ps -q")).filter(|id| !id.is_empty())
    });
    assert_eq!(ok(manager, &format!("exec {task} cat /data/f /log/f")), "onetwo");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_compose_project_comes_back_on_a_new_host() {
    let mut world = World::new();
    let (mut old, new) = (single_host(&mut world), single_host(&mut world));
    let file = world.dir().join("compose.yaml");
    let service =
        format!("image: '{IMAGE}', command: sleep 1000, stop_signal: KILL, volumes: ['data:/data']");
    let labels = "labels: {shoal.backup: store, shoal.backup.schedule: 'off'}";
    std::fs::write(
        &file,
        format!("name: shop\nservices:\n  db: {{{service}, {labels}}}\nvolumes:\n  data:\n"),
    )
    .unwrap();
    let compose = |host: &Host, line: &str| {
        run_ok(
            host.command(require(Tool::Compose))
                .env("DOCKER_HOST", host.url())
                .arg("-f")
                .arg(&file)
                .args(words(line)),
        )
    };
    add_target(&old, world.dir());
    compose(&old, "up -d");
    sh(&old, "exec shop-db-1", "printf orders >/data/f");
    compose(&old, "stop");
    shoal(&old, "backup run shop");

    compose(&old, "down -v");
    compose(&old, "up -d");
    refused(&old, "backup run db", "--reset");
    let failure = await_source(&old, "shop-db-1", |_| true).failure.unwrap();
    assert_eq!(failure.kind, FailureKind::Discontinued);
    old.crash();

    add_target(&new, world.dir());
    refused(&new, "backup run", "paused");
    has(&shoal(&new, "backup restore --all"), "Restored shop-db-1");
    has(&shoal(&new, "backup restore --all"), "Nothing to restore");
    has(
        &ok(&new, "volume inspect shop_data"),
        "com.docker.compose.project",
    );
    compose(&new, "up -d");
    assert_eq!(ok(&new, "exec shop-db-1 cat /data/f"), "orders");

    ok(&new, &format!("swarm init --advertise-addr {}", new.address));
    await_source(&new, "shop-db-1", |source| {
        source.last.is_some() && !source.subject.node_id.is_empty()
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_backup_outlives_its_client_and_is_void_without_its_daemon() {
    let mut world = World::new();
    let mut host = single_host(&mut world);
    add_target(&host, world.dir());
    let dump =
        "shoal.backup.dump=printf begin; touch /began; until [ -e /go ]; do sleep 0.1; done; printf end";
    host.docker_ok(
        &[
            &words(&format!("run -d --name db {ON_REQUEST}"))[..],
            &["--label", dump, IMAGE, "sleep", "1000"],
        ]
        .concat(),
    );
    let begin = |host: &Host| {
        let client = host
            .shoal_command(&words("backup run db"))
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        eventually("the dump has begun", LIMIT, || {
            std::thread::sleep(Duration::from_millis(200));
            host.docker(&words("exec db rm /began"))
                .status
                .success()
                .then_some(())
        });
        client
    };

    let mut client = begin(&host);
    assert_no_key(&host, "containers/db");
    host.kill();
    assert!(!client.wait().unwrap().success());
    host.start();
    assert_eq!(await_source(&host, "db", |_| true).last, None);

    let mut client = begin(&host);
    client.kill().unwrap();
    client.wait().unwrap();
    ok(&host, "exec db touch /go");
    let last = await_source(&host, "db", |source| source.last.is_some())
        .last
        .unwrap();
    assert_eq!(snapshots(&host, "db"), [last.snapshot]);
    let file = world.dir().join("dump");
    shoal(&host, &format!("backup restore db -o {}", file.display()));
    assert_eq!(std::fs::read_to_string(file).unwrap(), "beginend");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_run_fails_until_a_damaged_repository_is_replaced() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    ok(
        &host,
        &format!("run --name db -v data:/data {ON_REQUEST} {IMAGE} cp /bin/sh /data/file"),
    );
    shoal(&host, "backup run db");
    let repository = world
        .dir()
        .join("store")
        .join(await_source(&host, "db", |_| true).repository);
    run_ok(
        Command::new("find")
            .arg(repository.join("data"))
            .args(["-type", "f", "-delete"]),
    );
    refused(&host, "backup check db", "damaged");
    refused(&host, "backup run db", "may be unreadable");
    std::fs::remove_dir_all(repository).unwrap();
    shoal(&host, "backup run --reset db");
}
