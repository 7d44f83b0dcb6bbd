//! Who and what can shorten a series of snapshots, and how it survives damage, a new leader and a removed target.

use super::{LIMIT, check_output, shoal};
use crate::across_nodes::{name, ok, sh, words};
use crate::problems::await_problem;
use crate::scheduled_backups::{add_target, await_source, single_host, snapshots};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Tool, World, eventually, run, run_ok};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const ON_REQUEST: &str = "-l shoal.backup=store -l shoal.backup.schedule=off -l shoal.volumes.max-freeze=1m";
const SERVICE: &str = "service create -d --no-resolve-image --stop-signal KILL";

fn script(directory: &Path, text: &str) {
    run_ok(Command::new("sh").args(["-ec", text]).current_dir(directory));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn only_an_admin_shortens_or_deletes_the_history() {
    let c = Cluster::form_with_tool(1, 1, Tool::Restic);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    let deployer = manager.add_user("ci", &words("--role deployer --stack shop"));
    // Through the worker, so that the leader does not know the user.
    let deploy = |args: &[&str]| run(&mut deployer.shoal_command(worker, args));
    let line = |keep: u32| {
        let stack = "com.docker.stack.namespace=shop";
        format!(
            "{SERVICE} --name shop_db -l {stack} --container-label {stack} --mount src=shop_data,dst=/data,volume-label={stack} \
             --network shop_net {ON_REQUEST} -l shoal.backup.keep={keep} {IMAGE} sleep 1000"
        )
    };
    let create = |keep: u32| deploy(&words(&line(keep)));
    add_target(manager, c.world.dir());
    ok(
        manager,
        "network create -d overlay --label com.docker.stack.namespace=shop shop_net",
    );
    check_output("create", create(3), 0, &[]);
    c.await_running(0, "shop_db", 1, LIMIT);
    shoal(manager, "backup run shop_db", 0, &[]);
    let first = snapshots(manager, "shop_db").remove(0);

    let lowered = deploy(&words(
        "service update -d --label-add shoal.backup.keep=1 shop_db",
    ));
    shoal(manager, "backup run shop_db", 0, &[]);
    assert_eq!(snapshots(manager, "shop_db")[0], first);
    check_output("update", lowered, 0, &["last=3", "shoal backup approve shop_db"]);
    shoal(manager, "status", 0, &["until an admin agrees"]);
    check_output("approve", deploy(&words("backup approve shop_db")), 1, &["admin"]);
    assert_eq!(shoal(manager, "backup approve shop_db", 0, &[]), "shop_db.1");

    // An admin's own change needs no approval.
    for keep in ["last=5", "last=4"] {
        ok(
            manager,
            &format!("service update -d --label-add shoal.backup.keep={keep} shop_db"),
        );
        assert_eq!(
            await_source(manager, "shop_db.1", |source| source.subject.keep == keep).held,
            []
        );
    }
    ok(manager, "service rm shop_db");
    ok(manager, &line(2));
    assert_eq!(
        await_source(manager, "shop_db.1", |source| source.subject.keep == "last=2").held,
        []
    );
    check_output("rm", deploy(&words("service rm shop_db")), 0, &[]);
    check_output("create", create(1), 0, &["last=2"]);

    shoal(manager, "backup rm shop", 1, &["still backed up"]);
    shoal(manager, "backup rm cluster", 1, &["cannot be deleted"]);
    ok(manager, "service rm shop_db");
    shoal(manager, "backup rm shop", 0, &["deleted from store: 2"]);
    shoal(manager, "backup ls shop_db", 1, &["not backed up"]);
    script(
        c.world.dir(),
        "cd store/services/shop_db; [ -z \"$(find data snapshots -type f)\" ]",
    );
    let denied = deploy(&words("backup target key --key-file /nonexistent/key store"));
    check_output("key", denied, 1, &["admin"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_emptied_volume_and_a_removed_target_end_no_series() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    ok(
        &host,
        &format!(
            "run -d --name db -v data:/data -v big:/big {ON_REQUEST} -l shoal.backup.keep=1 {IMAGE} sleep 1000"
        ),
    );
    sh(&host, "exec db", "echo orders >/data/file; seq 9999 >/big/file");
    shoal(&host, "backup run db", 0, &[]);
    let good = snapshots(&host, "db").remove(0);
    ok(&host, "exec db rm /data/file");
    let emptied = run(&mut host.shoal_command(&words("backup run db")));
    assert_eq!(snapshots(&host, "db")[0], good);
    check_output("run", emptied, 0, &["WARNING: db: volume data", &good[..8]]);

    std::fs::write(world.dir().join("key"), "another key").unwrap();
    shoal(
        &host,
        "backup target key --key-file key store",
        1,
        &["left unchanged"],
    );
    shoal(&host, "backup target key --key-file found store", 0, &[]);
    shoal(&host, "backup target rm --force store", 0, &[]);
    let add = format!(
        "backup target add --key-file found store {}/store",
        world.dir().display()
    );
    shoal(&host, &add, 0, &["paused"]);
    assert!(!await_source(&host, "db", |source| source.active).awaits_restore);
    await_problem(&host, "db=backup-shrunk", true);
    shoal(&host, "backup approve db", 0, &[]);
    await_problem(&host, "db=backup-shrunk", false);

    shoal(&host, "backup target update --keep 9 store", 1, &["--default"]);
    shoal(
        &host,
        "backup target update --default --keep 9 --schedule off store",
        0,
        &[],
    );
    ok(
        &host,
        &format!("run -d --name web -v uploads:/data {IMAGE} sleep 1000"),
    );
    let covered = await_source(&host, "web", |_| true).subject;
    assert_eq!([covered.keep, covered.schedule], ["last=9", "off"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_damaged_repository_is_noticed_and_repaired() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    ok(
        &host,
        &format!("run -d --name db -v data:/data {ON_REQUEST} {IMAGE} sleep 1000"),
    );
    for bytes in [900_000, 800_000] {
        sh(
            &host,
            "exec db",
            &format!("head -c {bytes} /dev/urandom >/data/file"),
        );
        shoal(&host, "backup run db", 0, &[]);
    }
    let old = snapshots(&host, "db");
    // The volume still has the data of the missing pack, but not that of the corrupt one.
    script(
        world.dir(),
        "set -- $(ls -S store/containers/db/data/*/*); rm $2; dd if=/dev/zero of=$1 seek=900 count=1 conv=notrunc",
    );
    shoal(&host, "backup run db", 1, &["shoal backup repair store/db"]);
    await_problem(&host, "db=backup-damaged", true);
    shoal(
        &host,
        "backup repair store/db",
        0,
        &[&format!("snapshot {:.8} of", old[0])],
    );
    await_problem(&host, "db=backup-damaged", false);
    assert_eq!(snapshots(&host, "db")[0], old[1]);

    let sum = sh(&host, "exec db", "md5sum /data/file; rm /data/file");
    ok(&host, "stop -t0 db");
    shoal(&host, &format!("backup restore --snapshot {} db", old[1]), 0, &[]);
    ok(&host, "start db");
    assert_eq!(ok(&host, "exec db md5sum /data/file"), sum);

    ok(
        &host,
        &format!(
            "run -d --name web --stop-signal KILL -v up:/d -v /anonymous {ON_REQUEST} {IMAGE} sleep 1000"
        ),
    );
    sh(
        &host,
        "exec web",
        "head -c 900000 /dev/urandom >/d/file; mkdir -p /d/u/x; touch /d/u/x/a",
    );
    shoal(&host, "backup run web", 0, &[]);
    shoal(
        &host,
        "data restore web /d/typo -o file",
        1,
        &["has no such path"],
    );
    shoal(&host, "backup run web", 0, &[]);
    ok(&host, "exec web rm -r /d/u");
    shoal(&host, "data restore web /d/u/x/a", 1, &["is in up/u, which"]);
    shoal(
        &host,
        "data restore web",
        1,
        &["Restored web, except", "/anonymous (web)"],
    );
    // The check that follows a backup reads no data, so only a restore finds this.
    for restore in ["data restore web", "data restore up -o up.tar"] {
        script(
            world.dir(),
            "rm -rf intact; cp -a store intact; dd if=/dev/zero of=$(ls -S store/containers/web/data/*/* | head -1) seek=900 count=1 conv=notrunc",
        );
        shoal(&host, restore, 1, &[]);
        await_problem(&host, "web=backup-damaged", true);
        shoal(&host, "backup run web", 1, &["shoal backup repair store/web"]);
        script(world.dir(), "cp -a intact/containers store/");
        shoal(&host, "backup check web", 0, &[]);
        await_problem(&host, "web=backup-damaged", false);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_new_leader_finishes_a_requested_backup() {
    let mut c = Cluster::form_with_tool(1, 1, Tool::Restic);
    add_target(&c.hosts[0], c.world.dir());
    let options = format!(
        "{ON_REQUEST} --constraint node.hostname=={} -l",
        name(&c.hosts[1])
    );
    let dump = "shoal.backup.dump=touch /began; until [ -e /go ]; do sleep 0.1; done; echo rows";
    c.sleepers(0, "db", 1, &[&words(&options)[..], &[dump]].concat());
    let task = ok(&c.hosts[1], "ps -q");
    let mut command = c.hosts[0].shoal_command(&words("backup run db"));
    let mut client = command.stdout(Stdio::null()).spawn().unwrap();
    eventually("the dump has begun", LIMIT, || {
        std::thread::sleep(Duration::from_millis(200));
        let removed = c.hosts[1].docker(&["exec", &task, "rm", "/began"]);
        removed.status.success().then_some(())
    });
    c.hosts[0].stop();
    assert!(!client.wait().unwrap().success());
    ok(&c.hosts[1], &format!("exec {task} touch /go"));
    c.hosts[0].start();
    let source = await_source(&c.hosts[0], "db.1", |source| source.last.is_some());
    assert!(!source.requested && source.failure.is_none(), "{source:?}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_clone_of_a_server_leaves_the_snapshots_of_the_original_alone() {
    for has_swarm in [false, true] {
        let mut world = World::new();
        let mut original = single_host(&mut world);
        if has_swarm {
            ok(&original, "swarm init");
        }
        add_target(&original, world.dir());
        ok(
            &original,
            &format!("create --name db -v data:/data {ON_REQUEST} -l shoal.backup.keep=1 {IMAGE} sleep 1000"),
        );
        let write = |host: &shoal_tests_harness::Host, text: &str| {
            ok(host, "start db");
            sh(host, "exec db", &format!("echo {text} >/data/file"));
        };
        write(&original, "production");
        shoal(&original, "backup run db", 0, &[]);
        let saved = snapshots(&original, "db");
        ok(&original, "kill db");
        original.stop();

        let mut clone = world.host();
        clone.install(Tool::Restic);
        let (from, to) = (original.data_root(), clone.data_root());
        script(
            world.dir(),
            &format!("mkdir -p {0}; cp -ax {1}/. {0}", to.display(), from.display()),
        );
        clone.start();
        write(&clone, "staging");
        shoal(&clone, "backup run db", 1, &["is paused"]);
        shoal(
            &clone,
            "status",
            1,
            &["copied from another server", "shoal backup resume store"],
        );
        ok(&clone, "kill db");
        clone.stop();

        original.start();
        assert_eq!(snapshots(&original, "db"), saved);
        shoal(&original, "backup run db", 0, &[]);
        original.stop();

        // It replaces the original, and is asked only once.
        clone.start();
        shoal(&clone, "backup resume", 1, &["another cluster wrote to it"]);
        shoal(&clone, "backup resume -y", 0, &[]);
        clone.stop();
        clone.start();
        shoal(&clone, "backup run db", 0, &[]);
    }
}
