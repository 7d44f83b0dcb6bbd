//! What backups save, as stock restic sees it.

use super::{DEPLOY, LIMIT, Project, shoal};
use crate::across_nodes::{has, ok, sh, words};
use crate::problems::await_problem;
use crate::scheduled_backups::{add_target, await_source, single_host};
use shoal_tests_cluster::IMAGE;
use shoal_tests_harness::{Host, Tool, World, eventually, require, run, run_ok};
use std::fs;
use std::process::Command;

const PROJECT: &str = r#"
x-idle: &idle {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, network_mode: none}
services:
  db:
    <<: *idle
    volumes: ["./pg data:/data", "./app.db:/app.db", "/dev/null:/null"]
    labels: {shoal.backup: "store", shoal.backup.schedule: "off", shoal.backup.exclude: /data/cache}
  web:
    <<: *idle
    volumes: ["dump:/rows", "uploads:/uploads"]
    labels: {shoal.backup: store, shoal.backup.schedule: "off", shoal.backup.dump: cat /rows/f}
  other: {<<: *idle, volumes: ["notes:/notes"]}
volumes: {dump: {name: dump}, uploads: , notes: }
"#;

/// Each service logs the host's uptime.
const STACK: &str = r#"
x-clock: &clock
  image: IMAGE
  command: sh -c "while sleep 0.05; do cat /proc/uptime >>/data/log; done"
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}}
services:
  a: {<<: *clock, volumes: ["one:/data"]}
  b: {<<: *clock, volumes: ["two:/data", "tmp:/tmp"], x-shoal: {backup: {exclude: [/tmp]}}}
  c: {<<: *clock, volumes: ["FOLDER:/data"]}
  cache: {<<: *clock, volumes: ["cache:/data"], x-shoal: {data: disposable}}
volumes: {one: , two: , tmp: , cache: }
"#;

/// `path` is `TARGET/REPOSITORY`.
pub(super) fn restic(world: &World, path: &str, line: &str) -> String {
    let key = fs::read_to_string(world.dir().join("key")).unwrap();
    let script = format!("printf {}:{key} | sha256sum", path.split_once('/').unwrap().1);
    let sum = run_ok(Command::new("sh").args(["-c", &script]));
    let mut command = Command::new(require(Tool::Restic));
    command
        .env("RESTIC_PASSWORD", &sum[..64])
        .current_dir(world.dir());
    run_ok(
        command
            .args(["--no-cache", "--no-lock", "-r", path])
            .args(words(line)),
    )
}

/// The sorted lines of the latest snapshot's files, each after its file's name.
pub(super) fn saved(world: &World, path: &str) -> String {
    restic(world, path, &format!("restore latest --target out/{path}"));
    let script = "find . -type f ! -name .volumes.json -exec grep -H . {} + | sed 's,.*/,,' | LC_ALL=C sort -s -t: -k1,1";
    run_ok(
        Command::new("sh")
            .args(["-c", script])
            .current_dir(world.dir().join("out").join(path)),
    )
}

