//! A running cluster of the previous release keeps its policies, snapshots, standby copies and tasks.

use super::{DEPLOY, Project, check_output, shoal};
use crate::across_nodes::{ok, sh};
use crate::mixed_builds::earlier;
use crate::released::commands::await_exec;
use crate::scheduled_backups::{add_target, await_source, snapshots};
use crate::standby::{await_point, await_status};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Tool, run};
use std::fs;

const FILE: &str = r#"
x-quick: &quick
  image: IMAGE
  command: sleep 9999
  stop_signal: SIGKILL
x-deploy: &deploy {update_config: {monitor: 300ms}}
x-saved: &saved {shoal.backup: store, shoal.backup.schedule: "off", shoal.volumes.max-freeze: 30s}
services:
  db: {<<: *quick, volumes: ["data:/d"], deploy: {<<: *deploy, labels: {<<: *saved, shoal.volumes.standby: 2s}}}
  dumped: {<<: *quick, volumes: ["tables:/d"], deploy: {<<: *deploy, labels: {<<: *saved, shoal.backup.dump: echo dump}}}
  files: {<<: *quick, volumes: ["uploads:/d", "FOLDER:/folder"], deploy: {<<: *deploy, labels: *saved}}
volumes: {data: , tables: , uploads: }
"#;
const SOURCES: [&str; 4] = ["app_db.1", "app_dumped.1", "app_files.1", "plain"];

/// What a change of the build must leave as it is.
fn outline(c: &Cluster) -> impl PartialEq + std::fmt::Debug + use<> {
    let manager = &c.hosts[0];
    let (nodes, standby) = (await_point(c), await_status(c, "a standby", |_| true));
    let sources = SOURCES.map(|name| {
        let source = await_source(manager, name, |_| true);
        let scope = (
            source.subject.volumes,
            source.subject.folders,
            source.subject.dump,
        );
        (source.repository, scope, source.last.map(|last| last.snapshot))
    });
    (
        (nodes, standby.id, standby.epoch),
        sources,
        ok(
            manager,
            "service inspect -f {{.Spec.Labels|json}} app_db app_dumped app_files",
        ),
        [0, 1].map(|host| c.pids(host)),
    )
}

fn change_build(c: &mut Cluster, build: Option<&std::path::Path>) {
    let before = outline(c);
    for host in 0..2 {
        c.hosts[host].stop();
        c.hosts[host].programs = build.map(Into::into);
        c.hosts[host].start();
        c.await_ready(2);
        assert_eq!(outline(c), before);
    }
}

#[test]
#[ignore = "needs the previous release"]
fn a_running_cluster_is_taken_over_and_can_go_back() {
    let mut c = Cluster::form_prepared(1, 1, |host| {
        host.programs = earlier();
        host.install(Tool::Restic);
    });
    let (manager, folder) = (&c.hosts[0], c.world.dir().join("folder"));
    fs::create_dir(&folder).unwrap();
    add_target(manager, c.world.dir());
    let file = FILE.replace("FOLDER", folder.to_str().unwrap());
    let mut client = manager.command(earlier().unwrap().join("shoal"));
    client.args(["-H", &manager.url(), "stack"]);
    let deployed = run(&mut Project::new(manager, "app", &file).inside(client, DEPLOY));
    check_output(DEPLOY, deployed, 0, &[]);
    let labels = "-l shoal.backup=store -l shoal.backup.schedule=off -l shoal.volumes.max-freeze=30s";
    ok(
        &c.hosts[1],
        &format!("run -d --name plain -v own:/d {labels} {IMAGE} sleep 9999"),
    );
    sh(manager, "exec app_db.1", "echo early >/d/rows");
    shoal(manager, "backup run", 0, &SOURCES);
    let old = SOURCES.map(|name| await_source(manager, name, |_| true).last.unwrap().snapshot);
    let tasks = [0, 1].map(|host| c.pids(host));

    change_build(&mut c, None);
    let manager = &c.hosts[0];
    sh(manager, "exec app_db.1", "echo late >>/d/rows");
    shoal(manager, "backup run", 0, &SOURCES);
    for (name, old) in SOURCES.iter().zip(&old) {
        let all = snapshots(manager, name);
        assert!(all.len() == 2 && all.contains(old), "{name}: {all:?}");
    }
    // The series of app_files began without its folder.
    let protection = [
        "app_db.1=protected",
        "app_dumped.1=protected",
        "app_files.1=partial",
    ];
    shoal(
        manager,
        "data ls --format {{.Name}}={{.Protection}}",
        0,
        &protection,
    );
    shoal(manager, "data ls app_db", 0, &["live", "standby", &old[0][..8]]);
    Project::new(&c.hosts[1], "app", &file).expect(DEPLOY, 0, &[]);

    // Only the way back may set a copy aside, because the earlier build's points have no versions.
    assert!(await_status(&c, "a standby", |_| true).kept.is_empty());
    change_build(&mut c, earlier().as_deref());
    shoal(&c.hosts[0], "backup run app_db", 0, &[]);
    change_build(&mut c, None);
    assert_eq!([0, 1].map(|host| c.pids(host)), tasks);

    shoal(
        &c.hosts[0],
        &format!("data restore app_db --version {} -y", old[0]),
        0,
        &[],
    );
    await_exec(&c.hosts[0], "app_db.1", "cat /d/rows", "early");
    await_point(&c);
}
