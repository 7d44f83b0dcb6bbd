//! Two commands on one stack, jobs, and files that need an adjustment in a cluster.

use super::data::{DB, log};
use super::{DEPLOY, Project, check_output};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{eventually, run_ok};
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

const MIGRATED: &str = r#"
services:
  migrate:
    image: IMAGE
    command: sh -c "until [ -e /go ]; do sleep 0.1; done; echo finished >> /d/log"
    volumes: ["runs:/d"]
    deploy: {placement: {constraints: [node.hostname==host1]}}
  web:
    image: IMAGE
    command: sleep 999
    stop_signal: SIGKILL
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {update_config: {monitor: 300ms}}
volumes: {runs: }
"#;

const ODD: &str = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}}
services:
  LONG:
    <<: *quick
    command: sh -c "echo long; exec httpd -f -h /etc"
  front:
    <<: *quick
    command: sh -c "until wget -qO- http://LONG/hostname; do sleep 0.2; done; echo reached; exec sleep 999"
    ports: ["127.0.0.1:3000:3000"]
    depends_on: [LONG]
  flaky:
    <<: *quick
    command: sh -c "[ -e /d/tried ] && exec sleep 999; touch /d/tried; exit 4"
    volumes: [/d]
    deploy: {update_config: {monitor: 2s}, restart_policy: {delay: 200ms}}
"#;

const SLOW: &str = r#"
version: "3.8"
services:
  web: {image: IMAGE, command: sleep 999, stop_signal: SIGKILL, deploy: {update_config: {monitor: 50s}}}
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn deploys_take_turns_and_report_what_happened() {
    let c = Cluster::form(1, 1);
    std::thread::scope(|scope| {
        scope.spawn(|| a_migration_is_never_interrupted(&c));
        scope.spawn(|| a_superseded_deploy_fails(&c));
        scope.spawn(|| a_schedule_without_replicas_reports_no_run(&c));
        scope.spawn(|| a_backup_names_what_broke_it(&c));
        scope.spawn(|| names_ports_and_failed_attempts(&c));
    });
}

