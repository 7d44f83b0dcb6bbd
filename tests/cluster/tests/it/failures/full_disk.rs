//! A daemon whose data root runs out of blocks or inodes.

use crate::across_nodes::{has, ok, words};
use crate::build_cache::{Door, build};
use crate::compose::{DEPLOY, Project};
use crate::conditions::{Mounted, await_listed};
use crate::image_deltas::write_noise;
use crate::image_versions::SOON;
use crate::images::{LOCAL, await_all, global, id};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Guests, Host, Registry, eventually, run_ok};
use std::fs::{self, File};
use std::io::{ErrorKind, Read, copy, repeat};
use std::process::Command;

fn move_to_small_disk(host: &mut Host) -> Mounted {
    move_to_disk(host, 128)
}

pub(super) fn move_to_disk(host: &mut Host, megabytes: u32) -> Mounted {
    host.stop();
    let (root, old) = (host.data_root(), host.dir().join("old"));
    fs::rename(&root, &old).unwrap();
    // The reserve has the size for the larger disk.
    let _ = fs::remove_dir_all(old.join("reserve"));
    fs::create_dir(&root).unwrap();
    run_ok(
        Command::new("mount")
            .args(words(&format!(
                "-t tmpfs -o size={megabytes}m,nr_inodes=4000 tmpfs"
            )))
            .arg(&root),
    );
    let disk = Mounted(root);
    run_ok(Command::new("cp").arg("-aT").args([&old, &disk.0]));
    fs::create_dir(disk.0.join("filler")).unwrap();
    host.start();
    disk
}

pub(super) fn fill(disk: &Mounted) {
    let directory = disk.0.join("filler");
    let mut blocks = File::options()
        .create(true)
        .append(true)
        .open(directory.join("blocks"))
        .unwrap();
    assert_eq!(
        copy(&mut repeat(1), &mut blocks).unwrap_err().kind(),
        ErrorKind::StorageFull
    );
    assert!((0..4000).any(|number| File::create(directory.join(number.to_string())).is_err()));
}

fn leave_free(disk: &Mounted, bytes: u64) {
    let free = run_ok(Command::new("df").args(words("-B1 --output=avail")).arg(&disk.0));
    let free: u64 = free.split_whitespace().last().unwrap().parse().unwrap();
    let mut blocks = File::create(disk.0.join("filler/blocks")).unwrap();
    copy(&mut repeat(1).take(free - bytes), &mut blocks).unwrap();
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_daemon_starts_and_frees_space_on_a_full_disk() {
    let mut c = Cluster::form(1, 1);
    for index in [1, 0] {
        let host = &mut c.hosts[index];
        let disk = move_to_small_disk(host);
        ok(host, "network create spare");
        ok(
            host,
            &format!("run -d --name running -v data:/data {IMAGE} sleep 1000"),
        );
        ok(host, &format!("run -v /anonymous {IMAGE} true"));
        ok(host, "commit running copy");
        host.stop();
        fill(&disk);
        host.start();
        if index == 1 {
            await_listed(&c.hosts[0], "disk-full", true);
        }
        let host = &mut c.hosts[index];
        for command in [
            "rmi copy",
            "rm -f running",
            "volume rm data",
            "container prune -f",
            "image prune -af",
            "system prune -af --volumes",
        ] {
            fill(&disk);
            ok(host, command);
        }
        if index == 0 {
            // No manager can say whether a service needs this image, and no registry has it.
            assert_eq!(ok(host, "images -q").lines().count(), 1);
            fill(&disk);
            ok(host, &format!("rmi -f {IMAGE}"));
        }
        host.kill();
        fill(&disk);
        host.start();
        for list in ["ps -aq", "images -q", "volume ls -q", "network ls -qf name=spare"] {
            assert_eq!(ok(host, list), "", "{list}");
        }
        host.kill();
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_replica_restarts_on_its_only_node_despite_disk_full() {
    let mut c = Cluster::form(1, 1);
    let disk = move_to_small_disk(&mut c.hosts[1]);
    c.await_ready(2);
    c.sleepers(0, "db", 1, &["--constraint", "node.role==worker"]);
    leave_free(&disk, 1 << 20);
    await_listed(&c.hosts[0], "disk-full", true);
    let worker = &c.hosts[1];
    let old = ok(worker, "ps -q");
    ok(worker, &format!("kill {old}"));
    eventually("another task runs", SOON, || {
        Some(ok(worker, "ps -q")).filter(|new| !new.is_empty() && *new != old)
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_task_names_the_disk_that_cannot_take_its_image() {
    let mut c = Cluster::form(1, 1);
    let disk = move_to_small_disk(&mut c.hosts[1]);
    c.await_ready(2);
    // More than the condition `disk-full` needs to end, or the worker might get no further task.
    leave_free(&disk, 12 << 20);
    let manager = &c.hosts[0];
    write_noise(&c, "noise", 16 << 20);
    build(manager, Door::Classic, &[], "COPY . /app");
    global(&c, 0, "web", LOCAL, &["--no-resolve-image"]);
    let errors = eventually("the worker's task is rejected", SOON, || {
        let errors = ok(manager, "service ps --no-trunc --format {{.Error}} web");
        errors.to_lowercase().contains("no space left").then_some(errors)
    });
    has(&errors, "could not store image");

    fs::remove_dir_all(disk.0.join("filler")).unwrap();
    await_all(&c, "web", &id(manager, LOCAL));
}

const TWO_STAGES: &str = r#"
services:
  web:
    build: {dockerfile_inline: "FROM AT/tool AS tool\nFROM AT/mine AS mine\nFROM AT/runtime\nCOPY --from=tool /tool /\nCOPY --from=mine /mine /"}
    command: sleep 999
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 100ms}}
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_nearly_full_disk_loses_only_the_unneeded_base_that_a_deploy_pulled() {
    let mut c = Cluster::form_with(1, 0, r#"{"image-gc-spare": 1, "image-gc-every": 1}"#);
    // A build needs 256 MiB.
    let disk = move_to_disk(&mut c.hosts[0], 400);
    c.await_ready(1);
    let host = &c.hosts[0];
    let registry = Registry::start(Guests::Everybody, |program| host.command(program));
    let at = &registry.host;
    let names = ["tool", "mine", "runtime"];
    for name in names {
        ok(host, &format!("run --name {name} {IMAGE} touch /{name}"));
        ok(host, &format!("commit {name} {at}/{name}"));
        ok(host, &format!("push {at}/{name}"));
        ok(host, &format!("rm {name}"));
        ok(host, &format!("rmi {at}/{name}"));
    }
    ok(host, &format!("pull {at}/mine"));
    Project::new(host, "app", &TWO_STAGES.replace("AT/", &format!("{at}/"))).expect(DEPLOY, 0, &[]);
    let present = || {
        let listed = ok(host, "images -a --format {{.Repository}}");
        names.map(|name| listed.contains(&format!("{at}/{name}")))
    };
    let several_checks = std::time::Duration::from_secs(4);
    std::thread::sleep(several_checks);
    assert_eq!(present(), [true; 3]);
    leave_free(&disk, 40 << 20);
    eventually("the tool's image is removed", SOON, || {
        (!present()[0]).then_some(())
    });
    std::thread::sleep(several_checks);
    assert_eq!(present(), [false, true, true]);
}
