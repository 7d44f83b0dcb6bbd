//! A stack's data is not replaced by an empty volume, and its protection ends only on request.

use super::{DEPLOY, Project, check_output};
use crate::across_nodes::{LIMIT, has, name, ok, words};
use crate::mixed_builds::earlier;
use crate::problems::await_problem;
use crate::scheduled_backups::add_target;
use crate::standby::{await_point, await_status};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, eventually, run};
use std::fs;
use std::path::Path;

const FILE: &str = r#"
version: "3.8"
x-quick: &quick
  image: IMAGE
  command: sh -c "echo start >> /d/log; exec sleep 999"
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}, restart_policy: {delay: 200ms}, labels: {}}
volumes: {data: }
services:
  db: {<<: *quick, volumes: ["data:/d"]}
"#;
const PROTECT: &str = "service update -d --label-add shoal.backup=store --label-add shoal.volumes.standby=1s \
                       --label-add shoal.volumes.max-freeze=20s app_db";

#[track_caller]
fn shoal(host: &Host, line: &str, status: i32, phrases: &[&str]) {
    check_output(line, run(&mut host.shoal_command(&words(line))), status, phrases);
}

/// Whether the service has backups, and a standby.
fn policy(host: &Host, service: &str) -> [bool; 2] {
    let service = host.api("GET", &format!("/services/{service}"), None).json();
    ["shoal.backup", "shoal.volumes.standby"].map(|key| service["Spec"]["Labels"][key].is_string())
}

