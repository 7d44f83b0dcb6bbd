//! Restores on hosts that have further disks, were reverted or were replaced.

use super::gaps::unshare_mounts;
use super::mishaps::script;
use super::owners::add_default_target;
use super::{DEPLOY, LIMIT, Project, empty_host, shoal};
use crate::across_nodes::{ok, sh, words};
use crate::conditions::Mounted;
use crate::released::commands::await_exec;
use crate::scheduled_backups::single_host;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, eventually};

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_volume_on_its_own_disk_is_restored_there() {
    unshare_mounts();
    let mut world = World::new();
    let host = &single_host(&mut world);
    add_default_target(host, &world);
    script(host, "mkdir disk; mount -t tmpfs disk disk");
    let _disk = Mounted(host.dir().join("disk"));
    for (name, point) in [("linked", None), ("files", Some("_data")), ("whole", Some(""))] {
        ok(host, &format!("volume create {name}"));
        let volume = format!("data/volumes/{name}");
        let attach = match point {
            Some(point) => format!("mount --bind disk/{name}/{point} {volume}/{point}"),
            None => format!("rmdir {volume}/_data; ln -s $PWD/disk/{name}/_data {volume}/"),
        };
        script(host, &format!("cp -a {volume} disk/; {attach}"));
        let _mount = point.map(|point| Mounted(host.dir().join(&volume).join(point)));
        let exec = format!("exec {name}-db");
        let expect = |text: &str| {
            assert_eq!(ok(host, &format!("{exec} cat /d/f")), text);
            script(host, &format!("grep {text} disk/{name}/_data/f"));
        };
        ok(
            host,
            &format!("run -d --name {name}-db --stop-signal KILL -v {name}:/d {IMAGE} sleep 999"),
        );
        sh(host, &exec, "echo saved >/d/f");
        shoal(host, &format!("backup run {name}-db"), 0, &[]);
        shoal(
            host,
            &format!("volume backup --live -o {name}.tar {name}"),
            0,
            &[],
        );
        sh(host, &exec, "echo later >/d/f");
        let summary = shoal(host, &format!("data restore {name}-db"), 0, &[]);
        expect("saved");
        shoal(host, summary.rsplit_once(": shoal ").expect(&summary).1, 0, &[]);
        expect("later");

        ok(host, &format!("stop {name}-db"));
        shoal(
            host,
            &format!("volume restore --force -i {name}.tar {name}"),
            0,
            &[],
        );
        ok(host, &format!("start {name}-db"));
        expect("saved");
        shoal(host, &format!("backup run {name}-db"), 0, &[]);
        ok(host, &format!("rm -f {name}-db"));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reverted_server_supersedes_none_of_its_later_snapshots() {
    let mut world = World::new();
    let mut host = single_host(&mut world);
    add_default_target(&host, &world);
    let second = format!("--schedule off --key-file key nas {}/nas", world.dir().display());
    shoal(&host, &format!("backup target add --default {second}"), 0, &[]);
    let names = ["restored", "accepted"];
    for name in names {
        ok(
            &host,
            &format!("create --name {name} -v {name}:/d {IMAGE} sleep 999"),
        );
    }
    for (day, change) in [
        ("monday", "cp -ax data image"),
        ("friday", "mv data lost; mv image data"),
    ] {
        for name in names {
            script(&host, &format!("echo {day} >data/volumes/{name}/_data/f"));
        }
        shoal(&host, "backup run", 0, &[]);
        host.stop();
        script(&host, change);
        host.start();
    }
    for name in names {
        shoal(&host, &format!("backup run {name}"), 1, &["a later backup"]);
    }
    shoal(&host, "status", 1, &["shoal data restore restored"]);
    shoal(&host, "data restore restored", 0, &[]);
    script(&host, "grep friday data/volumes/restored/_data/f");
    shoal(&host, "backup run --reset accepted", 0, &[]);
    host.stop();
    host.start();
    shoal(&host, "backup run", 0, &[]);
    shoal(&host, "data restore accepted", 0, &[]);
    script(&host, "grep monday data/volumes/accepted/_data/f");
}

const BLOG: &str = r#"
services:
  db: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, volumes: ["./data:/d"]}
  web: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, depends_on: [db]}
"#;

