//! Restores on hosts that have further disks, were reverted or were replaced.

use super::gaps::unshare_mounts;
use super::mishaps::script;
use super::owners::add_default_target;
use super::shoal;
use crate::across_nodes::{ok, sh};
use crate::conditions::Mounted;
use crate::scheduled_backups::single_host;
use shoal_tests_cluster::IMAGE;
use shoal_tests_harness::World;

#[test]
#[ignore = "slow: tests/run long data"]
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
#[ignore = "slow: tests/run long data"]
fn a_reverted_server_supersedes_none_of_its_later_snapshots() {
    let mut world = World::new();
    let mut host = single_host(&mut world);
    add_default_target(&host, &world);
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