#[track_caller]
fn await_starts(folder: &Path, count: usize) {
    eventually(
        &format!("{} shows {count} starts", folder.display()),
        LIMIT,
        || (fs::read_to_string(folder.join("log")).ok()?.lines().count() == count).then_some(()),
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_host_that_boots_without_its_disks_starts_nothing_empty() {
    let mut c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &mut c.hosts[0];
    let (volumes, [folder, spool]) = (
        host.data_root().join("volumes"),
        ["srv", "spool"].map(|name| host.dir().join(name)),
    );
    let mut file = FILE.to_owned();
    for (service, path) in [("files", &folder), ("spool", &spool)] {
        fs::create_dir(path).unwrap();
        file += &format!(
            "  {service}: {{<<: *quick, volumes: [\"{}:/d\"]}}\n",
            path.display()
        );
    }
    Project::new(host, "app", &file).expect(DEPLOY, 0, &[]);
    add_target(host, c.world.dir());
    ok(
        host,
        "service update -d --no-resolve-image --label-add shoal.backup=store --label-add shoal.volumes.max-freeze=20s app_db",
    );
    shoal(host, "backup run app_db", 0, &[]);

    host.crash();
    for mount_point in [&volumes, &folder] {
        fs::rename(mount_point, mount_point.with_extension("disk")).unwrap();
        fs::create_dir(mount_point).unwrap();
    }
    // A folder that was only emptied is still the same.
    fs::remove_file(spool.join("log")).unwrap();
    host.start();
    await_starts(&spool, 1);
    eventually("the missing data is named", LIMIT, || {
        assert!(
            !volumes.join("app_data/_data/log").exists(),
            "the database has started empty"
        );
        host.api("GET", "/shoal/problems", None)
            .text()
            .contains("data-missing")
            .then_some(())
    });
    await_problem(host, "app_db=data-missing", true);
    await_problem(host, "app_files=data-missing", true);
    // A look at the volume creates an empty one, which the next survey finds.
    assert_eq!(ok(host, &format!("run --rm -v app_data:/d {IMAGE} ls /d")), "");
    shoal(host, "volume where app_data", 0, &[]);
    let restore = "data restore store/app_db.1";
    shoal(host, "status", 1, &[restore]);
    shoal(host, restore, 0, &[]);
    await_starts(&volumes.join("app_data/_data"), 2);

    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
    let release = format!("volume release {}/{}", name(host), folder.display());
    shoal(host, "service explain app_files", 0, &[&release]);
    shoal(host, &release, 0, &[]);
    await_starts(&folder, 1);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn protection_ends_only_on_request() {
    let c = Cluster::form(1, 1);
    let (host, app) = (&c.hosts[0], Project::new(&c.hosts[0], "app", FILE));
    app.expect(DEPLOY, 0, &[]);
    shoal(host, PROTECT, 0, &[]);
    let (owner, standby) = await_point(&c);
    let copy = await_status(&c, "a standby", |_| true).id;
    let restarted = app.restarted_by(|| {
        app.expect(DEPLOY, 0, &["shoal.backup=off", "is up to date"]);
        shoal(
            host,
            "service rollback -d app_db",
            0,
            &["shoal.volumes.standby=off"],
        );
        app.docker("stack deploy --resolve-image never -c compose.yaml app");
    });
    assert_eq!((restarted.len(), policy(host, "app_db")), (0, [true; 2]));

    app.expect("rm app", 0, &[]);
    let advice = format!("shoal volume rm {}/app_data", name(&c.hosts[owner]));
    shoal(&c.hosts[standby], "volume rm app_data", 1, &[&advice]);
    app.edit("compose.yaml", "  db:", "  pg:");
    app.expect(DEPLOY, 0, &["shoal.backup=off"]);
    assert_eq!(policy(host, "app_pg"), [true; 2]);
    assert_eq!(
        await_status(&c, "the new name", |status| status.service == "app_pg").id,
        copy
    );

    shoal(
        host,
        "service update -d --label-rm shoal.backup app_pg",
        0,
        &["its backups end"],
    );
    app.edit(
        "compose.yaml",
        "labels: {}",
        "labels: {shoal.backup: store, shoal.volumes.standby: 'off'}",
    );
    app.expect(DEPLOY, 0, &["its standby copies end"]);
    app.expect(DEPLOY, 0, &["is up to date"]);
    app.edit("compose.yaml", "shoal.backup: store, ", "");
    app.expect(DEPLOY, 0, &["its backups end"]);
    assert_eq!(policy(host, "app_pg"), [false; 2]);

    // A volume that was removed is not missing.
    app.expect("rm app", 0, &[]);
    eventually("the volume is pruned", LIMIT, || {
        ok(&c.hosts[owner], "volume prune -af")
            .contains("app_data")
            .then_some(())
    });
    app.expect(DEPLOY, 0, &["new and empty"]);
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_keep_the_protection_of_a_stack() {
    let mut c = Cluster::form_of_builds(&[earlier(), earlier()]);
    Project::new(&c.hosts[0], "app", FILE).expect(DEPLOY, 0, &[]);
    shoal(&c.hosts[0], PROTECT, 0, &[]);
    await_point(&c);
    let outline = |c: &Cluster| {
        (
            await_status(c, "a standby", |_| true).id,
            [0, 1].map(|host| c.pids(host)),
        )
    };
    for build in [None, earlier()] {
        let before = outline(&c);
        for host in 0..2 {
            c.hosts[host].stop();
            c.hosts[host].programs.clone_from(&build);
            c.hosts[host].start();
            c.await_ready(2);
        }
        await_point(&c);
        assert_eq!(outline(&c), before);
        if build.is_none() {
            let app = Project::new(&c.hosts[1], "app", FILE);
            app.expect("rm app", 0, &[]);
            // This client would store a revision, after which no manager can go back.
            let mut client = app.host.command(earlier().unwrap().join("shoal"));
            client.args(["-H", &app.host.url(), "stack"]);
            let deployed = run(&mut app.inside(client, DEPLOY));
            check_output(DEPLOY, deployed, 0, &["shoal.backup=off"]);
        }
        assert_eq!(policy(&c.hosts[0], "app_db"), [true; 2]);
        has(&ok(&c.hosts[0], "service ls"), "1/1");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn deleted_volumes_take_their_standby_copy_along() {
    let c = Cluster::form(1, 1);
    let labels = "labels: {shoal.volumes.standby: 1s, shoal.volumes.max-freeze: 20s}";
    let p = Project::new(&c.hosts[0], "app", &FILE.replace("labels: {}", labels));
    p.expect(DEPLOY, 0, &[]);
    await_point(&c);
    p.expect("rm --volumes --yes app", 0, &["- standby copy of app_db.1"]);
    p.expect(DEPLOY, 0, &[]);
    await_point(&c);
}
