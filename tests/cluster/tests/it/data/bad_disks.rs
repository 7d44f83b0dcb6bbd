//! Restores onto disks that are full or dead, and into folders that are mount points. The tests run the commands that errors name.

use super::mishaps::script;
use super::{DEPLOY, LIMIT, Project, shoal};
use crate::across_nodes::{name, ok, sh, words};
use crate::scheduled_backups::{add_target, single_host};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, run};

pub(super) const SAVED: &str =
    "-l shoal.backup=store -l shoal.backup.schedule=off -l shoal.volumes.max-freeze=1m";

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
  api: {<<: *saved, volumes: ["small:/d"]}
  db: {<<: *saved, volumes: ["data:/d"]}
volumes: {small: , data: }
"#;

/// Moves a directory of the host to a disk of its own, on which root has no reserve.
pub(super) fn give_disk(host: &Host, directory: &str) {
    script(
        host,
        &format!(
            "f=$(mktemp -p .); truncate -s 96M $f; mkdir -p {directory}; mkfs.ext4 -q -m0 -d {directory} $f; mount -o loop $f {directory}"
        ),
    );
}

fn fill_up(host: &Host, file: &str) {
    script(
        host,
        &format!("for size in 1M 1k 1k; do dd if=/dev/zero bs=$size >>{file} 2>&1 || sync -f {file}; done"),
    );
}

/// The command at the end of the line with `phrase`, in the error of a restore that must fail.
#[track_caller]
fn remedy(host: &Host, line: &str, phrase: &str) -> String {
    let output = run(&mut host.shoal_command(&words(line)));
    let text = String::from_utf8_lossy(&output.stderr);
    println!("$ shoal {line}\n{text}");
    let found = text.lines().find(|line| line.contains(phrase)).unwrap();
    found.rsplit_once(": shoal ").unwrap().1.to_owned()
}

/// The first worker has the data, and `directory` on a disk of its own.
fn deploy_shop(workers: usize, directory: &str) -> Cluster {
    let mut c = Cluster::form_with_tool(1, workers, Tool::Restic);
    c.hosts[1].stop();
    give_disk(&c.hosts[1], directory);
    c.hosts[1].start();
    c.await_ready(1 + workers);
    let host = &c.hosts[0];
    let set_others = |availability: &str| {
        for other in &c.hosts[2..] {
            ok(
                host,
                &format!("node update --availability {availability} {}", name(other)),
            );
        }
    };
    set_others("pause");
    add_target(host, c.world.dir());
    Project::new(host, "shop", SHOP).expect(DEPLOY, 0, &[]);
    set_others("active");
    sh(
        host,
        "exec shop_api.1",
        "printf a >/d/f; head -c 2000000 /dev/urandom >/d/big",
    );
    sh(host, "exec shop_db.1", "printf b >/d/f");
    shoal(host, "backup run shop", 0, &[]);
    sh(host, "exec shop_api.1", "rm /d/big; printf x >/d/f");
    c
}

