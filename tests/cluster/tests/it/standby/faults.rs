//! Killed daemons, a full disk and a recreated volume leave the last point intact.

use super::{
    BALLAST_BYTES, ON_WORKERS, await_placement, await_point, await_status, ballast, create_db, lose_host,
    promote_to, received_bytes,
};
use crate::across_nodes::{LIMIT, has, ok};
use crate::replica_move::{files, refused, shoal};
use shoal_api_types::swarm::StandbyProblemKind;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{eventually, run, run_ok};
use std::fs;
use std::process::Command;

#[track_caller]
fn await_problem(c: &Cluster, kind: StandbyProblemKind) {
    let status = await_status(c, kind.name(), |status| {
        status
            .problem
            .as_ref()
            .is_some_and(|problem| problem.kind == kind)
    });
    assert!(status.point.is_some());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn restarts_send_only_differences_and_a_partial_round_is_dropped() {
    let mut c = Cluster::form(1, 2);
    create_db(&c, "");
    let (owner, standby) = await_placement(&c);
    let data = files(&c.hosts[owner], "data");
    fs::write(data.join("ballast"), ballast(1)).unwrap();
    await_point(&c);

    let before = received_bytes(&c.hosts[standby]);
    ok(
        &c.hosts[0],
        "service update -d --label-add shoal.volumes.standby.rate=64k db",
    );
    for host in [standby, owner] {
        c.hosts[host].kill();
        c.hosts[host].start();
    }
    fs::write(data.join("small"), "small").unwrap();
    assert_eq!(await_point(&c), (owner, standby));
    assert!(received_bytes(&c.hosts[standby]) - before < BALLAST_BYTES / 2);

    // One rename, so that no point has a part of it. At this rate the round would take half a minute.
    let before = received_bytes(&c.hosts[standby]);
    let draft = c.hosts[owner].dir().join("draft");
    fs::write(&draft, ballast(2)).unwrap();
    fs::rename(draft, data.join("ballast")).unwrap();
    eventually("a part has arrived", LIMIT, || {
        (received_bytes(&c.hosts[standby]) - before > BALLAST_BYTES / 12).then_some(())
    });
    lose_host(&mut c, owner);
    promote_to(&c, standby);
    let data = files(&c.hosts[standby], "data");
    assert!(fs::read(data.join("ballast")).unwrap() == ballast(1));
    assert_eq!(fs::read(data.join("small")).unwrap(), b"small");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_full_standby_and_a_recreated_source_are_named() {
    // The daemons inherit this thread's mount namespace.
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).expect("a mount namespace of its own");
    run_ok(Command::new("mount").args(["--make-rslave", "/"]));
    let c = Cluster::form(1, 2);
    let volumes = |host: usize| c.hosts[host].data_root().join("volumes");
    let mount = |host, options| {
        run_ok(
            Command::new("mount")
                .args(["-t", "tmpfs", "-o", options, "tmpfs"])
                .arg(volumes(host)),
        )
    };
    for host in [1, 2] {
        mount(host, "size=4g");
    }
    create_db(&c, "");
    let (owner, standby) = await_point(&c);
    let pids = c.pids(owner);
    mount(standby, "remount,size=1m");
    fs::write(files(&c.hosts[owner], "data").join("ballast"), ballast(1)).unwrap();
    await_problem(&c, StandbyProblemKind::StandbyFull);
    mount(standby, "remount,size=4g");
    await_point(&c);
    assert_eq!(c.pids(owner), pids);

    let recreate = |host: usize| {
        ok(&c.hosts[0], "service scale -d db=0");
        eventually("the volume is removed", LIMIT, || {
            c.hosts[host]
                .docker(&["volume", "rm", "data"])
                .status
                .success()
                .then_some(())
        });
        ok(&c.hosts[host], "volume create data");
        ok(&c.hosts[0], "service scale -d db=1");
        await_problem(&c, StandbyProblemKind::SourceRecreated);
    };
    recreate(owner);
    promote_to(&c, standby);
    assert!(fs::read(files(&c.hosts[standby], "data").join("ballast")).unwrap() == ballast(1));
    // `--until` has whole seconds.
    eventually("the event", LIMIT, || {
        let events = ok(&c.hosts[0], "events --since 1h --until 0s -f type=service");
        events.contains("service promote").then_some(())
    });
    assert_eq!(await_point(&c), (standby, owner));
    recreate(standby);
    run_ok(&mut shoal(&c.hosts[0], "service standby --reset db"));
    await_point(&c);
    for host in [1, 2] {
        run_ok(Command::new("umount").arg("--lazy").arg(volumes(host)));
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_first_copy_resumes_and_outlives_the_swarm() {
    let mut c = Cluster::form(1, 2);
    let (owner, standby) = (1, 2);
    ok(&c.hosts[standby], &format!("rmi {IMAGE}"));
    ok(&c.hosts[owner], "volume create data");
    fs::write(files(&c.hosts[owner], "data").join("ballast"), ballast(1)).unwrap();
    c.hosts[standby].stop();
    c.hosts[standby].args = vec!["--cluster-access=false".into()];
    c.hosts[standby].start();
    c.await_ready(3);
    let labels =
        "-l shoal.volumes.standby=1s -l shoal.volumes.standby.rate=256k -l shoal.volumes.max-freeze=20s";
    ok(
        &c.hosts[0],
        &format!(
            "service create -d --name db {ON_WORKERS} {labels} --mount src=data,dst=/data {IMAGE} sleep 1000"
        ),
    );
    await_status(&c, "the refusal", |status| {
        status
            .problem
            .as_ref()
            .is_some_and(|problem| problem.message.contains("cluster-access"))
    });
    refused(&c.hosts[0], "service standby --reset db", "nothing to reset");

    c.hosts[standby].stop();
    c.hosts[standby].args.clear();
    c.hosts[standby].start();
    eventually("the standby has the image", LIMIT, || {
        (!ok(&c.hosts[standby], "images -q").is_empty()).then_some(())
    });
    eventually("most of the data is stored", LIMIT, || {
        let mut find = Command::new("find");
        find.arg(c.hosts[standby].data_root().join("volumes"))
            .args(["-name", "ballast", "-printf", "%k"]);
        let kib: usize = String::from_utf8_lossy(&run(&mut find).stdout).parse().ok()?;
        (kib << 10 > BALLAST_BYTES * 5 / 8).then_some(())
    });
    c.hosts[standby].kill();
    let before = received_bytes(&c.hosts[standby]);
    c.hosts[standby].start();
    assert_eq!(await_point(&c), (owner, standby));
    assert!(received_bytes(&c.hosts[standby]) - before < BALLAST_BYTES);

    ok(&c.hosts[standby], "swarm leave");
    let kept = ok(&c.hosts[standby], "volume ls -q");
    has(&kept, "data.until");
    assert!(fs::read(files(&c.hosts[standby], &kept).join("ballast")).unwrap() == ballast(1));
}
