//! The managers' state goes back to before a failover.

use super::mishaps::script;
use super::owners::add_default_target;
use super::{LIMIT, empty_host, join, shoal};
use crate::across_nodes::{name, ok, sh, words};
use crate::released::commands::await_exec;
use crate::replica_move::files;
use crate::standby::{await_point, await_status, lose_host, promote_to};
use shoal_api_types::backup::{GoodBackup, SourceKind, SourceStatus};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, Tool, eventually};
use std::fs;
use std::time::Duration;

/// Returns the owner and the standby.
fn create_db(c: &Cluster) -> (usize, usize) {
    let options = "--constraint node.role==worker --update-monitor 100ms -l shoal.volumes.standby=1s \
                   -l shoal.volumes.max-freeze=20s --mount src=data,dst=/d";
    c.sleepers(0, "db", 1, &words(options));
    sh(&c.hosts[0], "exec db.1", "echo old >/d/f");
    await_point(c)
}

fn fail_over(c: &mut Cluster, owner: usize, standby: usize) {
    lose_host(c, owner);
    promote_to(c, standby);
    sh(&c.hosts[0], "exec db.1", "echo new >/d/f");
}

/// Fails over after an image of the manager was taken.
fn fail_over_after_image(c: &mut Cluster) -> (usize, usize) {
    let (owner, standby) = create_db(c);
    c.hosts[0].stop();
    script(&c.hosts[0], "cp -ax data image");
    c.hosts[0].start();
    await_point(c);
    fail_over(c, owner, standby);
    (owner, standby)
}

fn revert_manager(c: &mut Cluster) {
    c.hosts[0].stop();
    script(&c.hosts[0], "mv data lost; mv image data");
    c.hosts[0].start();
}

/// Reverts the manager to before a failover. The old owner is back first by `head_start`, so the data diverges.
fn revert_failover(c: &mut Cluster, head_start: Duration) -> (usize, usize) {
    let (owner, standby) = fail_over_after_image(c);
    c.hosts[standby].crash();
    revert_manager(c);
    c.hosts[owner].start();
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "old");
    sh(&c.hosts[0], "exec db.1", "echo diverged >/d/f");
    if !head_start.is_zero() {
        // The head start counts once the managers know of every node.
        eventually("the promoted node is down", LIMIT, || {
            ok(&c.hosts[0], "node ls").contains("Down").then_some(())
        });
        std::thread::sleep(head_start);
    }
    c.hosts[standby].start();
    (owner, standby)
}

fn saved_state(c: &Cluster) -> Option<GoodBackup> {
    let all: Vec<SourceStatus> =
        serde_json::from_value(c.hosts[0].api("GET", "/shoal/backups", None).json()).unwrap();
    let mut sources = all.into_iter().map(|status| status.source);
    sources
        .find(|source| source.subject.kind == SourceKind::Cluster)?
        .last
}

/// Replaces the manager with one that has the state from before a failover and its backup. The old owner has joined it.
fn recover_earlier_state() -> (Cluster, usize, usize) {
    let mut c = Cluster::form_with_tool(1, 2, Tool::Restic);
    add_default_target(&c.hosts[0], &c.world);
    let (owner, standby) = create_db(&c);
    shoal(&c.hosts[0], "backup run", 0, &[]);
    let earlier = saved_state(&c).unwrap().snapshot;
    fail_over(&mut c, owner, standby);
    shoal(&c.hosts[0], "backup run", 0, &[]);
    c.hosts[0].crash();
    c.hosts[owner].start();
    let new = empty_host(&mut c.world, "new");
    let lost = std::mem::replace(&mut c.hosts[0], new);
    c.hosts.push(lost);
    let store = c.world.dir().join("store");
    let recover = format!(
        "backup recover --key-file key --snapshot {earlier} {}",
        store.display()
    );
    shoal(&c.hosts[0], &recover, 0, &[]);
    rejoin(&c, owner);
    await_problem(&c, owner, "may have been promoted");
    (c, owner, standby)
}

fn rejoin(c: &Cluster, host: usize) {
    ok(&c.hosts[host], "swarm leave");
    join(&c.hosts[host], &c.hosts[0], "worker");
}

fn await_problem(c: &Cluster, owner: usize, text: &str) {
    eventually(text, LIMIT, || {
        assert_eq!(ok(&c.hosts[owner], "ps -q"), "", "older data is served");
        let problems = c.hosts[0].api("GET", "/shoal/problems", None).text();
        problems.contains(text).then_some(())
    });
}

