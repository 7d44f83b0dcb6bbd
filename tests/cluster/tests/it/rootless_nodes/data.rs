//! Volumes and images on their way between a node with root and a rootless one.

use super::mixed;
use crate::across_nodes::{LIMIT, has, ok, sh, words};
use crate::replica_move::{files, shoal};
use crate::scheduled_backups::{add_target, refused};
use crate::standby::{await_point, await_status, lose_host, promote_to};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, run_ok};
use std::os::unix::fs::{MetadataExt, chown};

const FILL: &str = "cd /data; mkdir d; touch root d/f last; ln -s f d/l; chown -h 7:8 d/l; chown 999:998 . d d/f; \
                    chown 65535:65534 last; chmod 700 d; chmod 4750 d/f";

fn in_volume(host: &Host, script: &str) -> String {
    sh(host, &format!("run --rm -v data:/data {IMAGE}"), script)
}

fn owners(host: &Host) -> String {
    in_volume(host, "find /data | sort | xargs stat -c '%n %u:%g %a'")
}

/// Starts `db` on a node with root, and returns the owners of its files.
fn create_db(c: &Cluster, home: usize, options: &str) -> String {
    ok(&c.hosts[0], "node update --availability pause host2");
    // Health checks are execs, after which the shim must still be able to start the watchdog for a freeze.
    let options = format!(
        "--mount src=data,dst=/data --update-monitor 100ms --health-cmd true --health-interval 500ms {options}"
    );
    c.sleepers(0, "db", 1, &words(options.trim_end()));
    in_volume(&c.hosts[home], FILL);
    let original = owners(&c.hosts[home]);
    ok(&c.hosts[0], "node update --availability active host2");
    original
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_move_keeps_the_owners_or_leaves_the_source_running() {
    let c = mixed(1);
    let (root, rootless) = (&c.hosts[0], &c.hosts[1]);
    let original = create_db(&c, 0, "");
    let pids = c.pids(0);
    for (create, why) in [
        (
            "touch /data/odd; chown 100000 /data/odd",
            "uid 100000 is outside the range 0 to 65536",
        ),
        ("mknod /data/odd c 1 3", "cannot create a device node"),
    ] {
        in_volume(root, create);
        refused(root, "service move db.1 host2", why);
        in_volume(root, "rm /data/odd");
        assert_eq!(c.pids(0), pids);
    }
    run_ok(&mut shoal(root, "service move db.1 host2"));
    assert_eq!(owners(rootless), original);
    assert_eq!(files(rootless, "data").metadata().unwrap().uid(), 1_200_998);
    run_ok(&mut shoal(root, "service move db.1 host1"));
    assert_eq!(owners(root), original);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn images_keep_their_deletions_and_owners() {
    let c = mixed(1);
    let change = "rm -r /www /bin/vi; mkdir /www; touch /www/new; chown 7:8 /www/new";
    for (from, to) in [(&c.hosts[0], &c.hosts[1]), (&c.hosts[1], &c.hosts[0])] {
        let name = format!("from-{}", from.name);
        sh(from, &format!("run --name {name} {IMAGE}"), change);
        ok(from, &format!("commit {name} {name}"));
        let place = format!("--constraint node.hostname=={}", to.name);
        ok(
            &c.hosts[0],
            &format!("{} --name {name} {place} {name} sleep 1000", super::CREATE),
        );
        c.await_running(0, &name, 1, LIMIT);
        let seen = sh(
            &c.hosts[0],
            &format!("exec {name}.1"),
            "[ ! -e /bin/vi ] && stat -c '%n %u:%g' /www/*",
        );
        assert_eq!(seen, "/www/new 7:8");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rootless_standby_keeps_its_point_when_a_round_has_a_foreign_id() {
    let mut c = mixed(2);
    let options =
        "--constraint node.role==worker -l shoal.volumes.standby=1s -l shoal.volumes.max-freeze=20s";
    let original = create_db(&c, 2, options);
    assert_eq!(await_point(&c), (2, 1));
    chown(files(&c.hosts[2], "data").join("root"), Some(100_000), None).unwrap();
    await_status(&c, "the refusal", |status| {
        status
            .problem
            .iter()
            .any(|problem| problem.message.contains("/etc/subuid"))
    });
    lose_host(&mut c, 2);
    promote_to(&c, 1);
    assert_eq!(owners(&c.hosts[1]), original);

    c.hosts[2].start();
    assert_eq!(await_point(&c), (1, 2));
    lose_host(&mut c, 1);
    promote_to(&c, 2);
    assert_eq!(owners(&c.hosts[2]), original);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_keeps_the_owners_or_changes_nothing() {
    let c = mixed(1);
    let (root, rootless) = (&c.hosts[0], &c.hosts[1]);
    let original = create_db(&c, 0, "-l shoal.backup=store -l shoal.backup.schedule=off");
    let command = |line: &str| run_ok(&mut shoal(root, line));
    // restic's files are private to the user who wrote them.
    let share_target = || {
        run_ok(
            root.command("chown")
                .args(["-R", "20002:20002"])
                .arg(c.world.dir().join("store")),
        )
    };
    let move_and_stop = |node: &str| {
        command(&format!("service move db.1 {node}"));
        command("service stop db");
        eventually("db has stopped", LIMIT, || {
            c.hosts
                .iter()
                .all(|host| ok(host, "ps -q").is_empty())
                .then_some(())
        });
        share_target();
    };
    let start = || {
        command("service start db");
        c.await_running(0, "db", 1, LIMIT);
    };
    add_target(root, c.world.dir());

    for (target, name) in [(rootless, "host2"), (root, "host1")] {
        command("backup run db");
        move_and_stop(name);
        in_volume(target, "chown -R 1:1 /data");
        command("backup restore --force db");
        assert_eq!(owners(target), original);
        start();
    }

    in_volume(root, "touch /data/odd; chown 100000 /data/odd");
    command("backup run db");
    command("volume backup --live -o odd.tar data");
    in_volume(root, "rm /data/odd");
    move_and_stop("host2");
    refused(root, "backup restore --force db", "/etc/subuid");
    let archive = root.dir().join("odd.tar");
    refused(
        rootless,
        &format!("volume restore --force -i {} data", archive.display()),
        "/etc/subuid",
    );
    assert_eq!(owners(rootless), original);
    has(&original, "/data/d/f 999:998 4750");
}
