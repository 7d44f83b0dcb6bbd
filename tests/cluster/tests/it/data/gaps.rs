//! Data that backups could miss: beside a broken dump, below a lost mount, and in global services.

use super::scope::{advice, restic, saved};
use super::substitutes::mount;
use super::{LIMIT, shoal};
use crate::across_nodes::{has, name, ok, sh};
use crate::conditions::Mounted;
use crate::problems::await_problem;
use crate::scheduled_backups::{add_target, await_source, single_host, snapshots};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, eventually, run_ok};
use std::fs;
use std::path::Path;
use std::process::Command;

const LABELS: &str = "-l shoal.backup=store -l shoal.backup.schedule=off";

/// Daemons inherit this thread's mount namespace.
pub(super) fn unshare_mounts() {
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).expect("a mount namespace of its own");
    run_ok(Command::new("mount").args(["--make-rslave", "/"]));
}

/// A network file system whose server is down.
fn mount_silent_server(point: &Path) -> Mounted {
    let script =
        "exec 3<>/dev/fuse; mount -i -t fuse.sshfs -o fd=3,rootmode=40000,user_id=0,group_id=0 nas: $0";
    run_ok(Command::new("sh").args(["-c", script]).arg(point));
    Mounted(point.into())
}

#[track_caller]
fn await_file(path: &Path) {
    eventually(&format!("{} exists", path.display()), LIMIT, || {
        path.exists().then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_broken_dump_costs_neither_the_files_nor_the_last_dump() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    let labels =
        "-l shoal.backup=store -l shoal.backup.scope=all -l shoal.backup.keep=1 -l shoal.backup.dump=/d/dump";
    ok(
        &host,
        &format!("run -d --name db {labels} -v data:/d {IMAGE} sleep 999"),
    );
    sh(&host, "exec db", "echo seq 20000 >/d/dump; chmod +x /d/dump");
    shoal(&host, "backup run db", 0, &[]);
    let whole = snapshots(&host, "db").remove(0);

    sh(&host, "exec db", "echo false >/d/dump");
    for text in ["first", "second"] {
        sh(&host, "exec db", &format!("echo {text} >/d/f"));
        shoal(
            &host,
            "backup run db",
            1,
            &["only its files were saved", "exited with code 1"],
        );
    }
    assert_eq!(saved(&world, "store/containers/db"), "dump:false\nf:second");
    has(
        &restic(&world, "store/containers/db", "snapshots latest --json"),
        "lacks=the dump",
    );
    await_problem(&host, "db=backup-failed", true);
    shoal(&host, "data restore db -o db.sql", 1, &["lacks the dump"]);
    shoal(
        &host,
        &format!("data restore db --version {whole} -o db.sql"),
        0,
        &[],
    );
    assert!(
        fs::read_to_string(world.dir().join("db.sql"))
            .unwrap()
            .ends_with("\n20000\n")
    );

    // A retry makes no further snapshot without the dump.
    let before = snapshots(&host, "db");
    assert_eq!(before.len(), 2);
    let source = await_source(&host, "db", |source| {
        source.failure.as_ref().is_some_and(|failure| failure.count > 2)
    });
    assert!(source.shrunk.is_empty());
    assert_eq!(snapshots(&host, "db"), before);

    sh(&host, "exec db", "echo seq 20000 >/d/dump");
    shoal(&host, "backup run db", 0, &[]);
    await_problem(&host, "db=backup-failed", false);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_container_without_a_disk_in_its_folder_is_not_backed_up() {
    unshare_mounts();
    let mut world = World::new();
    let (app, rows) = (world.dir().join("app"), world.dir().join("rows"));
    fs::create_dir_all(app.join("uploads")).unwrap();
    fs::create_dir(&rows).unwrap();
    let disks = [mount(&app.join("uploads")), mount(&rows)];
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    for (name, folder, dump) in [("web", &app, ""), ("db", &rows, "-l shoal.backup.dump=date")] {
        let options = format!(
            "--name {name} --stop-signal KILL {LABELS} -v {}:/d {dump}",
            folder.display()
        );
        ok(&host, &format!("run -d {} {IMAGE} sleep 999", options.trim()));
        shoal(&host, &format!("backup run {name}"), 0, &[]);
    }
    ok(&host, "stop web db");
    drop(disks);
    ok(&host, "start web db");
    for (name, point) in [("web", "app/uploads has changed"), ("db", "rows has changed")] {
        sh(&host, &format!("exec {name}"), "echo new >/d/f");
        shoal(&host, &format!("backup run {name}"), 1, &[point, "--reset"]);
        shoal(&host, &format!("backup run --reset {name}"), 0, &[]);
        shoal(&host, &format!("backup run {name}"), 0, &[]);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restart_policy_waits_for_the_disk_of_a_folder() {
    unshare_mounts();
    let mut world = World::new();
    let point = world.dir().join("mnt");
    fs::create_dir(&point).unwrap();
    let disk = mount(&point);
    let mut host = single_host(&mut world);
    add_target(&host, world.dir());
    for (name, labels) in [("saved", LABELS), ("plain", "-l a")] {
        let run = format!(
            "run -d --name {name} --restart always --stop-signal KILL {labels} -v {}/{name}:/d {IMAGE}",
            point.display()
        );
        sh(&host, &run, "touch /d/started; exec sleep 999");
        await_file(&point.join(name).join("started"));
    }
    shoal(&host, "backup run saved", 0, &[]);

    host.crash();
    fs::remove_file(point.join("plain/started")).unwrap();
    drop(disk);
    host.start();
    for name in ["saved", "plain"] {
        eventually("the container waits", LIMIT, || {
            assert!(!point.join(name).exists(), "{name} has started without its disk");
            let error = ok(&host, &format!("inspect --format {{{{.State.Error}}}} {name}"));
            error.contains("has lost its disk").then_some(())
        });
    }
    shoal(&host, "status", 1, &["plain", "saved"]);
    ok(&host, "restart saved");
    await_file(&point.join("saved/started"));
    await_problem(&host, "saved=data-missing", true);

    let _disk = mount(&point);
    await_file(&point.join("plain/started"));
    ok(&host, "restart saved");
    await_problem(&host, "saved=data-missing", false);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_waits_for_an_inner_disk_and_a_network_mount() {
    unshare_mounts();
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let [app, nas] = ["app", "nas"].map(|name| host.dir().join(name));
    let (uploads, used, released) = (app.join("uploads"), nas.join("used"), nas.join("released"));
    for folder in [&uploads, &used, &released] {
        fs::create_dir_all(folder).unwrap();
    }
    let disks = [mount(&uploads), mount_silent_server(&nas)];
    let services = [("inner", &app, 1), ("used", &used, 0), ("released", &released, 0)];
    for (name, folder, replicas) in services {
        let create = format!(
            "service create -d --no-resolve-image --name {name} --replicas {replicas} -l shoal.volumes.affinity=strict \
             --restart-delay 200ms --stop-signal KILL --mount type=bind,src={},dst=/d {IMAGE}",
            folder.display()
        );
        sh(host, &create, "touch /d/started; exec sleep 999");
    }
    await_file(&app.join("started"));
    shoal(host, "service scale inner=0", 0, &[]);
    fs::remove_file(app.join("started")).unwrap();

    drop(disks);
    shoal(host, "service scale -d inner=1 used=1 released=1", 0, &[]);
    for (service, folder, _) in services {
        await_problem(host, &format!("{service}=data-missing"), true);
        assert!(!folder.join("started").exists());
        let verb = if service == "released" { "release" } else { "use" };
        shoal(
            host,
            &format!("volume {verb} {}/{}", name(host), folder.display()),
            0,
            &[],
        );
        await_file(&folder.join("started"));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_global_service_is_saved_and_restored_on_each_node() {
    let c = Cluster::form_with_tool(1, 1, Tool::Restic);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    // The hosts of a test share their files, so only one service can have a folder.
    let folder = c.world.dir().join("state");
    fs::create_dir(&folder).unwrap();
    fs::write(folder.join("f"), "positions").unwrap();
    let create = "service create -d --no-resolve-image --mode global --stop-signal KILL";
    ok(
        manager,
        &format!("{create} --name agent --mount src=own,dst=/d {IMAGE} sleep 999"),
    );
    let mounts = format!(
        "--mount type=bind,src={},dst=/d --mount type=bind,src=/dev/null,dst=/null",
        folder.display()
    );
    ok(
        manager,
        &format!("{create} --name files --constraint node.role==worker {mounts} {IMAGE} sleep 999"),
    );
    let exec = |host: &Host| {
        let id = eventually("the agent runs", LIMIT, || {
            Some(ok(host, "ps -q -f name=agent")).filter(|id| !id.is_empty())
        });
        format!("exec {id}")
    };
    let write = |host: &Host, text: &str| sh(host, &exec(host), &format!("echo {text} >/d/f"));
    let read = |host: &Host| ok(host, &format!("{} cat /d/f", exec(host)));
    write(manager, "one");
    write(worker, "two");
    let (second, files) = (
        format!("agent.{}", name(worker)),
        format!("files.{}", name(worker)),
    );
    eventually("the data is named", LIMIT, || {
        advice(manager)
            .contains(&format!("{second}, {files} has no backup"))
            .then_some(())
    });
    shoal(manager, "doctor --cluster", 0, &[&files]);

    add_target(manager, c.world.dir());
    shoal(
        manager,
        "backup target update --default --schedule off store",
        0,
        &[],
    );
    shoal(
        manager,
        "service update -d --label-add shoal.backup=store files",
        0,
        &[],
    );
    shoal(manager, "backup run", 0, &[]);
    assert_eq!(
        shoal(manager, "data ls --format {{.Protection}}", 0, &[]),
        ["protected"; 3].join("\n")
    );
    assert_eq!(saved(&c.world, &format!("store/services/{second}")), "f:two");

    write(manager, "later");
    write(worker, "wrong");
    shoal(
        manager,
        &format!("data restore {second} -y"),
        0,
        &["The replaced data is kept"],
    );
    assert_eq!([read(manager), read(worker)], ["later", "two"]);
    fs::write(folder.join("f"), "wrong").unwrap();
    for service in ["agent", "files"] {
        shoal(manager, &format!("data restore {service} -y"), 0, &[]);
    }
    assert_eq!([read(manager), read(worker)], ["one", "two"]);
    assert_eq!(fs::read_to_string(folder.join("f")).unwrap(), "positions");
    shoal(manager, &format!("data restore {files} /d/f -o out.txt"), 0, &[]);
    assert_eq!(
        fs::read_to_string(c.world.dir().join("out.txt")).unwrap(),
        "positions"
    );
    shoal(manager, "backup run", 0, &[]);
}
