//! Restores that cannot take the direct way: dumps, aliases, lost nodes, deletions and reverted folders.

use super::{DEPLOY, LIMIT, Project, shoal};
use crate::across_nodes::{name, ok, sh, words};
use crate::problems::await_problem;
use crate::released::commands::await_exec;
use crate::scheduled_backups::{add_target, single_host, snapshots};
use crate::standby::await_point;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, eventually, run_ok};
use std::process::{Command, Stdio};

const SHOP: &str = r#"
services:
  db:
    image: IMAGE
    command: sh -c "trap 'while [ -e /busy ]; do sleep 0.1; done; exit' TERM; sleep 999 & wait"
    stop_grace_period: 5m
    volumes: ["data:/data"]
    deploy:
      labels: {shoal.backup: store, shoal.backup.schedule: "off"}
      update_config: {monitor: 100ms}
volumes: {data: }
"#;

pub(super) fn script(host: &Host, text: &str) {
    run_ok(Command::new("sh").args(["-ec", text]).current_dir(host.dir()));
}

fn deploy(c: &Cluster, file: &str) {
    let host = &c.hosts[0];
    add_target(host, c.world.dir());
    Project::new(host, "shop", file).expect(DEPLOY, 0, &[]);
}

fn back_up(host: &Host, text: &str) {
    sh(host, "exec shop_db.1", &format!("printf {text} >/data/rows"));
    shoal(host, "backup run shop", 0, &[]);
}

