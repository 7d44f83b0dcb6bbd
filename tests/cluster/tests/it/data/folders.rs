//! Host folders whose disk is absent or dead, or that were recreated, and restores that cannot bring everything back.

use super::bad_disks::{SAVED, give_disk};
use super::mishaps::script;
use super::{DEPLOY, Project, empty_host, shoal};
use crate::across_nodes::{ok, sh};
use crate::scheduled_backups::{add_target, single_host};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World};

/// Starts the container `db` with `srv` at /d, and backs up the file /d/media/f.
fn back_up_folder(host: &Host, world: &World, options: &str) {
    add_target(host, world.dir());
    let options = format!("--stop-signal KILL {options} -v {}/srv:/d", host.dir().display());
    ok(host, &format!("run -d --name db {options} {IMAGE} sleep 999"));
    sh(host, "exec db", "mkdir -p /d/media; printf saved >/d/media/f");
    shoal(host, "backup run db", 0, &[]);
}

fn host_with_inner_disk(world: &mut World) -> Host {
    let mut host = single_host(world);
    host.stop();
    script(&host, "mount -t tmpfs -o size=20M own data/volumes");
    give_disk(&host, "srv/media");
    host.start();
    back_up_folder(&host, world, SAVED);
    host
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_whole_restore_needs_the_inner_disk() {
    let mut world = World::new();
    let host = host_with_inner_disk(&mut world);
    ok(&host, "stop db");
    script(&host, "umount srv/media");
    shoal(&host, "data restore db", 1, &["srv/media: mount that disk"]);
    script(&host, "test -z \"$(ls -A srv/media)\"");
    give_disk(&host, "srv/media");
    shoal(&host, "data restore db", 0, &[]);
    script(&host, "grep saved srv/media/f");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn containers_do_not_reach_a_kept_version_on_an_inner_disk() {
    let mut world = World::new();
    let host = host_with_inner_disk(&mut world);
    // It is too large for the disk of the volumes.
    sh(&host, "exec db", "head -c 15000000 /dev/urandom >/d/media/big");
    let output = shoal(&host, "data restore db", 0, &["To go back"]);
    script(&host, "test -s srv/media/.shoal-kept/*/big");
    assert_eq!(ok(&host, "exec db find /d -name big"), "");
    sh(&host, "exec db", "rm -rf /d/media/.shoal-kept/*");
    let kept = output.rsplit(' ').next().unwrap();
    shoal(&host, &format!("data restore db --version {kept}"), 0, &[]);
    ok(&host, "exec db test -s /d/media/big");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_container_without_its_disk_is_not_listed_as_protected() {
    let mut world = World::new();
    let host = host_with_inner_disk(&mut world);
    shoal(&host, "data ls", 0, &[" protected"]);
    ok(&host, "stop db");
    script(&host, "umount srv/media");
    ok(&host, "start db");
    shoal(&host, "data ls", 0, &[" stale", "a mount has changed"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_dead_disk_with_a_stacks_folder_is_named() {
    let mut c = Cluster::form(1, 0);
    c.hosts[0].stop();
    give_disk(&c.hosts[0], "srv");
    give_disk(&c.hosts[0], "srv/media");
    c.hosts[0].start();
    c.await_ready(1);
    let (host, dir) = (&c.hosts[0], c.hosts[0].dir().display());
    let file = format!(
        "services: {{db: {{image: IMAGE, command: sleep 999, stop_signal: SIGKILL, volumes: ['{dir}/srv:/d']}}}}"
    );
    Project::new(host, "shop", &file).expect(DEPLOY, 0, &[]);
    shoal(host, "status", 0, &[]);
    script(host, "mount -o remount,abort srv/media");
    shoal(
        host,
        "status",
        1,
        &["Disk failed", &format!("at {dir}/srv/media")],
    );
    script(host, "mount -o remount,abort srv");
    shoal(host, "status", 1, &[&format!("at {dir}/srv, ")]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_recreated_folder_expires_no_earlier_snapshot() {
    let mut world = World::new();
    let host = single_host(&mut world);
    back_up_folder(&host, &world, &format!("{SAVED} -l shoal.backup.keep=1"));
    ok(&host, "stop db");
    script(&host, "rm -r srv; mkdir -p srv/media; printf other >srv/media/f");
    ok(&host, "start db");
    for _ in 0..2 {
        shoal(&host, "backup run db", 0, &["was recreated since snapshot"]);
    }
    let status = shoal(&host, "status", 1, &["Folder recreated"]);
    let id = &status.split_once("--version ").unwrap().1[..8];
    shoal(&host, &format!("data restore db --version {id}"), 0, &[]);
    assert_eq!(ok(&host, "exec db cat /d/media/f"), "saved");
    // A restore replaces the folder too, but on request.
    shoal(&host, "backup run db", 0, &[]);
    shoal(&host, "status", 0, &[]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_without_an_anonymous_volume_fails_unless_that_is_accepted() {
    let mut world = World::new();
    let host = single_host(&mut world);
    back_up_folder(&host, &world, &format!("{SAVED} -v /state"));
    script(&host, "printf later >srv/media/f");
    shoal(
        &host,
        "data restore db",
        1,
        &["is restored without", "/state", "To go back"],
    );
    assert_eq!(ok(&host, "exec db cat /d/media/f"), "saved");
    shoal(&host, "data restore db /d/media/f", 0, &[]);

    let options = format!("{SAVED} -l shoal.volumes.allow-partial=true -v files:/d -v /state");
    ok(
        &host,
        &format!("run -d --name web --stop-signal KILL {options} {IMAGE} sleep 999"),
    );
    shoal(&host, "backup run web", 0, &[]);
    shoal(&host, "data restore web", 0, &[]);

    shoal(&host, "backup target update --default store", 0, &[]);
    for (name, label, status) in [("plain", "a=b", 1), ("cache", "shoal.backup.exclude=/state", 0)] {
        let options = format!("--name {name} --stop-signal KILL -l {label} -v {name}:/d -v /state");
        ok(&host, &format!("run -d {options} {IMAGE} sleep 999"));
        shoal(&host, &format!("backup run {name}"), 0, &[]);
        shoal(&host, &format!("data restore {name}"), status, &["Restored"]);
    }
}

/// Loses the manager after a backup of the stack `shop`, which has a volume and a folder on the worker. The third host is the new manager.
fn recover_folder_and_volume() -> Cluster {
    let mut c = Cluster::form_with_tool(1, 1, Tool::Restic);
    let target = format!("{} --key-file key", c.world.dir().join("target").display());
    let (old, worker) = (&c.hosts[0], &c.hosts[1]);
    shoal(old, &format!("backup target add --default safe {target}"), 0, &[]);
    script(worker, "mkdir srv");
    let file = format!(
        "services: {{db: {{image: IMAGE, command: sleep 999, stop_signal: SIGKILL, volumes: ['data:/v', '{}/srv:/d'], \
         deploy: {{placement: {{constraints: [node.role==worker]}}}}}}}}\nvolumes: {{data: }}",
        worker.dir().display()
    );
    Project::new(old, "shop", &file).expect(DEPLOY, 0, &[]);
    sh(old, "exec shop_db.1", "printf saved | tee /v/f >/d/f");
    shoal(old, "backup run", 0, &[]);
    c.hosts[0].crash();
    let manager = empty_host(&mut c.world, "new");
    shoal(&manager, &format!("backup recover {target}"), 0, &["db.1"]);
    ok(&c.hosts[1], "swarm leave");
    c.hosts.push(manager);
    c
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_that_was_removed_after_a_recovery_is_not_restored() {
    let c = recover_folder_and_volume();
    let manager = &c.hosts[2];
    ok(manager, "stack rm shop");
    shoal(
        manager,
        "backup restore --all",
        0,
        &["skipped", "Nothing to restore"],
    );
}