fn read_shop(host: &Host) -> String {
    ["api", "db"]
        .map(|service| ok(host, &format!("exec shop_{service}.1 cat /d/f")))
        .concat()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_is_restored_on_a_completely_full_disk() {
    let c = deploy_shop(1, "data");
    let (host, worker) = (&c.hosts[0], &c.hosts[1]);
    // The node would start no task after this restore.
    fill_up(worker, "data/other");
    let discard = remedy(host, "data restore shop", "DELETE");
    shoal(host, &discard, 1, &["even without the live data"]);
    script(
        worker,
        "grep x data/volumes/shop_small/_data/f; mv data/other data/volumes/shop_data/_data",
    );
    fill_up(worker, "data/volumes/shop_data/_data/other");
    shoal(host, &discard, 0, &[]);
    assert_eq!(read_shop(host), "ab");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_leaves_a_full_disk_on_request() {
    let c = deploy_shop(2, "data");
    let host = &c.hosts[0];
    fill_up(&c.hosts[1], "data/other");
    shoal(
        host,
        &remedy(host, "data restore shop", "another node"),
        0,
        &["To go back"],
    );
    assert_eq!(read_shop(host), "ab");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_leaves_a_dead_disk() {
    for directory in ["data/volumes", "data"] {
        let c = deploy_shop(2, directory);
        let host = &c.hosts[0];
        script(&c.hosts[1], &format!("mount -o remount,abort {directory}"));
        shoal(host, "data restore shop", 0, &["choosing another node"]);
        c.await_running(0, "shop_db", 1, LIMIT);
        assert_eq!(c.spread(0, "shop_db"), [(name(&c.hosts[2]), 1)].into());
        assert_eq!(read_shop(host), "ab");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_container_is_restored_after_a_full_and_a_dead_disk() {
    let mut world = World::new();
    let mut host = single_host(&mut world);
    host.stop();
    give_disk(&host, "data");
    give_disk(&host, "srv");
    host.start();
    add_target(&host, world.dir());
    let mounts = format!("-v data:/v -v {}/srv:/f", host.dir().display());
    ok(
        &host,
        &format!("run -d --name db --stop-signal KILL {SAVED} {mounts} {IMAGE} sleep 999"),
    );
    sh(&host, "exec db", "printf a | tee /v/f >/f/f");
    shoal(&host, "backup run db", 0, &[]);
    sh(&host, "exec db", "printf x | tee /v/f >/f/f");
    fill_up(&host, "data/volumes/data/_data/log");
    fill_up(&host, "srv/log");
    shoal(&host, &remedy(&host, "data restore db", "DELETE"), 0, &[]);
    assert_eq!(ok(&host, "exec db cat /v/f /f/f"), "aa");

    script(&host, "mount -o remount,abort srv");
    let again = remedy(&host, "data restore db", "mount a working disk");
    ok(&host, "stop db");
    script(&host, "umount srv");
    give_disk(&host, "srv");
    shoal(&host, &again, 0, &[]);
    ok(&host, "start db");
    assert_eq!(ok(&host, "exec db cat /v/f /f/f"), "aa");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn containers_do_not_reach_the_kept_versions_of_a_mount_point() {
    let mut world = World::new();
    let mut host = single_host(&mut world);
    host.stop();
    script(
        &host,
        "mkdir srv; mount -t tmpfs -o size=99M srv srv; mount -t tmpfs -o size=20M own data/volumes",
    );
    host.start();
    add_target(&host, world.dir());
    let mounts = format!("-v {}/srv:/d", host.dir().display());
    ok(
        &host,
        &format!("run -d --name db --stop-signal KILL {SAVED} {mounts} {IMAGE} sleep 999"),
    );
    sh(&host, "exec db", "printf saved >/d/f");
    shoal(&host, "backup run db", 0, &[]);
    let restore = |arguments: &str| {
        let output = shoal(&host, &format!("data restore db {arguments}"), 0, &["To go back"]);
        format!("--version {}", output.rsplit(' ').next().unwrap())
    };
    let look = || ok(&host, "exec db stat -c %u:%a /d /d/f") + &ok(&host, "exec db cat /d/f");

    sh(
        &host,
        "exec db",
        "printf live >/d/f; chown -R 70 /d; chmod 750 /d",
    );
    let live = look();
    for part in ["/d/f", "--version latest"] {
        let kept = restore(part);
        assert_eq!(ok(&host, "exec db ls -A /d"), "f");
        assert!(look().ends_with("saved"));
        restore(&kept);
        assert_eq!(ok(&host, "exec db ls -A /d"), "f");
        assert_eq!(look(), live);
    }

    // This one is too large for the disk of the volumes.
    sh(&host, "exec db", "head -c 15000000 /dev/urandom >/d/big");
    let kept = restore("--version latest");
    sh(&host, "exec db", "chown -R 5 /d && rm -rf /d/.shoal-kept/*");
    restore(&kept);
    assert_eq!(look(), live);
    assert_eq!(ok(&host, "exec db ls -A /d"), "big\nf");
}
