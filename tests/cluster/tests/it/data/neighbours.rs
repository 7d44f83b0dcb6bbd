//! What a restore finds around its data: other applications, journals, sidecars and later services.

use super::mishaps::script;
use super::{DEPLOY, LIMIT, Project, shoal};
use crate::across_nodes::{ok, sh};
use crate::compose::check_output;
use crate::scheduled_backups::{add_target, await_source, single_host, snapshots};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, eventually, run};
use std::io::Read;
use std::process::Stdio;

const SAVED: &str = "-l shoal.backup=store -l shoal.backup.schedule=off";

fn start(host: &Host, options: &str) {
    ok(
        host,
        &format!("run -d --stop-signal KILL {options} {IMAGE} sleep 999"),
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn nested_folders_keep_their_own_versions() {
    let mut world = World::new();
    let (host, new) = (single_host(&mut world), single_host(&mut world));
    let dir = host.dir().display();
    script(
        &host,
        "mkdir -p apps/db; echo old >apps/db/rows; touch apps/.gitkeep; echo a >conf; echo a >site",
    );
    add_target(&host, world.dir());
    start(
        &host,
        &format!("--name db {SAVED} -v {dir}/apps/db:/d -v {dir}/conf:/c"),
    );
    start(&host, &format!("--name files {SAVED} -v {dir}/apps:/d"));
    start(&host, &format!("--name web {SAVED} -v {dir}/site:/s"));
    shoal(&host, "backup run", 0, &[]);
    script(&host, "echo new >apps/db/rows");
    shoal(&host, "backup run db", 0, &[]);
    shoal(&host, "data restore files", 1, &["the data of db"]);
    shoal(
        &host,
        &format!("data restore {dir}/apps --dry-run"),
        0,
        &["also replaces"],
    );

    // The new host has a checkout, in which one file differs.
    ok(&host, "rm -f db files web");
    script(
        &host,
        "mkdir lost; mv apps conf site lost; mkdir apps; touch apps/.gitkeep; echo a >conf; echo b >site",
    );
    add_target(&new, world.dir());
    shoal(&new, "backup restore --all", 1, &["site is not empty", "--force"]);
    script(&host, "grep new apps/db/rows; grep b site");
    shoal(&new, "backup restore web --force", 0, &[]);
    script(&host, "grep a site; grep b .shoal-kept/site-*");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_database_stays_with_its_journal_and_a_sidecar_with_its_network() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    ok(&host, &format!("run --rm -v data:/d {IMAGE} mkdir /d/part"));
    start(
        &host,
        &format!("--name db {SAVED} --mount src=data,dst=/d,volume-subpath=part"),
    );
    start(&host, "--name side --network container:db");
    sh(
        &host,
        "exec db",
        r"printf 'SQLite format 3\0' | tee /d/app >/d/idle; echo rows >/d/app-wal",
    );
    shoal(&host, "backup run db", 0, &[]);
    shoal(&host, "data restore db /d/app", 1, &["the live part/app-wal"]);
    ok(&host, "exec db rm /d/app-wal /d/idle");
    for line in ["data restore db /d/app", "data restore db /d/app -o app"] {
        shoal(&host, line, 1, &["whole only with part/app-wal"]);
    }
    shoal(&host, "data restore db /d/idle", 0, &[]);
    assert_eq!(ok(&host, "exec db ls /d"), "app\nidle");
    let [db, side] = ["db", "side"].map(|name| ok(&host, &format!("exec {name} readlink /proc/self/ns/net")));
    assert_eq!(db, side);
}

const SHOP: &str = r#"
x-saved: &saved
  image: IMAGE
  command: sleep 999
  stop_signal: SIGKILL
  deploy: {labels: {shoal.backup: store, shoal.backup.schedule: "off"}, update_config: {monitor: 100ms}}
volumes: {data: }
services:
  web: {<<: *saved, volumes: ["./up:/d"]}
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_project_folder_returns_to_the_time_before_a_new_service() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    add_target(host, c.world.dir());
    let project = Project::new(host, "shop", SHOP);
    project.expect(DEPLOY, 0, &[]);
    ok(host, "exec shop_web.1 touch /d/a /d/b");
    shoal(host, "backup run shop", 0, &[]);
    let first = snapshots(host, "shop_web").remove(0);
    ok(host, "exec shop_web.1 rm /d/a /d/b");
    shoal(host, "data restore shop_web /d/a", 0, &[]);
    assert_eq!(ok(host, "exec shop_web.1 ls /d"), "a");

    script(
        host,
        r#"echo "  new: {<<: *saved, volumes: ['data:/d']}" >>projects/shop/compose.yaml"#,
    );
    project.expect(DEPLOY, 0, &[]);
    shoal(host, "backup run shop", 0, &[]);
    shoal(
        host,
        &format!("data restore shop --version {first}"),
        0,
        &["began after this version"],
    );
    assert_eq!(ok(host, "exec shop_web.1 ls /d"), "a\nb");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn excluded_paths_and_inner_versions_stay_in_place() {
    let mut world = World::new();
    let host = single_host(&mut world);
    let dir = host.dir().display();
    script(&host, "mkdir -p apps/db; echo saved >apps/db/rows");
    add_target(&host, world.dir());
    start(
        &host,
        &format!("--name db {SAVED} -l shoal.backup.exclude=/v/media -v {dir}/apps/db:/d -v data:/v"),
    );
    start(&host, &format!("--name files {SAVED} -v {dir}/apps:/d"));
    sh(&host, "exec db", "mkdir /v/media; echo film >/v/media/f");
    shoal(&host, "backup run", 0, &[]);
    script(&host, "echo live >apps/db/rows");
    let read = || ok(&host, "exec db cat /d/rows /v/media/f");

    let mut command = host.shoal_command(&["data", "restore", "db"]);
    let mut client = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    client.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    client.kill().unwrap();
    client.wait().unwrap();
    // It keeps the live data only if the interrupted one has not replaced that.
    let output = shoal(&host, "data restore db", 0, &[]);
    assert_eq!(read(), "saved\nfilm");
    shoal(&host, &format!("data restore {dir}/apps"), 0, &[]);
    let kept = output.rsplit(' ').next().unwrap();
    shoal(&host, &format!("data restore db --version {kept}"), 0, &[]);
    assert_eq!(read(), "live\nfilm");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_plan_names_the_mounts_that_differ_from_the_snapshot() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    let create = |second: &str| {
        start(&host, &format!("--name db {SAVED} -v data:/d -v {second}:/e"));
        sh(&host, "exec db", "touch /d/f /e/f");
    };
    create("old");
    shoal(&host, "backup run db", 0, &[]);
    ok(&host, "rm -f db");
    create("new");
    let warnings = ["new is not in this snapshot", "old is in this snapshot, but"];
    shoal(&host, "data restore db --dry-run", 0, &warnings);
    let output = shoal(&host, "data restore db", 0, &warnings);
    assert!(output.rfind("in this snapshot") < output.find("restoring snapshot"));

    let dir = host.dir().display();
    for folder in ["first", "second"] {
        ok(&host, "rm -f db");
        create(&format!("{dir}/{folder}"));
        shoal(&host, "backup run db", 0, &[]);
    }
    shoal(
        &host,
        &format!("data restore {dir}/first --as {dir}/copy"),
        0,
        &[],
    );
    script(&host, "test -e copy/f");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_shell_in_a_restored_folder_does_not_serve_the_kept_version() {
    let mut world = World::new();
    let host = single_host(&mut world);
    let dir = host.dir().display();
    script(&host, "mkdir app; echo saved >app/rows");
    add_target(&host, world.dir());
    start(&host, &format!("--name db {SAVED} -v {dir}/app:/d"));
    shoal(&host, "backup run db", 0, &[]);
    let mut restore = host.shoal_command(&["data", "restore", "db"]);
    let output = run(restore.current_dir(host.dir().join("app")));
    check_output("data restore db", output, 0, &[&format!("cd {dir}/app")]);

    let mut shelf = host.dir().join(".shoal-kept").read_dir().unwrap();
    let kept = shelf.next().unwrap().unwrap().path().display().to_string();
    shoal(
        &host,
        &format!("create -v {kept}:/d {IMAGE} true"),
        125,
        &["is a kept version"],
    );
    start(&host, &format!("--name reader -v {kept}:/d:ro"));
    let remove = format!(
        "data rm db --version kept-{}",
        kept.rsplit_once("until").unwrap().1
    );
    shoal(&host, &remove, 1, &["container reader"]);
    ok(&host, "rm -f reader");
    shoal(&host, &remove, 0, &[]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_restores_the_snapshots_of_the_project_that_it_was() {
    let mut world = World::new();
    let host = &single_host(&mut world);
    let dir = host.dir().display();
    add_target(host, world.dir());
    for (project, mounts) in [
        ("shop", format!("-v {dir}/up:/d -v shop_data:/e")),
        ("blog", format!("-v {dir}/blog:/d")),
    ] {
        let labels = format!("-l com.docker.compose.project={project} -l com.docker.compose.service=web");
        start(host, &format!("--name {project}-web-1 {labels} {SAVED} {mounts}"));
        sh(
            host,
            &format!("exec {project}-web-1"),
            "mkdir -p /e; printf early | tee /d/f /e/f",
        );
    }
    shoal(host, "backup run", 0, &[]);
    let time = ok(host, "exec shop-web-1 date -u +%FT%TZ");
    let id = await_source(host, "shop-web-1", |source| source.last.is_some());
    let id = id.last.unwrap().snapshot;
    ok(host, "rm -f shop-web-1 blog-web-1");
    ok(host, &format!("swarm init --advertise-addr {}", host.address));

    script(host, "printf late >blog/f");
    shoal(host, "data restore blog", 0, &[]);
    script(host, "grep early blog/f");

    let file = format!(
        "volumes: {{data: }}\nservices:\n  web: {{image: IMAGE, command: sleep 999, stop_signal: SIGKILL, \
         volumes: ['{dir}/up:/d', 'data:/e'], deploy: {{update_config: {{monitor: 300ms}}, \
         labels: {{shoal.backup: store, shoal.backup.schedule: 'off'}}}}}}"
    );
    Project::new(host, "shop", &file).expect(DEPLOY, 0, &[]);
    for version in [
        format!("shop --at {time}"),
        format!("shop_web --version {id}"),
        format!("store/shop-web-1 --version {id}"),
    ] {
        sh(host, "exec shop_web.1", "printf late | tee /d/f /e/f; sleep 1");
        shoal(host, "backup run shop_web", 0, &[]);
        let text = shoal(host, &format!("data restore {version}"), 0, &["To go back"]);
        assert!(!text.contains("docker compose"), "{text}");
        assert_eq!(ok(host, "exec shop_web.1 cat /d/f /e/f"), "earlyearly");
    }
    shoal(host, "data restore shop --at 2h", 1, &["the oldest is of"]);
    shoal(host, "data restore shop", 0, &[]);
    assert_eq!(ok(host, "exec shop_web.1 cat /d/f /e/f"), "latelate");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_removed_stack_leaves_its_successors_data_alone() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    add_target(host, c.world.dir());
    let file = SHOP.replace("./up", "data");
    Project::new(host, "shop", &file).expect(DEPLOY, 0, &[]);
    sh(host, "exec shop_web.1", "printf early >/d/f");
    shoal(host, "backup run shop", 0, &[]);
    shoal(host, "stack rm shop", 0, &[]);
    let file = file.replace("{data: }", "{data: {name: shop_data, external: true}}");
    Project::new(host, "new", &file).expect(DEPLOY, 0, &[]);
    sh(host, "exec new_web.1", "printf late >/d/f");
    let command = format!(
        "data restore shop_data --version {:.8}",
        snapshots(host, "shop_web")[0]
    );
    shoal(host, "data restore shop", 1, &["the data of new_web.1", &command]);
    assert_eq!(ok(host, "exec new_web.1 cat /d/f"), "late");
    shoal(host, &command, 0, &[]);
    assert_eq!(ok(host, "exec new_web.1 cat /d/f"), "early");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_containers_data_is_found_under_each_of_its_names() {
    let mut world = World::new();
    let host = single_host(&mut world);
    add_target(&host, world.dir());
    shoal(&host, "backup target update --default store", 0, &[]);
    ok(
        &host,
        &format!("run -d --name app --stop-signal KILL -v app:/d {IMAGE} sleep 999"),
    );
    let back_up = |name: &str, text: &str| {
        sh(&host, &format!("exec {name}"), &format!("echo {text} >/d/f"));
        shoal(&host, &format!("backup run {name}"), 0, &[]);
    };
    let restored = |name: &str| {
        sh(&host, &format!("exec {name}"), "echo damaged >/d/f");
        shoal(&host, "data restore app", 0, &[]);
        ok(&host, &format!("exec {name} cat /d/f"))
    };
    back_up("app", "older");
    ok(&host, "rename app app2");
    back_up("app2", "newer");
    assert_eq!(restored("app2"), "newer");
    ok(&host, "rename app2 app");
    assert_eq!(restored("app"), "newer");

    ok(
        &host,
        &format!("run -d --name visitor --stop-signal KILL --volumes-from app {IMAGE} sleep 999"),
    );
    back_up("visitor", "shared");
    assert_eq!(restored("app"), "shared");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_removed_stack_is_restored_without_the_project_that_it_was() {
    const FILE: &str = r#"
services:
  db: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, volumes: ["data:/d"], deploy: {update_config: {monitor: 100ms}}}
volumes: {data: }
"#;
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    add_target(host, c.world.dir());
    shoal(host, "backup target update --default store", 0, &[]);
    let project = Project::new(host, "app", FILE);
    project.docker("compose up -d");
    sh(host, "exec app-db-1", "echo project >/d/f");
    shoal(host, "backup run", 0, &[]);
    project.docker("compose down");
    project.expect(DEPLOY, 0, &[]);
    sh(host, "exec app_db.1", "echo stack >/d/f");
    shoal(host, "backup run", 0, &[]);
    let version = snapshots(host, "app_db").remove(0);
    for options in [String::new(), format!(" --version {version:.8}")] {
        shoal(host, "stack rm app", 0, &[]);
        eventually("the container is gone", LIMIT, || {
            ok(host, "ps -aq").is_empty().then_some(())
        });
        ok(host, "volume rm app_data");
        await_source(host, "app_db.1", |source| !source.active);
        shoal(
            host,
            &format!("data restore app{options}"),
            0,
            &["skipped, because it is inactive"],
        );
        assert_eq!(ok(host, "exec app_db.1 cat /d/f"), "stack");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_project_folder_can_have_automatic_failover() {
    let c = Cluster::form(3, 0);
    let host = &c.hosts[0];
    let file = "services:\n  db: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, volumes: ['./files:/d'], \
                x-shoal: {volumes: {standby: 2s, failover: auto}}}";
    let project = Project::new(host, "app", file);
    project.expect(&format!("{DEPLOY} --detach"), 0, &["the volume app_bind.files"]);
    project.edit("compose.yaml", "./files:/d'", "./files:/d', '/srv/files:/e'");
    project.expect(DEPLOY, 1, &["writable bind mount of /srv/files"]);
}