pub(super) fn advice(host: &Host) -> String {
    String::from_utf8_lossy(&run(&mut host.shoal_command(&["status"])).stderr).into_owned()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn binds_are_saved_without_their_cache_to_two_targets() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    let project = Project::new(&host, "shop", PROJECT);
    fs::write(project.dir.join("app.db"), "sqlite").unwrap();
    project.docker("compose up -d db");
    sh(
        &host,
        "exec shop-db-1",
        "echo orders >/data/f; mkdir /data/cache; echo x >/data/cache/f",
    );
    shoal(&host, "backup run shop", 0, &[]);

    let second = world.dir().join("second");
    fs::create_dir(&second).unwrap();
    shoal(
        &host,
        &format!("backup target add second {} --key-file key", second.display()),
        0,
        &[],
    );
    project.edit("compose.yaml", "\"store\"", "\"store,second\"");
    project.docker("compose up -d db");
    shoal(&host, "backup run second/shop", 0, &[]);
    for target in ["store", "second"] {
        assert_eq!(
            saved(&world, &format!("{target}/compose/shop/db")),
            "app.db:sqlite\nf:orders"
        );
    }

    shoal(&host, "data ls", 0, &["no schedule"]);
    fs::remove_dir_all(&second).unwrap();
    sh(&host, "exec shop-db-1", "echo wrong >/data/f");
    shoal(&host, "data restore shop -y", 0, &["trying the target store"]);
    assert_eq!(ok(&host, "exec shop-db-1 cat /data/f"), "orders");

    project.docker("compose stop");
    fs::remove_dir_all(project.dir.join("pg data")).unwrap();
    shoal(&host, "backup run store/shop", 1, &["pg data", "--reset"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_dump_names_the_volumes_that_it_omits_or_saves_them() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    let project = Project::new(&host, "shop", PROJECT);
    project.docker("compose up -d web other");
    sh(
        &host,
        "exec shop-web-1",
        "echo rows >/rows/f; echo photo >/uploads/g",
    );
    shoal(
        &host,
        "backup run shop",
        0,
        &["not backed up: volume shop_uploads", "except for"],
    );
    shoal(&host, "status", 1, &["shoal.backup.scope=all"]);

    project.edit(
        "compose.yaml",
        "shoal.backup.dump",
        "shoal.backup.scope: all, shoal.backup.dump",
    );
    project.docker("compose up -d web");
    shoal(&host, "backup run shop", 0, &[]);
    assert_eq!(
        saved(&world, "store/compose/shop/web"),
        ".dump:rows\nf:rows\ng:photo"
    );
    shoal(&host, "backup restore -o web.sql shop-web-1", 0, &[]);
    assert_eq!(fs::read_to_string(world.dir().join("web.sql")).unwrap(), "rows\n");
    assert!(
        await_source(&host, "shop-web-1", |_| true)
            .subject
            .skipped
            .is_empty()
    );
    has(&advice(&host), "data of shop-other-1 has no backup");

    // A restore does not wait for a hung dump.
    sh(&host, "exec shop-web-1", "rm /rows/f; mkfifo /rows/f");
    let mut client = host.shoal_command(&words("backup run shop")).spawn().unwrap();
    eventually("the dump has begun", LIMIT, || {
        ok(&host, "exec shop-web-1 ps")
            .contains("cat /rows/f")
            .then_some(())
    });
    shoal(&host, "data restore shop-web-1 -y", 0, &[]);
    assert_eq!(ok(&host, "exec shop-web-1 cat /rows/f"), "rows");
    assert!(!client.wait().unwrap().success());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_default_target_saves_a_stack_in_one_run_from_one_point() {
    let mut world = World::new();
    let host = single_host(&mut world);
    ok(&host, &format!("swarm init --advertise-addr {}", host.address));
    add_target(&host, world.dir());
    let folder = world.dir().join("folder");
    fs::create_dir(&folder).unwrap();
    let project = Project::new(&host, "app", &STACK.replace("FOLDER", folder.to_str().unwrap()));
    project.expect(DEPLOY, 0, &[]);
    sh(&host, "exec app_b.1", "echo x >/tmp/f");
    eventually("the data is named", LIMIT, || {
        advice(&host)
            .contains("data of app_a.1, app_b.1, app_c.1 has no backup")
            .then_some(())
    });

    // The first backups start by themselves.
    let tasks = ok(&host, "ps -q");
    shoal(&host, "backup target update --default store", 0, &[]);
    let found = ["a", "b", "c"].map(|name| {
        let source = await_source(&host, &format!("app_{name}.1"), |source| source.last.is_some());
        let path = format!("store/{}", source.repository);
        let listed = restic(&world, &path, "snapshots --json");
        let run = listed
            .split('"')
            .find(|tag| tag.starts_with("run="))
            .unwrap()
            .to_owned();
        let time = |line: &str| {
            line.strip_prefix("log:")
                .unwrap()
                .split(' ')
                .next()
                .unwrap()
                .parse()
                .unwrap()
        };
        let times: Vec<f64> = saved(&world, &path).lines().map(time).collect();
        let live = ok(&host, &format!("exec app_{name}.1 cat /data/log"));
        // The next line may have been read before the freeze, but not the one after it.
        let after = time(&format!("log:{}", live.lines().nth(times.len() + 1).unwrap()));
        (run, times[times.len() - 1], after)
    });
    for (run, last, _) in &found {
        assert!(
            found
                .iter()
                .all(|(other, _, after)| run == other && last <= after),
            "{found:?}"
        );
    }
    assert!(!advice(&host).contains("data of"));
    assert!(!shoal(&host, "backup ls", 0, &[]).contains("app_cache"));
    assert_eq!(ok(&host, "ps -q"), tasks);

    // The tag keeps the last state that has the stack.
    shoal(&host, "backup run cluster", 0, &[]);
    has(&restic(&world, "store/cluster", "snapshots --json"), "stack=app");

    let update = "service update -d app_a --label-add";
    shoal(
        &host,
        &format!("{update} shoal.backup.exclude=/data/log"),
        0,
        &["of /data/log end"],
    );
    shoal(
        &host,
        &format!("{update} shoal.backup=off"),
        0,
        &["set shoal.data=disposable"],
    );
    shoal(
        &host,
        &format!("{update} shoal.data=disposable"),
        0,
        &["default target store end"],
    );
    await_source(&host, "app_a.1", |source| !source.active);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_bind_that_cannot_be_copied_is_named_and_the_rest_is_saved() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    shoal(
        &host,
        "backup target update --default --schedule off store",
        0,
        &[],
    );
    let (root, top) = (ok(&host, "info -f {{.DockerRootDir}}"), world.dir().display());
    let mounts = format!("-v data:/data -v {root}:/host -v {top}/gone:/gone -v {top}/deep:/deep");
    ok(&host, &format!("run -d --name db {mounts} {IMAGE} sleep 999"));
    sh(&host, "exec db", "echo orders >/data/f");
    fs::remove_dir(world.dir().join("gone")).unwrap();
    // Too deep to be read.
    run_ok(
        Command::new("mkdir")
            .arg("-p")
            .arg(format!("{top}/deep{}", "/d".repeat(600))),
    );
    let phrases = [
        "data root",
        "gone does not exist",
        "deep cannot be copied",
        "except for",
    ];
    shoal(&host, "backup run db", 0, &phrases);
    run_ok(Command::new("rm").arg("-r").arg(format!("{top}/deep/d")));
    assert_eq!(saved(&world, "store/containers/db"), "f:orders");
    for list in ["data ls", "backup ls"] {
        shoal(
            &host,
            list,
            0,
            &["partial", &format!("not backed up: host path {top}/gone")],
        );
    }
    await_problem(&host, "db=backup-partial", true);

    ok(&host, "rm -f db");
    ok(
        &host,
        &format!("run -d --name db {mounts} -l shoal.backup.exclude=/host {IMAGE} sleep 999"),
    );
    shoal(&host, "backup run db", 0, &["is excluded"]);
    assert_eq!(
        shoal(&host, "data ls --format {{.Protection}}", 0, &[]),
        "protected"
    );
    await_problem(&host, "db=backup-partial", false);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_subpath_or_an_unmounted_disk_puts_no_other_files_into_a_backup() {
    // The daemon inherits this thread's mount namespace.
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).expect("a mount namespace of its own");
    run_ok(Command::new("mount").args(["--make-rslave", "/"]));
    let mut world = World::new();
    let srv = world.dir().join("srv");
    fs::create_dir(&srv).unwrap();
    fs::write(srv.join("f"), "covered").unwrap();
    let disk = super::substitutes::mount(&srv);
    fs::write(srv.join("f"), "orders").unwrap();
    let mut host = single_host(&mut world);
    add_target(&host, world.dir());
    sh(
        &host,
        &format!("run --rm -v data:/d {IMAGE}"),
        "mkdir /d/own; echo other >/d/tmp; echo own >/d/own/tmp",
    );
    let labels = "-l shoal.backup=store -l shoal.backup.schedule=off -l shoal.backup.exclude=/d/tmp";
    let mounts = format!(
        "--mount src=data,dst=/d,volume-subpath=own -v {}:/srv",
        srv.display()
    );
    ok(&host, &format!("run --name db {labels} {mounts} {IMAGE} true"));
    shoal(&host, "backup run db", 0, &[]);
    assert_eq!(saved(&world, "store/containers/db"), "f:orders\ntmp:other");

    host.crash();
    drop(disk);
    host.start();
    shoal(&host, "backup run db", 1, &["its disk is mounted", "--reset"]);
    shoal(&host, "backup run --reset db", 0, &[]);
    shoal(&host, "backup run db", 0, &[]);
}
