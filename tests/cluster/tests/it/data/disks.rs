//! Disks that are nearly full or were reverted, and host folders that move.

use super::{DEPLOY, LIMIT, Project, shoal};
use crate::across_nodes::{name, ok, sh, words};
use crate::replica_move::files;
use crate::scheduled_backups::{add_target, single_host, snapshots};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, eventually, run_ok};
use std::fs;
use std::path::Path;
use std::process::Command;

const ON_REQUEST: &str = "-l shoal.backup=store -l shoal.backup.schedule=off -l shoal.volumes.max-freeze=1m";

fn script(directory: &Path, text: &str) -> String {
    run_ok(Command::new("sh").args(["-ec", text]).current_dir(directory))
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn files_that_fill_most_of_ext4_are_backed_up_and_restored() {
    const SUMS: &str = "sha256sum big/*; stat -c '%n %h %a %y' big/*";
    let mut world = World::new();
    let mut host = single_host(&mut world);
    host.stop();
    script(
        host.dir(),
        "truncate -s 160M disk; mkfs.ext4 -q -m0 disk; mount -o loop disk data/volumes; mkdir folder; echo a >folder/a; echo b >file",
    );
    host.start();
    add_target(&host, world.dir());
    ok(&host, "volume create data");
    let data = files(&host, "data");
    script(
        &data,
        "mkdir big rows; for n in $(seq 3000); do echo old >rows/$n; done; touch -d 2020-01-01 stamp rows/*; n=0
         while [ $(df --output=pcent . | tr -dc 0-9) -le 80 ]; do head -c 2M /dev/urandom >big/$((n+=1)); done; ln big/1 big/link",
    );
    let sums = script(&data, SUMS);
    // It keeps changing files that were quiet, and leaves their sizes and times as they were.
    sh(
        &host,
        &format!(
            "run -d --name db --stop-signal KILL --network none {ON_REQUEST} -v data:/d -v {0}/folder:/f -v {0}/file:/g {IMAGE}",
            host.dir().display()
        ),
        "cd /d; for n in $(seq 3000); do echo new >rows/$n; touch -r stamp rows/$n; echo >>/f/log; usleep 100000; done",
    );
    shoal(&host, "backup run db", 0, &[]);
    assert_eq!(snapshots(&host, "db").len(), 1);
    ok(&host, "stop db");
    script(&data, "echo damaged >big/2");
    script(host.dir(), "rm folder/a; echo damaged >file");
    shoal(&host, "data restore db -y", 1, &["--discard-live"]);
    shoal(&host, "data restore db -y --discard-live", 0, &[]);

    assert_eq!(script(&data, SUMS), sums);
    assert_eq!(script(host.dir(), "cat folder/a file").trim(), "a\nb");
    let logged = fs::read(host.dir().join("folder/log")).unwrap().len();
    assert!((1..2999).contains(&logged), "{logged}");
    for row in (1..=3000).filter(|row| *row != logged + 1) {
        let text = fs::read_to_string(data.join(format!("rows/{row}"))).unwrap();
        assert_eq!(
            text,
            if row <= logged { "new\n" } else { "old\n" },
            "{row} of {logged}"
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_disk_from_before_the_newest_backup_waits() {
    let mut c = Cluster::form(1, 0);
    c.hosts[0].stop();
    c.hosts[0].install(Tool::Restic);
    c.hosts[0].start();
    c.await_ready(1);
    c.sleepers(
        0,
        "db",
        1,
        &words(&format!(
            "{ON_REQUEST} --restart-delay 1s --mount src=data,dst=/data"
        )),
    );
    let host = &mut c.hosts[0];
    add_target(host, host.dir());
    let await_task = |host: &Host| {
        eventually("the task runs", LIMIT, || {
            (!ok(host, "ps -q").is_empty()).then_some(())
        })
    };
    await_task(host);
    let data = files(host, "data");
    fs::write(data.join("first"), "").unwrap();
    let accept = format!("volume use {}/data", name(host));
    for (remedy, has_newer) in [(accept.as_str(), false), ("data restore db -y", true)] {
        script(host.dir(), "cp -a data/volumes/data image");
        fs::write(data.join("newer"), "").unwrap();
        shoal(host, "backup run db", 0, &[]);
        host.crash();
        script(host.dir(), "rm -r data/volumes/data; mv image data/volumes/data");
        host.start();
        eventually("the problem is named", LIMIT, || {
            assert_eq!(ok(host, "ps -q"), "", "the old data is served");
            let problems = host.api("GET", "/shoal/problems", None).text();
            (problems.contains("data-missing") && problems.contains(&accept)).then_some(())
        });
        shoal(host, "backup run db", 1, &[]);
        shoal(host, remedy, 0, &[]);
        await_task(host);
        assert_eq!(data.join("newer").exists(), has_newer);
    }
}

const FOLDERS: &str = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}}
services:
  db:
    <<: *quick
    command: sh -c "echo | tee -a /d/starts /v/starts >>/file; exec sleep 999"
    volumes: ["SRV/app:/d", "SRV/state:/file", "data:/v"]
  web: {<<: *quick, command: sleep 999, volumes: ["SRV/app/uploads:/u"]}
  proxy: {<<: *quick, command: sleep 999, volumes: ["SRV/app/uploads:/u:ro"]}
volumes: {data: }
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn host_folders_move_with_their_stack_and_overwrite_nothing() {
    let mut c = Cluster::form_with_tool(1, 1, Tool::Restic);
    let srv = c.hosts[0].dir().join("srv");
    script(
        c.hosts[0].dir(),
        "mkdir -p srv/app/uploads; echo photo >srv/app/uploads/photo; touch srv/state; chown 70:70 srv/app",
    );
    // The second host has other files at that path.
    let second = &mut c.hosts[1];
    let other = second.dir().join("srv");
    let wrapper = format!(
        "#!/bin/sh\nexec unshare -m sh -ec 'mount --bind {} {}; exec \"$@\"' - \"$@\"",
        other.display(),
        srv.display()
    );
    fs::write(second.dir().join("wrapper"), wrapper).unwrap();
    script(second.dir(), "mkdir srv; chmod +x wrapper");
    second.stop();
    second.wrapper = Some(second.dir().join("wrapper"));
    second.start();
    c.await_ready(2);
    let (host, [first, second]) = (&c.hosts[0], [0, 1].map(|n| name(&c.hosts[n])));
    let project = Project::new(host, "app", &FOLDERS.replace("SRV", srv.to_str().unwrap()));
    project.expect(DEPLOY, 0, &[]);
    let await_starts = |srv: &Path, count: usize| {
        let has = |file: &str| fs::read(srv.join(file)).is_ok_and(|text| text.len() == count);
        eventually(&format!("start {count}"), LIMIT, || {
            (has("app/starts") && has("state")).then_some(())
        });
        assert_eq!(
            script(srv, "cat app/uploads/photo; stat -c %u app").trim(),
            "photo\n70"
        );
    };
    await_starts(&srv, 1);

    let go = format!("volume move {first}/{}/app {second}", srv.display());
    script(&other, "mkdir app; touch app/foreign");
    shoal(host, &go, 1, &["overwrites none"]);
    script(&other, "rm app/foreign");
    shoal(host, &go, 0, &[]);
    await_starts(&other, 2);
    assert_eq!(ok(host, "ps -q"), "");

    shoal(host, "stack rm app", 0, &[]);
    project.expect(DEPLOY, 0, &[]);
    await_starts(&other, 3);
    await_starts(&srv, 1);

    shoal(host, &format!("node drain --move-volumes {second}"), 0, &[]);
    await_starts(&srv, 4);
    shoal(host, "data ls app", 0, &["kept"]);

    // A restore across a move finds the outdated original in its way, which is not the way back.
    let restore = |arguments: &str| {
        let output = shoal(host, &format!("data restore app {arguments}"), 0, &["To go back"]);
        format!("--version {}", output.rsplit(' ').next().unwrap())
    };
    ok(host, &format!("node update --availability active {second}"));
    add_target(host, c.world.dir());
    shoal(host, "backup target update --default store", 0, &[]);
    shoal(host, "backup run app", 0, &[]);
    let before = restore("--version latest");
    shoal(host, &go, 0, &[]);
    sh(host, "exec app_db.1", "printf moved | tee /d/f >/v/f");
    restore(&restore(&before));
    assert_eq!(ok(host, "exec app_db.1 cat /d/f /v/f"), "movedmoved");
}
