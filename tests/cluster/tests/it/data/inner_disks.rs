//! Restores of a host folder with disks mounted inside.

use super::bad_disks::{SAVED, give_disk};
use super::mishaps::script;
use super::shoal;
use crate::across_nodes::{ok, sh};
use crate::released::commands::await_exec;
use crate::scheduled_backups::{add_target, single_host};
use shoal_tests_cluster::IMAGE;
use shoal_tests_harness::World;

/// One in each directory that a restore treats differently.
const FILES: &str = "/d/db /d/a/f /d/a/media/m /d/a/media/deep/n /d/cache/c";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_folder_is_restored_around_and_onto_its_inner_disks() {
    let mut world = World::new();
    let mut host = single_host(&mut world);
    host.stop();
    // The outer disk is too small for the files of the inner ones, and the data root for their kept versions.
    script(
        &host,
        "mkdir srv; mount -t tmpfs -o size=16M srv srv; mount -t tmpfs -o size=20M own data/volumes",
    );
    for point in ["srv/n/a/media", "srv/n/a/media/deep", "srv/n/cache"] {
        give_disk(&host, point);
    }
    host.start();
    add_target(&host, world.dir());
    let dir = host.dir().display().to_string();
    let options = format!("--stop-signal KILL {SAVED} -l shoal.backup.exclude=/d/cache -v {dir}/srv/n:/d");
    ok(&host, &format!("run -d --name db {options} {IMAGE} sleep 999"));
    let write = |text: &str| sh(&host, "exec db", &format!("printf {text} | tee {FILES}"));
    let read = format!("cat {FILES}");
    let look = || ok(&host, &format!("exec db {read}"));
    let restore = |arguments: &str| {
        let output = shoal(&host, &format!("data restore db {arguments}"), 0, &["To go back"]);
        format!("--version {}", output.rsplit(' ').next().unwrap())
    };
    write("1");
    sh(&host, "exec db", "head -c 17000000 /dev/urandom >/d/a/media/big");
    shoal(&host, "backup run db", 0, &[]);
    write("2");
    sh(
        &host,
        "exec db",
        "chown 70 /d/a /d/a/media; touch /d/a/media/later",
    );

    for (path, expected) in [
        ("/d/a/media/m", "22122"),
        ("/d/a/media", "22112"),
        ("/d/a", "21112"),
        ("--version latest", "11112"),
    ] {
        let kept = restore(path);
        assert_eq!(look(), expected, "{path}");
        if expected == "11112" {
            script(&host, "cd srv/n/a/media; test -s big; test ! -e later");
            shoal(&host, &format!("data restore db {kept} --as {dir}/old"), 0, &[]);
            script(
                &host,
                "for f in db m n; do grep 2 $(find old -type f -name $f) </dev/null; done",
            );
        }
        let replaced = restore(&kept);
        assert_eq!(look(), "22222", "{path}");
        assert_eq!(ok(&host, "exec db stat -c %u /d/a /d/a/media"), "70\n70");
        shoal(&host, &format!("data rm db {replaced}"), 0, &[]);
        script(
            &host,
            "test -z \"$(find srv data/volumes -name '*.until*' -o -name 'new-*')\"",
        );
    }

    let kept = restore("--version latest");
    ok(&host, "stop db");
    script(
        &host,
        "mkdir away; mount --bind srv/n/a/media/deep away; umount srv/n/a/media/deep",
    );
    for arguments in [&kept, "/d/a/media/deep/n", "/d/a"] {
        shoal(
            &host,
            &format!("data restore db {arguments}"),
            1,
            &["mount that disk"],
        );
    }
    script(&host, "mount --bind away srv/n/a/media/deep");
    ok(&host, "start db");
    let replaced = restore(&kept);
    shoal(&host, &format!("data rm db {replaced}"), 0, &[]);

    // The switch stops halfway. After a crash, it waits for the disk instead of writing below its mount point.
    script(&host, "chattr +i srv/n/a/media/deep/n");
    shoal(&host, "data restore db --version latest", 1, &["set aside"]);
    host.kill();
    script(&host, "chattr -i srv/n/a/media/deep/n; umount srv/n/a/media/deep");
    host.start();
    shoal(&host, "start db", 1, &[]);
    script(
        &host,
        "test -z \"$(ls -A srv/n/a/media/deep)\"; mount --bind away srv/n/a/media/deep",
    );
    host.stop();
    host.start();
    await_exec(&host, "db", &read, "11112");
    script(
        &host,
        "grep 2 $(find data/volumes/.kept -type f -name n) </dev/null",
    );
}
