//! What `shoal data restore` chooses for a replica whose node or data is lost.

use super::{LIMIT, shoal};
use crate::across_nodes::{name, ok, sh, words};
use crate::scheduled_backups::add_target;
use crate::standby::{await_point, await_status, lose_host, promote_to};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Tool, eventually, run_ok};
use std::process::Command;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_former_owner_is_preferred_to_an_older_snapshot() {
    let mut c = Cluster::form_with_tool(1, 2, Tool::Restic);
    add_target(&c.hosts[0], c.world.dir());
    let options = "-l shoal.backup=store -l shoal.backup.schedule=off -l shoal.volumes.standby=1s \
                   -l shoal.volumes.max-freeze=20s --constraint node.role==worker --mount src=data,dst=/data";
    c.sleepers(0, "db", 1, &words(options));
    sh(&c.hosts[0], "exec db.1", "printf saved >/data/f");
    shoal(&c.hosts[0], "backup run db", 0, &[]);
    sh(&c.hosts[0], "exec db.1", "printf newer >/data/f; sync");
    let (owner, standby) = await_point(&c);
    lose_host(&mut c, owner);
    promote_to(&c, standby);
    lose_host(&mut c, standby);
    let refusal = ["nothing was changed", "that node is down", "--version"];
    shoal(&c.hosts[0], "data restore db.1", 1, &refusal);

    c.hosts[owner].start();
    await_status(&c, "the kept version", |status| !status.kept.is_empty());
    let host = &c.hosts[0];
    eventually("the advice names the former owner", LIMIT, || {
        let text = shoal(host, "service explain db", 0, &[]);
        (text.contains("before the failover") && !text.contains("is back")).then_some(())
    });
    shoal(host, "data restore db.1", 0, &["restoring the kept version"]);
    assert_eq!(ok(host, "exec db.1 cat /data/f"), "newer");
    // With live data, the default is the snapshot again.
    shoal(host, "data restore db.1", 0, &["restoring snapshot"]);
    assert_eq!(ok(host, "exec db.1 cat /data/f"), "saved");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reverted_volume_is_neither_copied_nor_moved() {
    let mut c = Cluster::form_with_tool(1, 2, Tool::Restic);
    add_target(&c.hosts[0], c.world.dir());
    let options = "-l shoal.backup=store -l shoal.backup.schedule=off -l shoal.volumes.standby=1h \
                   -l shoal.volumes.max-freeze=20s --constraint node.role==worker --mount src=data,dst=/data";
    c.sleepers(0, "db", 1, &words(options));
    let before = await_status(&c, "the first point", |status| status.point.is_some());
    let index = |node: &str| c.hosts.iter().position(|host| name(host) == node).unwrap();
    let (owner, standby) = (index(&before.owner), index(&before.standby));
    let directory = c.hosts[owner].dir().to_owned();
    let script = |text: &str| run_ok(Command::new("sh").args(["-ec", text]).current_dir(&directory));
    script("cp -a data/volumes/data image");
    sh(&c.hosts[0], "exec db.1", "printf saved >/data/f");
    shoal(&c.hosts[0], "backup run db", 0, &[]);
    c.hosts[owner].crash();
    script("rm -r data/volumes/data; mv image data/volumes/data");
    c.hosts[owner].start();

    let after = await_status(&c, "the round is refused", |status| {
        let problem = status.problem.as_ref();
        problem.is_some_and(|problem| problem.message.contains("older than its newest backup"))
    });
    assert_eq!(after.point.unwrap().taken_at, before.point.unwrap().taken_at);
    let host = &c.hosts[0];
    eventually("the advice is the backup", LIMIT, || {
        let text = ok(host, "service ps --no-trunc db");
        text.contains("`shoal data restore store/db.1`").then_some(())
    });
    let line = format!("service move db.1 {}", name(&c.hosts[standby]));
    shoal(host, &line, 1, &["older than its newest backup"]);
    shoal(host, "data restore db.1", 0, &["restoring snapshot"]);
    assert_eq!(ok(host, "exec db.1 cat /data/f"), "saved");
    await_status(&c, "copying continues", |status| {
        status.epoch > after.epoch && status.problem.is_none() && status.point.is_some()
    });
}