/// Backs the cluster's only host up, loses it, and recovers the state on a new one.
fn replace_host(c: &mut Cluster) -> Host {
    let old = &mut c.hosts[0];
    sh(old, "exec blog_db.1", "echo rows >/d/f");
    add_default_target(old, &c.world);
    shoal(old, "backup run", 0, &[]);
    old.crash();
    // Test hosts share one file system.
    script(old, "rm -rf projects/blog/data");
    let new = empty_host(&mut c.world, "new");
    shoal(
        &new,
        &format!("backup recover --key-file key {}/store", c.world.dir().display()),
        0,
        &[],
    );
    new
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_project_that_became_a_stack_in_place_is_recovered() {
    for restore in ["backup restore --all", "data restore blog"] {
        let mut c = Cluster::form_with_tool(1, 0, Tool::Restic);
        let file = BLOG.replace("depends_on: [db]", "ports: ['127.0.0.1:3000:3000']");
        let project = Project::new(&c.hosts[0], "blog", &file);
        project.docker("compose up -d");
        project.docker("exec blog-db-1 touch /d/f");
        project.docker("compose down");
        project.expect(DEPLOY, 0, &["is used in place"]);
        let new = &replace_host(&mut c);
        shoal(new, restore, 0, &[]);
        await_exec(new, "blog_db.1", "cat /d/f", "rows");
        await_exec(new, "blog_web.1", "echo up", "up");
        Project::new(new, "blog", &file).expect(DEPLOY, 0, &[]);
        await_exec(new, "blog_db.1", "cat /d/f", "rows");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_earlier_rollback_holds_no_service_after_a_recovery() {
    let mut c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let project = Project::new(&c.hosts[0], "blog", BLOG);
    project.expect(DEPLOY, 0, &[]);
    project.edit("compose.yaml", "db: {", "db: {environment: [VERSION=2], ");
    project.expect(DEPLOY, 0, &[]);
    project.expect("rollback", 0, &[]);
    let new = &replace_host(&mut c);
    shoal(new, "backup restore --all", 0, &[]);
    await_exec(new, "blog_db.1", "cat /d/f", "rows");
    await_exec(new, "blog_web.1", "echo up", "up");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_recovery_during_a_paused_update_starts_the_working_version() {
    for restore in ["backup restore --all", "data restore blog"] {
        let mut c = Cluster::form_with_tool(1, 0, Tool::Restic);
        let host = &c.hosts[0];
        Project::new(host, "blog", BLOG).expect(DEPLOY, 0, &[]);
        let update = "service update --mount-add type=bind,src=/dev/missing,dst=/m,readonly blog_db";
        shoal(host, update, 1, &["paused"]);
        let new = &replace_host(&mut c);
        shoal(new, restore, 0, &[]);
        await_exec(new, "blog_db.1", "cat /d/f", "rows");
        await_exec(new, "blog_web.1", "echo up", "up");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_recovery_during_a_stuck_update_starts_the_working_version() {
    let mut c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    Project::new(host, "blog", BLOG).expect(DEPLOY, 0, &[]);
    ok(host, "service update -d --reserve-cpu 9999 blog_db");
    let new = &replace_host(&mut c);
    shoal(new, "backup restore --all", 0, &[]);
    await_exec(new, "blog_db.1", "cat /d/f", "rows");
    await_exec(new, "blog_web.1", "echo up", "up");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_fails_if_the_service_rejects_the_data() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    add_default_target(host, &c.world);
    let create = format!(
        "service create --no-resolve-image --name db --restart-delay 300ms --stop-signal KILL --mount src=data,dst=/d {IMAGE}"
    );
    sh(
        host,
        &create,
        "[ -e /d/old-format ] || exec sleep 999; sleep 0.5; false",
    );
    ok(host, "exec db.1 touch /d/old-format");
    shoal(host, "backup run db", 0, &[]);
    ok(host, "exec db.1 mv /d/old-format /d/new-format");
    shoal(host, "data restore db", 1, &["db has not started", "To go back"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_recovered_host_stays_append_only_and_names_other_targets() {
    let mut world = World::new();
    let (old, new) = (&single_host(&mut world), &single_host(&mut world));
    let target = |name: &str| format!("--key-file key {}/{name}", world.dir().display());
    for name in ["safe", "nas"] {
        shoal(
            old,
            &format!("backup target add --append-only {name} {}", target(name)),
            0,
            &[],
        );
    }
    shoal(old, "backup run", 0, &[]);
    shoal(
        new,
        &format!("backup recover {}", target("safe")),
        0,
        &["target nas is not recovered"],
    );
    shoal(new, "backup target ls --format {{.AppendOnly}}", 0, &["true"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn without_managers_no_replica_starts_on_an_unmounted_disk() {
    unshare_mounts();
    let mut c = Cluster::form(1, 1);
    script(
        &c.hosts[1],
        "mkdir point; truncate -s 16M image; mkfs.ext4 -q image",
    );
    let mount = "mount -o loop image point";
    script(&c.hosts[1], mount);
    let point = Mounted(c.hosts[1].dir().join("point"));
    let options = format!(
        "--constraint node.role==worker -l shoal.volumes.affinity=strict --mount type=bind,src={},dst=/d \
         --mount src=empty,dst=/empty --mount dst=/anonymous \
         --mount src=cache,dst=/cache,volume-opt=type=tmpfs,volume-opt=device=tmpfs",
        point.0.display()
    );
    c.sleepers(0, "db", 1, &words(&options));
    let _cache = Mounted(c.hosts[1].data_root().join("volumes/cache/_data"));
    sh(&c.hosts[0], "exec db.1", "echo rows >/d/f");
    c.hosts[0].crash();
    let host = &mut c.hosts[1];
    host.shut_down();
    script(host, "umount point");
    host.start();
    let start = |status, phrases: &[&str]| {
        eventually("the replica waits", LIMIT, || {
            host.api("GET", "/info", None)
                .text()
                .contains("start-replicas db")
                .then_some(())
        });
        shoal(host, "swarm start-replicas -f db", status, phrases);
    };
    start(1, &["is missing on this node", "mount its disk"]);
    script(host, mount);
    start(0, &[]);
    await_exec(host, &ok(host, "ps -q"), "cat /d/f", "rows");
    host.shut_down();
}