fn await_kept(c: &Cluster, host: &Host, content: &str) {
    await_status(c, "the other data is kept", |status| {
        status.kept.iter().any(|kept| {
            let text = fs::read_to_string(files(host, &kept.name).join("f"));
            kept.node == name(host) && text.is_ok_and(|text| text.trim() == content)
        })
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reverted_manager_undoes_no_failover() {
    let mut c = Cluster::form(1, 2);
    let (owner, standby) = revert_failover(&mut c, Duration::ZERO);
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "new");
    await_kept(&c, &c.hosts[owner], "diverged");
    assert_eq!(await_point(&c), (standby, owner));
    assert_eq!(ok(&c.hosts[owner], "ps -q"), "");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_forgotten_failover_replaces_no_data_that_serves() {
    let mut c = Cluster::form(1, 2);
    let (owner, standby) = revert_failover(&mut c, Duration::from_secs(32));
    let container = ok(&c.hosts[owner], "ps -q");
    await_kept(&c, &c.hosts[standby], "new");
    assert_eq!(await_point(&c), (owner, standby));
    assert_eq!(ok(&c.hosts[owner], "ps -q"), container);
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "diverged");
    let is_reported = || {
        c.hosts[0]
            .api("GET", "/shoal/problems", None)
            .text()
            .contains("data-diverged")
    };
    eventually("the problem", LIMIT, || is_reported().then_some(()));

    let kept = await_status(&c, "the kept version", |status| !status.kept.is_empty()).kept;
    let time = kept[0].name.rsplit_once(".until").unwrap().1;
    shoal(
        &c.hosts[0],
        &format!("data restore -y db.1 --version kept-{time}"),
        0,
        &[],
    );
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "new");
    eventually("the problem's end", LIMIT, || (!is_reported()).then_some(()));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_retired_owner_tells_a_reverted_manager_of_the_failover() {
    let mut c = Cluster::form(1, 2);
    let (owner, standby) = fail_over_after_image(&mut c);
    c.hosts[owner].start();
    await_kept(&c, &c.hosts[owner], "old");
    assert_eq!(await_point(&c), (standby, owner));
    c.hosts[standby].crash();
    revert_manager(&mut c);
    await_problem(&c, owner, "switches to the standby copy");
    promote_to(&c, owner);
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "new");
}

/// Returns once the replica waits for the user.
fn disputed_failover() -> (Cluster, usize, usize) {
    let mut c = Cluster::form(1, 2);
    shoal(&c.hosts[0], "swarm update --worker-forwarding=false", 0, &[]);
    let (owner, standby) = revert_failover(&mut c, Duration::ZERO);
    eventually("the older data is no longer served", LIMIT, || {
        ok(&c.hosts[owner], "ps -q").is_empty().then_some(())
    });
    await_problem(&c, owner, "shoal service promote db.1");
    await_problem(&c, owner, "shoal service standby --reset db.1");
    (c, owner, standby)
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_user_accepts_the_failover_that_a_restricted_worker_reports() {
    let (c, owner, standby) = disputed_failover();
    promote_to(&c, standby);
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "new");
    await_kept(&c, &c.hosts[owner], "diverged");
    assert_eq!(await_point(&c), (standby, owner));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_user_rejects_the_failover_that_a_restricted_worker_reports() {
    let (c, owner, standby) = disputed_failover();
    shoal(&c.hosts[0], "service standby --reset db.1", 0, &[]);
    await_kept(&c, &c.hosts[standby], "new");
    assert_eq!(await_point(&c), (owner, standby));
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "diverged");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_recovery_undoes_no_failover() {
    let mut c = Cluster::form_with_tool(1, 2, Tool::Restic);
    add_default_target(&c.hosts[0], &c.world);
    let (owner, standby) = create_db(&c);
    shoal(&c.hosts[0], "backup run", 0, &[]);
    fail_over(&mut c, owner, standby);
    let promotion = await_status(&c, "the promotion", |_| true)
        .last_promotion
        .unwrap();
    eventually("the state is saved again", LIMIT, || {
        (saved_state(&c)?.time > promotion.at).then_some(())
    });
    c.hosts[0].crash();
    c.hosts[owner].start();
    let new = &empty_host(&mut c.world, "new");
    let recover = format!("backup recover --key-file key {}/store", c.world.dir().display());
    shoal(new, &recover, 0, &[]);
    for host in [owner, standby] {
        ok(&c.hosts[host], "swarm leave");
        join(&c.hosts[host], new, "worker");
    }
    await_exec(new, "db.1", "cat /d/f", "new");
    shoal(new, "backup restore --all", 0, &[]);
    await_exec(new, "db.1", "cat /d/f", "new");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_state_from_before_a_failover_waits_for_a_choice() {
    let (c, owner, standby) = recover_earlier_state();
    rejoin(&c, standby);
    let [old, new] = [owner, standby].map(|host| format!("volume use {}/data", name(&c.hosts[host])));
    await_problem(&c, owner, &new);
    shoal(&c.hosts[0], "backup restore --all", 1, &[&old, &new]);
    shoal(&c.hosts[0], &new, 0, &[]);
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "new");

    // The outdated copy is on the new standby's node.
    assert_eq!(await_point(&c), (standby, owner));
    promote_to(&c, owner);
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "new");
    shoal(&c.hosts[0], "data ls db", 0, &["kept"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_old_owner_alone_yields_to_later_snapshots() {
    let (c, owner, _) = recover_earlier_state();
    shoal(
        &c.hosts[0],
        &format!("volume use {}/data", name(&c.hosts[owner])),
        0,
        &[],
    );
    await_problem(&c, owner, "older than its newest backup");
    await_problem(&c, owner, "shoal data restore db.1");
    shoal(&c.hosts[0], "data restore -y db.1", 0, &[]);
    await_exec(&c.hosts[0], "db.1", "cat /d/f", "new");
    shoal(&c.hosts[0], "data ls db", 0, &["kept"]);
}
