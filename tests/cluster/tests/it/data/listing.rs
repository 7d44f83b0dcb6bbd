//! `shoal data ls`, and `volume backup --stop`.

use super::{LIMIT, check_output, shoal};
use crate::across_nodes::{name, ok, words};
use crate::mixed_builds::earlier;
use crate::scheduled_backups::{add_target, single_host};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, World, eventually, run, run_ok};
use std::io::Read;
use std::process::{Child, Stdio};

const PROTECTION: &str = "data ls --format {{.Name}}={{.Protection}}";
const KINDS: &str = "--format {{.Kind}}";
const DB: &str = "--stop-signal KILL --mount src=shop_data,dst=/d --label com.docker.stack.namespace=shop";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_single_host_lists_its_versions_without_its_target() {
    let mut world = World::new();
    let host = single_host(&mut world);
    for options in [
        "--name db -v data:/d -l shoal.backup=store -l shoal.backup.schedule=off",
        "--name web -v uploads:/d",
        "--name cache -v cache:/d -l shoal.data=disposable",
    ] {
        ok(
            &host,
            &format!("run -d --stop-signal KILL {options} {IMAGE} sleep 1000"),
        );
    }
    add_target(&host, world.dir());
    for file in ["a", "b"] {
        ok(&host, &format!("exec db touch /d/{file}"));
        shoal(&host, "backup run db", 0, &[]);
    }
    let list = |line: &str| shoal(&host, line, 0, &[]).replace('\n', " ");
    assert_eq!(list(PROTECTION), "cache=disposable db=protected web=unprotected");
    shoal(&host, "data ls", 0, &["Unprotected: web."]);
    shoal(&host, "data ls dp", 1, &["found no data of dp"]);

    let times = list("data ls db --format {{.Time}}");
    let restore = format!("data restore db --at {}", words(&times)[2]);
    shoal(&host, &format!("{restore} --dry-run"), 0, &[]);
    assert_eq!(ok(&host, "exec db ls /d"), "a\nb");
    shoal(&host, &restore, 0, &[]);
    assert_eq!(ok(&host, "exec db ls /d"), "a");
    assert_eq!(
        list(&format!("data ls data {KINDS}")),
        "live kept snapshot snapshot"
    );
    for unset in ["--at=", "--as=", "--version=", ""] {
        assert!(
            !run(&mut host.shoal_command(&["data", "restore", "db", unset]))
                .status
                .success()
        );
    }

    std::fs::rename(world.dir().join("store"), world.dir().join("unmounted")).unwrap();
    shoal(&host, "data ls db", 0, &["could not read target store"]);
    let ids = list("data ls db -q");
    for (id, status) in words(&ids).into_iter().zip([1, 0, 1]) {
        shoal(&host, &format!("data rm db --version {id}"), status, &[]);
    }
    assert_eq!(list(&format!("data ls db {KINDS}")), "live snapshot");
    ok(&host, "rm -f db web");
    assert_eq!(list(&format!("data ls data {KINDS}")), "live snapshot");
    shoal(&host, PROTECTION, 0, &["uploads=unused"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_list_obeys_roles_and_outlasts_a_hung_node() {
    let c = Cluster::form(1, 1);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    c.sleepers(
        0,
        "shop_db",
        1,
        &words(&format!("{DB} --label shoal.volumes.standby=5s")),
    );
    c.sleepers(
        0,
        "other",
        1,
        &words("--stop-signal KILL --mount src=private,dst=/d"),
    );
    eventually("the standby copy is listed", LIMIT, || {
        (shoal(worker, PROTECTION, 0, &[]) == "other.1=unprotected\nshop_db.1=protected").then_some(())
    });
    let user = manager.add_user("ci", &words("--role deployer --stack shop"));
    let as_user = |line: &str| user.shoal_command(manager, &words(line));
    assert_eq!(run_ok(&mut as_user("data ls -q")), "shop_db.1");
    assert_eq!(run_ok(&mut as_user("data ls -q shop")), "live\nstandby");
    for (line, why) in [
        ("data ls private", "found no data"),
        ("data restore shop", "admin"),
        ("data restore shop -o -", "admin"),
        ("data rm shop --version kept-1", "admin"),
    ] {
        check_output(line, run(&mut as_user(line)), 1, &[why]);
    }
    let warning = format!("could not query {}", name(worker));
    worker.freeze(true);
    let output = run(&mut manager.shoal_command(&words("data ls shop")));
    worker.freeze(false);
    check_output("data ls", output, 0, &[&warning, "live", "standby"]);
}

/// It blocks in mid-stream, because nothing reads its output.
fn begin_backup(host: &Host) -> Child {
    let mut command = host.shoal_command(&words("volume backup --stop shop_data"));
    let mut backup = command.stdout(Stdio::piped()).spawn().unwrap();
    backup.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    backup
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn services_start_again_after_a_killed_volume_backup() {
    let mut c = Cluster::form(1, 1);
    c.sleepers(0, "shop_db", 1, &words(DB));
    shoal(
        &c.hosts[0],
        "exec shop_db.1 dd if=/dev/urandom of=/d/large bs=1M count=8",
        0,
        &[],
    );
    for kills_leader in [false, true] {
        let mut backup = begin_backup(&c.hosts[1]);
        if kills_leader {
            c.hosts[0].kill();
            c.hosts[0].start();
        }
        backup.kill().unwrap();
        backup.wait().unwrap();
        c.await_running(0, "shop_db", 1, LIMIT / 3);
    }
}

#[test]
#[ignore = "needs the previous release"]
fn a_volume_backup_stops_services_with_mixed_builds() {
    for builds in [[earlier(), None], [None, earlier()]] {
        let c = Cluster::form_of_builds(&builds);
        c.sleepers(0, "shop_db", 1, &words(DB));
        let new = &c.hosts[usize::from(builds[0].is_some())];
        shoal(
            new,
            "volume backup --stop -o data.tar shop_data",
            0,
            &["starting shop_db again"],
        );
        c.await_running(0, "shop_db", 1, LIMIT);
        match builds[c.leader(0).unwrap()] {
            Some(_) => shoal(new, "data ls", 1, &["use `shoal backup ls`"]),
            None => shoal(new, "data ls", 0, &["Unprotected: shop_db.1"]),
        };
    }
}