fn rows(host: &Host) -> String {
    ok(host, "exec shop_db.1 cat /data/rows")
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_that_starts_afresh_is_backed_up_beside_its_former_data() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    add_target(host, c.world.dir());
    let p = Project::new(
        host,
        "shop",
        &SHOP.replace("store,", "store, shoal.backup.keep: '1',"),
    );
    p.expect(DEPLOY, 0, &[]);
    back_up(host, "former");
    let former = snapshots(host, "shop_db").remove(0);
    shoal(host, "stack rm --volumes --yes shop", 0, &[]);
    p.expect(DEPLOY, 0, &[]);
    eventually("the new data awaits its backup", LIMIT, || {
        shoal(host, "data ls", 0, &[]).contains("pending").then_some(())
    });
    back_up(host, "new");
    let all = snapshots(host, "shop_db");
    assert!(all.len() == 2 && all.contains(&former), "{all:?}");
    assert!(!shoal(host, "data ls", 0, &[]).contains("pending"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_removed_stack_is_recreated_for_its_dump() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    deploy(
        &c,
        &SHOP.replace("store,", "store, shoal.backup.dump: cat /data/rows,"),
    );
    back_up(host, "saved");
    let fetch = format!(
        "data restore shop_db.1 --version {:.8} -o dump",
        snapshots(host, "shop_db")[0]
    );
    shoal(host, "stack rm shop", 0, &[]);
    eventually("the container is gone", LIMIT, || {
        ok(host, "ps -aq").is_empty().then_some(())
    });
    ok(host, "volume rm shop_data");
    shoal(
        host,
        "data restore shop",
        1,
        &[
            "created again",
            &fetch,
            "exec -i shop_db.1",
            "No data was changed",
        ],
    );
    shoal(host, &fetch, 0, &[]);
    let dump = std::fs::File::open(c.world.dir().join("dump")).unwrap();
    let mut load = host.shoal_command(&words("exec -i shop_db.1 tee /data/rows"));
    assert!(load.stdin(dump).status().unwrap().success());
    assert_eq!(rows(host), "saved");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_that_waits_for_a_task_is_cancelled() {
    let mut c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    deploy(&c, SHOP);
    back_up(host, "saved");
    shoal(host, "data restore shop --cancel", 1, &["no unfinished restore"]);
    for restarts_leader in [false, true] {
        let host = &mut c.hosts[0];
        sh(host, "exec shop_db.1", "printf live >/data/rows; touch /busy");
        let db = ok(host, "ps -q");
        let mut client = host
            .shoal_command(&words("data restore shop"))
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        await_problem(host, "shop_db=restore-unfinished", true);
        if restarts_leader {
            host.kill();
            host.start();
            c.await_ready(1);
        }
        let host = &c.hosts[0];
        shoal(
            host,
            "data restore shop --cancel",
            0,
            &[if restarts_leader {
                "stays stopped"
            } else {
                "starts again"
            }],
        );
        assert!(!client.wait().unwrap().success());
        ok(host, &format!("kill {db}"));
        if restarts_leader {
            shoal(host, "stack start shop", 0, &[]);
        }
        c.await_running(0, "shop_db", 1, LIMIT);
        assert_eq!(rows(host), "live");
    }
    let host = &c.hosts[0];
    shoal(host, "data restore shop", 0, &[]);
    assert_eq!(rows(host), "saved");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_folder_from_before_the_newest_backup_waits() {
    let mut c = Cluster::form_with_tool(1, 0, Tool::Restic);
    script(
        &c.hosts[0],
        "truncate -s 32M disk; mkfs.ext4 -q -I256 disk; mkdir srv; mount -o loop disk srv; mkdir srv/db",
    );
    let folder = c.hosts[0].dir().join("srv/db").display().to_string();
    deploy(&c, &SHOP.replace("data:/", &format!("{folder}:/")));
    let accept = format!("volume use {}/{folder}", name(&c.hosts[0]));
    for (remedy, expected) in [(accept.as_str(), "old"), ("data restore shop", "new")] {
        let host = &mut c.hosts[0];
        back_up(host, "old");
        script(host, "sync -f srv; cp disk image");
        back_up(host, "new");
        host.crash();
        script(host, "umount -l srv; mv image disk; mount -o loop disk srv");
        host.start();
        eventually("the problem is named", LIMIT, || {
            assert_eq!(ok(host, "ps -q"), "", "the old data is served");
            host.api("GET", "/shoal/problems", None)
                .text()
                .contains(&accept)
                .then_some(())
        });
        shoal(host, remedy, 0, &[]);
        c.await_running(0, "shop_db", 1, LIMIT);
        assert_eq!(rows(&c.hosts[0]), expected);
    }
    back_up(&c.hosts[0], "later");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_restarts_the_users_of_a_folder_under_any_name() {
    let mut world = World::new();
    let host = single_host(&mut world);
    script(
        &host,
        "mkdir -p srv/db other; echo saved >srv/db/rows; ln -s srv/db link; ln -s srv above",
    );
    add_target(&host, world.dir());
    let dir = host.dir().display();
    let start = |options: &str| {
        ok(
            &host,
            &format!("run -d --network none --stop-signal KILL {options} {IMAGE} sleep 999"),
        )
    };
    start(&format!(
        "--name db -l shoal.backup=store -l shoal.backup.schedule=off -v {dir}/srv/db:/d"
    ));
    shoal(&host, "backup run db", 0, &[]);
    ok(
        &host,
        &format!("volume create -o type=none -o o=bind -o device={dir}/link bound"),
    );
    let sources = [
        format!("{dir}/link"),
        format!("{dir}/above"),
        "bound".into(),
        format!("{dir}/other"),
    ];
    let users = sources.map(|source| start(&format!("-v {source}:/d")));
    let started = |id: &String| ok(&host, &format!("inspect -f {{{{.State.StartedAt}}}} {id}"));
    let before = users.each_ref().map(started);
    script(&host, "echo live >srv/db/rows");
    shoal(&host, "data restore db", 0, &[]);
    assert_eq!(
        users.each_ref().map(|id| before.contains(&started(id))),
        [false, false, false, true]
    );
    assert_eq!(ok(&host, &format!("exec {} cat /d/rows", users[2])), "saved");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_standby_outlasts_a_mass_deletion_and_its_owner() {
    let mut c = Cluster::form(1, 2);
    let options = "-l shoal.volumes.standby=1s -l shoal.volumes.max-freeze=20s --constraint node.role==worker --mount src=data,dst=/data";
    c.sleepers(0, "db", 1, &words(options));
    let host = &c.hosts[0];
    sh(host, "exec db.1", "head -c 2000000 /dev/urandom >/data/rows");
    let sum = ok(host, "exec db.1 sha256sum /data/rows");
    // The size of a point is from the start of its round.
    await_point(&c);
    await_point(&c);
    ok(host, "exec db.1 rm /data/rows");
    await_point(&c);
    let versions = shoal(host, "data ls db -q", 0, &["kept-"]);
    let kept = versions.lines().find(|id| id.starts_with("kept-")).unwrap();
    shoal(host, &format!("data restore db --version {kept}"), 0, &[]);
    assert_eq!(ok(host, "exec db.1 sha256sum /data/rows"), sum);

    let (owner, _) = await_point(&c);
    c.hosts[owner].crash();
    let host = &c.hosts[0];
    await_problem(host, "failover-needed", true);
    shoal(host, "data restore db", 0, &["promoting the standby copy"]);
    assert_eq!(ok(host, "exec db.1 sha256sum /data/rows"), sum);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_standby_follows_a_restore_and_gets_its_folder_from_a_snapshot() {
    let mut c = Cluster::form_with_tool(1, 2, Tool::Restic);
    let host = &c.hosts[0];
    script(host, "mkdir up");
    add_target(host, c.world.dir());
    let options = format!(
        "-l shoal.backup=store -l shoal.backup.schedule=off -l shoal.volumes.standby=1h -l shoal.volumes.max-freeze=20s \
         -l shoal.volumes.group=db --constraint node.role==worker --mount src=data,dst=/data --mount type=bind,src={}/up,dst=/up",
        host.dir().display()
    );
    c.sleepers(0, "db", 1, &words(&options));
    sh(host, "exec db.1", "printf saved | tee /data/f >/up/f");
    shoal(host, "backup run db", 0, &[]);
    let has_copy = |text: &str| {
        let read = "cat data/volumes/.standby-*/data/f || true";
        let has = |host: &Host| run_ok(Command::new("sh").args(["-c", read]).current_dir(host.dir())) == text;
        eventually(text, LIMIT, || c.hosts.iter().any(has).then_some(()));
    };
    let copy = |text: &str, interval: &str| {
        sh(host, "exec db.1", &format!("printf {text} >/data/f"));
        shoal(
            host,
            &format!("service update -d --label-add shoal.volumes.standby={interval} db"),
            0,
            &[],
        );
        has_copy(text);
    };
    copy("bad", "50m");
    shoal(host, "data restore db", 0, &[]);
    has_copy("saved");
    copy("newer", "1s");

    let (owner, _) = await_point(&c);
    c.hosts[owner].crash();
    let host = &c.hosts[0];
    // All hosts see this folder.
    script(host, "rm -r up");
    await_problem(host, "failover-needed", true);
    let restore = "data restore db.1 --version standby";
    shoal(host, "data restore db", 1, &[restore]);
    shoal(host, restore, 0, &[]);
    assert_eq!(ok(host, "exec db.1 cat /data/f /up/f"), "newersaved");
    shoal(
        host,
        "data ls db",
        0,
        &[&format!("volume use {}/data", name(&c.hosts[owner]))],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_removal_of_a_version_names_the_files_that_remain() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    ok(
        &host,
        &format!("run -d --name app --stop-signal KILL -l shoal.backup=store -v app:/d {IMAGE} sleep 999"),
    );
    sh(&host, "exec app", "echo rows >/d/f");
    shoal(&host, "backup run app", 0, &[]);
    let output = shoal(&host, "data restore app", 0, &["To go back"]);
    let version = output.rsplit(' ').next().unwrap();
    script(&host, "chattr +i data/volumes/app.until*/_data/f");
    let output = shoal_tests_harness::run(
        &mut host.shoal_command(&words(&format!("data rm app --version {version}"))),
    );
    script(&host, "chattr -i data/volumes/.half-gone-*/_data/f");
    crate::compose::check_output(
        "data rm",
        output,
        1,
        &["could not delete all files", ".half-gone-0-app"],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_removed_stacks_restore_repeats_no_completed_job() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    let seeds = r#"  seed: &seed {image: IMAGE, command: sh -c "printf + >>/data/rows", volumes: ["data:/data"], restart: "no"}
  once: *seed
  db:
    depends_on: {seed: {condition: service_completed_successfully}}
"#;
    add_target(host, c.world.dir());
    let shop = Project::new(host, "shop", &SHOP.replace("  db:\n", seeds));
    shop.expect(DEPLOY, 0, &[]);
    await_exec(host, "shop_db.1", "cat /data/rows", "++");
    back_up(host, "saved");
    shoal(host, "stack rm shop", 0, &[]);
    shoal(host, "data restore shop", 0, &["created again"]);
    assert_eq!(rows(host), "saved");
    shop.expect(DEPLOY, 0, &[]);
    assert_eq!(rows(host), "saved");
    shoal(host, "service run shop_seed", 0, &[]);
    await_exec(host, "shop_db.1", "cat /data/rows", "saved+");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_restore_warns_that_the_last_snapshot_is_gone() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    deploy(&c, SHOP);
    back_up(host, "first");
    back_up(host, "second");
    let last = snapshots(host, "shop_db").pop().unwrap();
    script(host, &format!("rm ../store/services/shop_db/snapshots/{last}"));
    shoal(
        host,
        "data restore shop",
        0,
        &[&format!("snapshot {last:.8}, is no longer in store")],
    );
    assert_eq!(rows(host), "first");
}
