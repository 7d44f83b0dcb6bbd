//! `shoal` against a real daemon. `stand_in` compares it with Docker's CLI.

use shoal_tests_conformance::{Engine, IMAGE};
use shoal_tests_harness::{binary, busybox_tar, eventually, run};
use std::process::{Command, Stdio};

pub fn shoal(e: &Engine, args: &[&str]) -> (i32, String, String) {
    let mut command = e.command_of(binary("shoal").to_str().expect("a path"));
    let out = run(command.args(["-H", e.url()]).args(args));
    let text = |b: &[u8]| String::from_utf8_lossy(b).trim_end().to_owned();
    (
        out.status.code().unwrap_or(-1),
        text(&out.stdout),
        text(&out.stderr),
    )
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_reader_that_has_seen_enough_is_no_reason_to_panic() {
    let e = Engine::start();
    let mut command: Command = e.command_of(binary("shoal").to_str().expect("a path"));
    let command = command.args(["-H", e.url(), "info"]);
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("shoal starts");
    drop(child.stdout.take());
    let out = child.wait_with_output().expect("it ends");
    assert_eq!(out.status.code(), Some(141));
    assert_eq!(String::from_utf8_lossy(&out.stderr), "");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn flags_of_swarms_and_services_take_effect() {
    let e = Engine::ours();
    e.ok(&["import", &busybox_tar().display().to_string(), IMAGE]);
    let ok = |line: &str| {
        let (code, out, err) = shoal(&e, &line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, 0, "{line}: {err}");
        out
    };
    ok(
        "swarm init --advertise-addr 127.0.0.1 --data-path-port 7789 --default-addr-pool 10.77.0.0/16 \
        --default-addr-pool-mask-length 26 --task-history-limit 3 --cert-expiry 48h",
    );
    let swarm = e.api("GET", "/swarm", None).json();
    assert_eq!(
        [
            &swarm["DataPathPort"],
            &swarm["SubnetSize"],
            &swarm["Spec"]["Orchestration"]["TaskHistoryRetentionLimit"]
        ],
        [7789, 26, 3]
    );
    let [_, new] = ["old", "new"].map(|name| ok(&format!("network create -d overlay {name}")));
    ok(&format!(
        "service create --name web --network old --host old:192.0.2.1 --dns-search a.test --sysctl net.core.somaxconn=777 \
         --stop-signal KILL --update-monitor 1ms {IMAGE} tail -f /etc/hosts"
    ));
    let template = || e.api("GET", "/services/web", None).json()["Spec"]["TaskTemplate"].take();
    let before = template();
    ok("service update --label-add a=b --constraint-rm a==b --generic-resource-rm a web");
    assert_eq!(template(), before);
    ok("service update --network-rm old --network-add new --host-rm old --host-add new:192.0.2.2 web");
    assert_eq!(template()["Networks"], serde_json::json!([{"Target": new}]));
    let files = ok("exec web.1 cat /etc/hosts /etc/resolv.conf /proc/sys/net/core/somaxconn");
    assert!(
        files.ends_with("777") && files.contains("a.test") && !files.contains("\told"),
        "{files}"
    );
    eventually(
        "a line with its replica",
        std::time::Duration::from_secs(60),
        || {
            let log = ok("service logs --no-task-ids web");
            log.lines()
                .any(|line| line.starts_with("web.1@") && line.ends_with("| 192.0.2.2\tnew"))
                .then_some(())
        },
    );
    ok("service rm web");
}
