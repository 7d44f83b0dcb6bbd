//! Older data is neither served unasked, nor does it overwrite the standby.

use super::{await_point, await_status, await_task_on, create_db, promote_to};
use crate::across_nodes::{LIMIT, has, name, ok};
use crate::replica_move::{files, shoal};
use shoal_api_types::swarm::StandbyProblemKind;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually, run, run_ok};
use std::fs;
use std::process::Command;

fn in_directory(host: &Host, script: &str) {
    run_ok(Command::new("sh").args(["-ec", script]).current_dir(host.dir()));
}

fn await_problem(c: &Cluster, text: &str) {
    eventually(text, LIMIT, || {
        let output = run(&mut shoal(&c.hosts[0], "status"));
        String::from_utf8_lossy(&output.stdout)
            .contains(text)
            .then_some(())
    });
}

/// Writes `file`, and boots the owner with its volume from before that. Returns the owner and the standby.
fn revert_owner(c: &mut Cluster, file: &str) -> (usize, usize) {
    let (owner, standby) = await_point(c);
    c.hosts[owner].kill();
    in_directory(&c.hosts[owner], "cp -a data/volumes/data image");
    c.hosts[owner].start();
    fs::write(files(&c.hosts[owner], "data").join(file), "").unwrap();
    await_point(c);
    c.hosts[owner].crash();
    in_directory(
        &c.hosts[owner],
        "rm -r data/volumes/data; mv image data/volumes/data",
    );
    c.hosts[owner].start();
    await_status(c, "the owner is behind", |status| {
        assert_eq!(ok(&c.hosts[owner], "ps -q"), "", "the old data is served");
        status
            .problem
            .as_ref()
            .is_some_and(|problem| problem.kind == StandbyProblemKind::SourceBehind)
    });
    await_problem(c, "shoal service promote db.1");
    eventually("the task waits", LIMIT, || {
        ok(&c.hosts[0], "service ps --no-trunc db")
            .contains("was reverted")
            .then_some(())
    });
    (owner, standby)
}

fn await_kept(c: &Cluster, host: usize, file: &str) {
    let host = &c.hosts[host];
    await_status(c, "the copy is set aside", |status| {
        status
            .kept
            .iter()
            .any(|kept| kept.node == name(host) && files(host, &kept.name).join(file).exists())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reverted_disk_waits_for_a_promotion_or_a_reset() {
    let mut c = Cluster::form(1, 2);
    create_db(&c, "");
    let (_, standby) = revert_owner(&mut c, "first");
    promote_to(&c, standby);
    assert!(files(&c.hosts[standby], "data").join("first").exists());

    let (owner, standby) = revert_owner(&mut c, "second");
    run_ok(&mut shoal(&c.hosts[0], "service standby --reset db"));
    await_task_on(&c, "db", owner);
    await_kept(&c, standby, "second");
    await_point(&c);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_sets_the_newer_copy_aside() {
    let c = Cluster::form(1, 2);
    create_db(&c, "");
    let (owner, standby) = await_point(&c);
    ok(&c.hosts[0], "service scale -d db=0");
    eventually("the task has stopped", LIMIT, || {
        ok(&c.hosts[owner], "ps -q").is_empty().then_some(())
    });
    let archive = c.hosts[owner].dir().join("old.tar").display().to_string();
    run_ok(&mut shoal(
        &c.hosts[owner],
        &format!("volume backup -o {archive} data"),
    ));
    let restore = |host: usize| {
        run_ok(&mut shoal(
            &c.hosts[host],
            &format!(
                "volume restore --force -i {archive} {}/data",
                name(&c.hosts[host])
            ),
        ))
    };
    for (host, file) in [(owner, "in-place"), (standby, "elsewhere")] {
        fs::write(files(&c.hosts[owner], "data").join(file), "").unwrap();
        await_point(&c);
        restore(host);
        if host != owner {
            run_ok(&mut shoal(
                &c.hosts[0],
                &format!("volume use {}/data", name(&c.hosts[host])),
            ));
        }
        await_kept(&c, standby, file);
    }
    ok(
        &c.hosts[0],
        "service update -d --no-resolve-image --label-rm shoal.volumes.standby --label-rm shoal.volumes.max-freeze db",
    );
    eventually("the standby has ended", LIMIT, || {
        c.hosts[0]
            .api("GET", "/shoal/standbys", None)
            .json()
            .get(0)
            .is_none()
            .then_some(())
    });
    has(
        &String::from_utf8_lossy(&run(&mut shoal(&c.hosts[0], "status")).stdout),
        "/data.until",
    );
}
