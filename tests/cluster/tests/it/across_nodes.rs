//! Any node's containers through any other node, with the stock CLI.

use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, eventually, run_ok};
use std::fs::File;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

pub const LIMIT: Duration = Duration::from_secs(60);

pub fn name(host: &Host) -> String {
    format!("host{}", host.number)
}

pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

pub fn ok(host: &Host, line: &str) -> String {
    host.docker_ok(&words(line))
}

/// `line` and then `sh -c SCRIPT`.
pub fn sh(host: &Host, line: &str, script: &str) -> String {
    host.docker_ok(&[words(line), vec!["sh", "-c", script]].concat())
}

#[track_caller]
pub fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

#[track_caller]
fn refused(host: &Host, line: &str, why: &str) {
    has(&host.docker_err(&words(line)), why);
}

/// A command that runs on, and what it has written.
struct Background(Child, std::path::PathBuf);

impl Background {
    fn start(host: &Host, line: &str) -> Self {
        let path = host.dir().join(format!("{}.out", words(line)[0]));
        let file = File::create(&path).unwrap();
        let mut command = host.docker_command(&words(line));
        Self(
            command
                .stderr(file.try_clone().unwrap())
                .stdout(file)
                .spawn()
                .unwrap(),
            path,
        )
    }

    fn awaits(&self, part: &str) -> String {
        eventually(part, LIMIT, || {
            std::fs::read_to_string(&self.1)
                .ok()
                .filter(|text| text.contains(part))
        })
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

const CREATE: &str = "service create -d --no-resolve-image --stop-grace-period 100ms --name web";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_task_is_reached_through_a_worker() {
    let c = Cluster::form(1, 2);
    let (near, far) = (&c.hosts[1], &c.hosts[2]);
    // The far node can only dial out.
    let rules = "add table inet closed; add chain inet closed input { type filter hook input priority 0; }; \
                 add rule inet closed input tcp flags & (syn | ack) == syn drop";
    run_ok(far.command("nft").arg(rules));
    sh(
        near,
        &format!("{CREATE} --constraint node.hostname=={} {IMAGE}", name(far)),
        "echo up; exec sleep 1000",
    );
    c.await_running(0, "web", 1, LIMIT);
    let (task, container) = (c.tasks(0, "web").remove(0).id, ok(far, "ps -q --no-trunc"));
    let full_name = format!("web.1.{task}");
    for reference in [
        &container[..12],
        &container,
        &task,
        &task[..12],
        "web.1",
        &full_name,
    ] {
        assert_eq!(ok(near, &format!("exec {reference} hostname")), container[..12]);
    }
    assert_eq!(ok(near, &format!("logs {task}")), "up");
    refused(near, &format!("kill {}", &task[..4]), "No such container");
    assert_eq!(
        near.docker(&["exec", "web.1", "sh", "-c", "exit 7"])
            .status
            .code(),
        Some(7)
    );
    // Scripts for Docker find a task's members under its id.
    let format = "{{.ID}} {{.Status.ContainerStatus.ContainerID}}";
    assert_eq!(
        near.docker_ok(&["inspect", "-f", format, &task]),
        format!("{task} {container}")
    );

    let (sent, back) = (near.dir().join("sent"), near.dir().join("back"));
    let mut random = std::io::Read::take(File::open("/dev/urandom").unwrap(), 100_000_000);
    std::io::copy(&mut random, &mut File::create(&sent).unwrap()).unwrap();
    let mut exec = near.docker_command(&words("exec -i web.1 cat"));
    exec.stdin(File::open(&sent).unwrap())
        .stdout(File::create(&back).unwrap());
    assert!(exec.status().unwrap().success());
    run_ok(Command::new("cmp").arg(sent).arg(back));

    // A process may end before its input does.
    let mut exec = near.docker_command(&words("exec -i web.1 true"));
    assert!(
        exec.stdin(File::open("/dev/zero").unwrap())
            .status()
            .unwrap()
            .success()
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn plain_containers_are_run_and_reached_by_node() {
    // Each manager holds its own node's session, so one of them relays.
    let mut c = Cluster::form(2, 0);
    let (near, far) = (&c.hosts[0], &c.hosts[1]);
    let node = name(far);
    let events = Background::start(near, "events --since 0 --filter node=all");
    sh(near, &format!("run --name local {IMAGE}"), "echo mine > /mark");
    ok(near, "commit local only:here");
    assert_eq!(
        ok(near, &format!("run --rm --name {node}/ only:here cat /mark")),
        "mine"
    );
    refused(
        near,
        "run --name nowhere/x only:here true",
        "node nowhere not found",
    );

    let id = sh(
        far,
        "run -d -p 8080:80 --name box only:here",
        "while echo tick; do sleep 0.2; done",
    );
    has(&ok(near, &format!("top {}", &id[..12])), "tick");
    refused(near, "top box", "No such container: box");
    has(&ok(near, &format!("port {node}/box")), "8080");
    has(&ok(near, &format!("stats --no-stream {node}/box")), "box");
    has(&ok(near, &format!("logs {node}/box")), "tick");
    Background::start(near, &format!("attach --no-stdin {node}/box")).awaits("tick");
    let file = near.dir().join("mark").display().to_string();
    ok(near, &format!("cp {node}/box:/mark {file}"));
    ok(near, &format!("cp {file} {node}/box:/again"));
    assert_eq!(ok(far, "exec box cat /again"), "mine");

    let listed = |nodes: &str| {
        ok(
            near,
            &format!("ps -a --format {{{{.Names}}}} --filter node={nodes}"),
        )
    };
    assert_eq!(listed(&node), format!("{node}/box"));
    has(&listed("all"), &format!("{}/local", name(near)));
    assert_eq!(ok(near, "ps -q"), "");
    ok(near, &format!("kill {node}/box"));
    has(
        &events.awaits(&format!("container die {id}")),
        &format!("node.name={node}"),
    );

    c.hosts[1].crash();
    events.awaits("node unreachable");
    for unknown in ["nobody", "web.1", "0123456789abcdef"] {
        let began = Instant::now();
        let answer = c.hosts[0].api("GET", &format!("/containers/{unknown}/json"), None);
        assert_eq!(answer.message(), format!("No such container: {unknown}"));
        assert!(
            began.elapsed() < Duration::from_secs(6),
            "{unknown} has waited for a leader"
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn closed_nodes_give_service_logs_and_nothing_else() {
    let mut c = Cluster::form_with(1, 1, r#"{"cluster-access": false}"#);
    let (manager, worker) = (&c.hosts[0], name(&c.hosts[1]));
    let options = "--mode global -e NODE={{.Node.Hostname}} -e RUN=first";
    sh(
        manager,
        &format!("{CREATE} {options} {IMAGE}"),
        "echo $RUN on $NODE; exec sleep 1000",
    );
    c.await_running(0, "web", 2, LIMIT);
    refused(manager, &format!("exec web.{worker} true"), "cluster-access");
    refused(
        manager,
        &format!("run --name {worker}/x {IMAGE} true"),
        "cluster-access",
    );
    ok(manager, &format!("exec web.{} true", name(manager)));
    let list = manager.api("GET", r#"/containers/json?filters={"node":["all"]}"#, None);
    assert_eq!(list.header("x-shoal-missing-nodes"), Some(worker.as_str()));

    let follower = Background::start(manager, "service logs -f web");
    follower.awaits(&format!("first on {worker}"));
    ok(
        manager,
        "service update -d --no-resolve-image --update-parallelism 2 --env-add RUN=second web",
    );
    let followed = follower.awaits(&format!("second on {worker}"));
    assert_eq!(followed.matches(&format!("first on {worker}")).count(), 1);

    c.hosts[1].crash();
    let missing = format!("no logs from node {worker}");
    follower.awaits(&missing);
    let partial = c.hosts[0].docker(&words("service logs web"));
    has(
        &String::from_utf8_lossy(&partial.stdout),
        &format!("first on {}", name(&c.hosts[0])),
    );
    has(&String::from_utf8_lossy(&partial.stderr), &missing);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn every_docker_cli_lists_names_that_it_can_use() {
    let c = Cluster::form(1, 1);
    let (near, far) = (&c.hosts[0], &c.hosts[1]);
    ok(far, &format!("run -d --name box -h inside {IMAGE} sleep 1000"));
    let listed = ok(near, "ps --filter node=all --format {{.Names}}");
    assert_eq!(ok(near, &format!("exec {listed} hostname")), "inside");

    let path = "/containers/json?filters=%7B%22node%22%3A%5B%22all%22%5D%7D";
    for (version, expected) in [
        ("28.5.2", format!("{}/box", name(far))),
        ("29.5.2", format!("box@{}", name(far))),
    ] {
        let agent = format!("User-Agent: Docker-Client/{version} (linux)\r\n");
        let list = shoal_tests_harness::request_raw(&near.socket(), "GET", path, &agent, &[]).unwrap();
        assert_eq!(list.json()[0]["Names"][0], format!("/{expected}"));
        assert_eq!(ok(near, &format!("exec {expected} hostname")), "inside");
    }
}
