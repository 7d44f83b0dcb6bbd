//! Restores, backups and failovers of a replica that still runs its old version, because the new one cannot start.

use super::owners::add_default_target;
use super::{LIMIT, shoal};
use crate::across_nodes::{ok, sh, words};
use crate::released::commands::await_exec;
use crate::standby::{await_point, lose_host};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, Tool, eventually};

const TYPO: &str = "--constraint-add node.labels.typo==1";
const TOO_LARGE: &str = "--reserve-cpu 9999";
const PAUSES: &str = "--label-add shoal.update.progress-deadline=1s";

fn create_db(c: &Cluster, options: &str) {
    let line = format!("--mount src=data,dst=/d {options}");
    c.sleepers(0, "db", 1, &words(&line));
    c.await_running(0, "db", 1, LIMIT);
    sh(&c.hosts[0], "exec db.1", "echo rows >/d/f");
}

fn stall_update(host: &Host, change: &str) {
    ok(host, &format!("service update -d {change} db"));
    eventually("the update is stuck", LIMIT, || {
        ok(host, "service ps --no-trunc db")
            .contains("no suitable node")
            .then_some(())
    });
}

fn pause_update(host: &Host, change: &str) {
    ok(host, &format!("service update -d {change} db"));
    eventually("the update is paused", LIMIT, || {
        ok(host, "service inspect db")
            .contains("update paused")
            .then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_backup_during_a_stuck_update_restarts_the_working_version() {
    for action in ["pause", "rollback"] {
        let c = Cluster::form(1, 0);
        let host = &c.hosts[0];
        create_db(&c, &format!("--update-failure-action {action}"));
        stall_update(host, TOO_LARGE);
        shoal(host, "volume backup --stop data -o data.tar", 0, &[]);
        await_exec(host, "db.1", "cat /d/f", "rows");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stop_during_a_stuck_update_restarts_the_working_version() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    create_db(&c, "--update-failure-action pause");
    stall_update(host, TOO_LARGE);
    shoal(host, "service stop db", 0, &[]);
    shoal(host, "service start -d db", 0, &[]);
    await_exec(host, "db.1", "cat /d/f", "rows");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_removed_stack_returns_with_its_working_version() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    create_db(&c, "-l com.docker.stack.namespace=shop");
    add_default_target(host, &c.world);
    pause_update(host, &format!("{TOO_LARGE} {PAUSES}"));
    shoal(host, "backup run", 0, &[]);
    shoal(host, "stack rm shop", 0, &[]);
    shoal(host, "data restore shop", 0, &["created again"]);
    await_exec(host, "db.1", "cat /d/f", "rows");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_mistyped_constraint_prevents_no_restore() {
    let mut c = Cluster::form_with_tool(1, 2, Tool::Restic);
    create_db(
        &c,
        "--constraint node.role==worker -l shoal.volumes.affinity=strict",
    );
    let host = &c.hosts[0];
    add_default_target(host, &c.world);
    shoal(host, "backup run db", 0, &[]);
    ok(host, "exec db.1 rm /d/f");
    stall_update(host, TYPO);
    shoal(host, "data restore db", 0, &[]);
    await_exec(host, "db.1", "cat /d/f", "rows");

    let owner = c
        .hosts
        .iter()
        .position(|host| host.data_root().join("volumes/data").exists());
    lose_host(&mut c, owner.unwrap());
    shoal(&c.hosts[0], "data restore db", 0, &[]);
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "rows");
}

fn fails_over_after(update: impl Fn(&Host)) {
    let mut c = Cluster::form(1, 2);
    create_db(
        &c,
        "--constraint node.role==worker -l shoal.volumes.standby=1s -l shoal.volumes.failover=auto -l shoal.node-loss.lease=5s",
    );
    let (owner, _) = await_point(&c);
    update(&c.hosts[0]);
    lose_host(&mut c, owner);
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "rows");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stuck_update_prevents_no_failover() {
    fails_over_after(|host| stall_update(host, TYPO));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_paused_update_prevents_no_failover() {
    fails_over_after(|host| pause_update(host, &format!("{TOO_LARGE} {PAUSES}")));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_volume_of_a_rejected_task_prevents_no_failover() {
    let mounts = "--mount-add src=new,dst=/new --mount-add type=bind,src=/missing,dst=/conf,readonly";
    fails_over_after(|host| pause_update(host, mounts));
}
