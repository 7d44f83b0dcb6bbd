//! Services that share a volume move, and are drained, together.

use super::{DEPLOY, Project};
use crate::across_nodes::{LIMIT, has, name, ok, words};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{eventually, run};
use std::path::PathBuf;

/// Each start appends a line to the shared volume. `web` also has an anonymous one, and `worker` uses its network namespace.
const FILE: &str = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 200ms}}
services:
  web:
    <<: *quick
    command: sh -c "echo web >> /data/log; echo web >> /own/log; exec sleep 999"
    volumes: ["data:/data", "/own"]
  worker:
    <<: *quick
    command: sh -c "echo worker >> /data/log; exec sleep 999"
    volumes: ["data:/data"]
    network_mode: service:web
  report:
    image: IMAGE
    command: sh -c "echo report >> /data/log; echo report >> /out/log"
    volumes: ["data:/data", "out:/out"]
    deploy: {mode: replicated-job, labels: {shoal.cron: "0 0 29 2 *"}}
volumes: {data: , out: }
"#;

/// Runs `shoal LINE`, checks whether it succeeds, and returns all its output.
#[track_caller]
fn shoal(c: &Cluster, line: &str, succeeds: bool) -> String {
    let output = run(&mut c.hosts[1].shoal_command(&words(line)));
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("$ shoal {line}\n{text}");
    assert_eq!(output.status.success(), succeeds, "{line}");
    text
}

/// The directories of the host's volumes whose names begin with `prefix`.
fn volumes(c: &Cluster, host: usize, prefix: &str) -> Vec<PathBuf> {
    let all = c.hosts[host]
        .data_root()
        .join("volumes")
        .read_dir()
        .unwrap()
        .flatten();
    let found = all.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    found.map(|entry| entry.path()).collect()
}

/// Waits until only `host` has the stack's volumes, with so many starts of `web`, `worker` and `report` in them.
#[track_caller]
fn await_data(c: &Cluster, host: usize, [web, worker, report]: [usize; 3]) {
    let count = |volume: &str, line: &str| {
        let log = volumes(c, host, volume)
            .first()
            .map(|path| path.join("_data/log"));
        let text = log.and_then(|path| std::fs::read_to_string(path).ok());
        text.map_or(0, |text| text.matches(line).count())
    };
    eventually("all lines are in the volumes", LIMIT, || {
        let shared = ["web", "worker", "report"].map(|line| count("app_data", line));
        let own = (count("app_web.1.", "web"), count("app_out", "report"));
        (shared == [web, worker, report] && own == (web, report)).then_some(())
    });
    assert_eq!(volumes(c, 1 - host, "app_"), [] as [PathBuf; 0]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_group_moves_and_is_drained_with_its_data() {
    let c = Cluster::form(1, 1);
    Project::new(&c.hosts[0], "app", FILE).expect(DEPLOY, 0, &[]);
    let home = usize::from(volumes(&c, 0, "app_data").is_empty());
    let (first, second) = (name(&c.hosts[home]), name(&c.hosts[1 - home]));
    shoal(&c, "service run app_report", true);
    await_data(&c, home, [1, 1, 1]);

    let moved = shoal(&c, &format!("service move app_worker.1 {second}"), true);
    has(&moved, "app_web.1: moves with app_worker.1, app_report.1");
    shoal(&c, "service run app_report", true);
    await_data(&c, 1 - home, [2, 2, 2]);

    let options =
        format!("-d --name own --stop-signal KILL --constraint node.hostname=={second} --mount dst=/own");
    let create = format!("service create {options} {IMAGE} sh -c");
    let script = "touch /own/file; exec sleep 999";
    c.hosts[0].docker_ok(&[words(&create), vec![script]].concat());
    c.await_running(0, "own", 1, LIMIT);
    let drain = format!("node drain --move-volumes {second}");
    has(&shoal(&c, &drain, false), "own.1: node");
    ok(&c.hosts[0], "service rm own");

    let refusal = shoal(&c, &format!("node drain {second}"), false);
    has(&refusal, "app_web.1: ");
    let availability = format!("node inspect -f {{{{.Spec.Availability}}}} {second}");
    has(&shoal(&c, &availability, true), "active");
    let waiting = shoal(&c, &format!("node drain --allow-downtime {second}"), true);
    has(
        &waiting,
        "wait for their data on the node: app_report.1, app_web.1, app_worker.1.",
    );
    shoal(&c, &drain, true);
    await_data(&c, home, [3, 3, 2]);

    ok(
        &c.hosts[0],
        &format!("node update --availability active {second}"),
    );
    ok(&c.hosts[0], "service scale -d app_web=0 app_worker=0");
    shoal(&c, &format!("volume move {first}/app_out {second}"), true);
    ok(&c.hosts[0], "service scale -d app_web=1");
    shoal(&c, "service run app_report", true);
    await_data(&c, 1 - home, [4, 3, 3]);
}
