//! Migrations in the forms that Compose files give them, and what a failed deploy leaves of them.

use super::{DEPLOY, Project};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::run_ok;

/// Nobody awaits `init`.
const ONE_SHOT: &str = r#"
x-version: &version {VERSION: "1"}
services:
  init:
    image: IMAGE
    command: sh -c "echo $$VERSION >> /d/runs"
    environment: *version
    restart: "no"
    volumes: ["data:/d"]
  web:
    image: IMAGE
    command: sh -c "sleep 1; [ $$VERSION != 3 ] && exec sleep 999"
    environment: *version
    stop_signal: SIGKILL
    depends_on: [init]
    deploy: {update_config: {monitor: 3s}, rollback_config: {monitor: 300ms}}
  worker:
    image: IMAGE
    command: sleep 998
    restart: on-failure
    stop_signal: SIGKILL
    deploy: {update_config: {monitor: 3s}, rollback_config: {monitor: 300ms}}
volumes: {data: }
"#;

const AWAITED: &str = r#"
x-version: &version {VERSION: "1"}
services:
  migrate:
    image: IMAGE
    command: sh -c "[ $$VERSION = 1 ]"
    environment: *version
    restart: on-failure
    deploy: {restart_policy: {condition: on-failure, delay: 500ms}}
  cleanup:
    image: IMAGE
    command: sh -c "[ $$VERSION = 1 ]"
    environment: *version
    depends_on: {migrate: {condition: service_completed_successfully}}
    x-shoal: {cron: "0 3 1 1 *"}
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_return_neither_runs_a_migration_nor_waits_for_it() {
    let c = Cluster::form(1, 0);
    std::thread::scope(|scope| {
        scope.spawn(|| one_that_nobody_awaits(&Project::new(&c.hosts[0], "once", ONE_SHOT)));
        scope.spawn(|| one_that_keeps_failing(&Project::new(&c.hosts[0], "late", AWAITED)));
    });
}

const SEEDED: &str = r#"
services:
  seed: {image: IMAGE, command: sh -c "echo 1 | tee -a /d/runs", volumes: ["data:/d"]}
  web: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, depends_on: [seed]}
volumes: {data: }
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_seed_without_a_restart_setting_runs_once() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "seeded", SEEDED);
    // The monitor time of `web` outlasts the restart delay of `seed`.
    p.expect(DEPLOY, 0, &["seeded_seed: exited with status 0"]);
    let runs = p.docker("volume inspect -f {{.Mountpoint}} seeded_data") + "/runs";
    assert_eq!(p.docker("service logs --raw seeded_seed"), "1");
    p.expect(DEPLOY, 0, &["is up to date"]);
    assert_eq!(std::fs::read_to_string(&runs).unwrap(), "1\n");

    p.edit("compose.yaml", "echo 1", "echo 2");
    p.expect(DEPLOY, 0, &["seeded_seed: exited with status 0"]);
    std::thread::sleep(std::time::Duration::from_secs(6));
    p.expect(DEPLOY, 0, &["is up to date"]);
    assert_eq!(std::fs::read_to_string(&runs).unwrap(), "1\n2\n");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_seed_with_the_health_check_of_a_server_runs_once() {
    let c = Cluster::form(1, 0);
    let built = r#"seed: {build: {dockerfile_inline: "FROM IMAGE\nHEALTHCHECK CMD false"}"#;
    let file = SEEDED.replace("seed: {image: IMAGE", built);
    let p = Project::new(&c.hosts[0], "checked", &file);
    p.expect(DEPLOY, 0, &["checked_seed: exited with status 0"]);
    assert_eq!(p.docker("service logs --raw checked_seed"), "1");
}

fn one_that_nobody_awaits(p: &Project<'_>) {
    p.expect(DEPLOY, 0, &[]);
    p.edit("compose.yaml", "VERSION: \"1\"", "VERSION: \"2\"");
    p.expect(DEPLOY, 0, &[]);
    p.edit("compose.yaml", "VERSION: \"2\"", "VERSION: \"3\"");
    let said = ["has returned to revision 2", "once_init: this job has run"];
    p.expect(DEPLOY, 1, &said);
    let volume = p.docker("volume inspect -f {{.Mountpoint}} once_data");
    assert_eq!(std::fs::read_to_string(volume + "/runs").unwrap(), "1\n2\n3\n");

    p.edit("compose.yaml", "VERSION: \"3\"", "VERSION: \"4\"");
    p.expect(DEPLOY, 0, &[]);
    // A server that exits with 0 has not done its work.
    p.edit("compose.yaml", "sleep 998", "sleep 0");
    p.expect(
        DEPLOY,
        1,
        &["Rolling back once_worker", "has returned to revision 4"],
    );
}

fn one_that_keeps_failing(p: &Project<'_>) {
    p.expect(DEPLOY, 0, &[]);
    p.edit("compose.yaml", "VERSION: \"1\"", "VERSION: \"2\"");
    let said = [
        "has returned to revision 1",
        "late_migrate: this job has failed, and is stopped",
    ];
    p.expect(DEPLOY, 1, &said);
    let tasks = || p.docker("service ps -q late_migrate");
    let before = tasks();
    run_ok(&mut p.host.shoal_command(&["service", "run", "late_cleanup"]));
    std::thread::sleep(std::time::Duration::from_secs(2));
    // The stop removes the interrupted attempt, possibly only now.
    let is_known = |task: &str| before.contains(task);
    assert!(tasks().lines().all(is_known), "the migration was tried again");
    p.edit("compose.yaml", "VERSION: \"2\"", "VERSION: \"1\"");
    p.expect(DEPLOY, 0, &[]);
}