fn spawn(p: &Project<'_>, line: &str) -> Child {
    p.command(line)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

fn await_container(p: &Project<'_>, service: &str) -> String {
    eventually(service, LIMIT, || {
        Some(p.docker(&format!("ps -q --filter name={service}"))).filter(|id| !id.is_empty())
    })
}

fn a_migration_is_never_interrupted(c: &Cluster) {
    let p = Project::new(&c.hosts[0], "turns", MIGRATED);
    let mut first = spawn(&p, DEPLOY);
    let job = await_container(&p, "turns_migrate");
    let other = Project::new(
        &c.hosts[1],
        "turns",
        &MIGRATED.replace("until [ -e /go ]", "until true"),
    );
    for line in ["deploy --timeout 1s", "rollback --timeout 1s"] {
        other.expect(line, 1, &["waiting for stack turns", "locked by `stack deploy`"]);
    }
    run_ok(Command::new("kill").args(["-INT", &first.id().to_string()]));
    assert_eq!(first.wait().unwrap().code(), Some(130));
    other.expect(
        "deploy --timeout 1s",
        1,
        &["the job turns_migrate is still running"],
    );

    let mut second = spawn(&other, DEPLOY);
    let mut errors = BufReader::new(second.stderr.take().unwrap()).lines();
    assert!(errors.any(|line| line.unwrap().contains("waiting for the running job")));
    p.docker(&format!("exec -d {job} touch /go"));
    assert!(second.wait().unwrap().success());
    assert_eq!(log(p.host, "turns_runs"), "finished finished");

    other.edit("compose.yaml", "999", "998");
    let restarted = other.restarted_by(|| other.expect(DEPLOY, 0, &["turns_migrate: runs again"]));
    assert_eq!(restarted, ["turns_migrate", "turns_web"]);
}

fn a_superseded_deploy_fails(c: &Cluster) {
    let p = Project::new(&c.hosts[0], "slow", SLOW);
    let first = spawn(&p, DEPLOY);
    eventually("the service", LIMIT, || {
        (!p.docker("service ls -q --filter name=slow_web").is_empty()).then_some(())
    });
    p.edit("compose.yaml", "999", "998");
    p.edit("compose.yaml", "50s", "300ms");
    p.docker("stack deploy --detach --resolve-image never -c compose.yaml slow");
    check_output(
        DEPLOY,
        first.wait_with_output().unwrap(),
        1,
        &["another command replaced"],
    );
}

fn a_schedule_without_replicas_reports_no_run(c: &Cluster) {
    let file = "services: {job: {image: IMAGE, deploy: {replicas: 0, labels: {shoal.cron: '@daily'}}}}";
    let p = Project::new(&c.hosts[0], "cron", file);
    p.expect(DEPLOY, 1, &["services.job.deploy.replicas", "would run nothing"]);
    let create = "service create -d --no-resolve-image --name idle --mode replicated-job --replicas 0 --max-concurrent 1 --label";
    let mut create: Vec<&str> = create.split(' ').collect();
    create.extend(["shoal.cron=* * * * * *", IMAGE, "true"]);
    p.host.docker_ok(&create);
    p.shoal("service run idle", 1, &["0 replicas"]);
    let explained = eventually("a scheduled time", LIMIT, || {
        let explained = p
            .host
            .api("GET", "/services/idle/explain", None)
            .json()
            .to_string();
        (explained.contains("0 replicas") || explained.contains("completed")).then_some(explained)
    });
    assert!(!explained.contains("completed"), "{explained}");
}

fn a_backup_names_what_broke_it(c: &Cluster) {
    let p = Project::new(&c.hosts[0], "saved", DB);
    p.expect(&format!("{DEPLOY} --data-node host1"), 0, &[]);
    let first = await_container(&p, "saved_db");
    p.docker(&format!(
        "exec {first} dd if=/dev/urandom of=/d/large bs=1M count=8"
    ));
    // It blocks in mid-stream, because nothing reads its output.
    let begin = |options: &[&str]| {
        let mut command = p.host.shoal_command(&["volume", "backup", "saved_data"]);
        let mut backup = command
            .args(options)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        backup.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        backup
    };
    let mut backup = begin(&["--stop"]);
    run_ok(Command::new("kill").args(["-INT", &backup.id().to_string()]));
    assert_eq!(backup.wait().unwrap().code(), Some(130));
    c.await_running(0, "saved_db", 1, LIMIT);
    p.expect("rollback", 1, &["it has no previous version"]);

    p.docker(&format!("pause {}", await_container(&p, "saved_db")));
    let backup = begin(&[]);
    p.docker("service update -q --force --stop-grace-period 1s saved_db");
    let mut output = backup.wait_with_output().unwrap();
    output.stdout.clear();
    check_output(
        "volume backup",
        output,
        1,
        &["started during the backup", "saved_db.1.", "--stop"],
    );
}

fn names_ports_and_failed_attempts(c: &Cluster) {
    let long = "l".repeat(62);
    let file = ODD.replace("LONG", &long);
    let p = Project::new(&c.hosts[1], "odd", &file);
    let said = [
        "the service stays on host2",
        "starts again even after exit status 0",
        "warning: odd_flaky: 1 attempt failed",
        "volume odd_flaky.1.",
    ];
    p.expect(DEPLOY, 0, &said);
    p.await_log("reached");
    p.expect(&format!("logs odd {long}"), 0, &["| long"]);
    let other = Project::new(&c.hosts[0], "odd", &file.replace("reached", "changed"));
    other.expect(DEPLOY, 0, &["the service stays on host2"]);
    assert!(c.tasks(0, "odd_front").iter().all(|task| task.node == "host2"));
    p.shoal(
        "service rebalance --dry-run odd_front",
        0,
        &["publishes a port on 127.0.0.1"],
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_stack_of_300_services_deploys() {
    let c = Cluster::form(1, 2);
    let service =
        |n| format!("  s{n}: {{image: IMAGE, command: sleep 9999, stop_signal: SIGKILL, restart: always}}\n");
    let file = format!("services:\n{}", (0..300).map(service).collect::<String>());
    let p = Project::new(&c.hosts[0], "large", &file);
    p.expect("deploy --timeout 6m", 0, &["300 of 300 services changed"]);
    p.expect("deploy --timeout 1m", 0, &["is up to date"]);
    p.expect("rm large", 0, &[]);
}
