//! What `35de545` stores besides: users, the audit log, a trust policy, plugins, and the stack `shop` with its schedules.

use super::commands::{await_exec, await_output, command, in_volume, shoal, sorted_lines};
use super::sample::Sample;
use crate::across_nodes::{LIMIT, has, ok};
use crate::signed_images::refused;
use shoal_tests_harness::{Host, eventually, run_ok};
use std::fs;
use std::process::Command;

pub fn check(sample: &Sample, host: &Host) {
    await_output(sample.curl(host, &format!("{}:18091", host.address)), "second");
    check_audit_log(host);
    check_users(sample, host);
    check_plugins(host);
    check_dependency(host);
    shoal(host, "stack rollback shop");
    await_output(sample.curl(host, &format!("{}:18091", host.address)), "first");
    check_schedules(host);
    assert_eq!(in_volume(host, "shop_done", "cat runs"), "migrated");
    check_trust_policy(sample, host);
}

fn check_audit_log(host: &Host) {
    let log = shoal(
        host,
        "audit --format {{.User}}:{{.Kind}}:{{.Action}}:{{.Outcome}}",
    );
    has(&log, "ci:container:exec:ok");
    has(&log, "ann:service:remove:refused");
}

fn check_users(sample: &Sample, host: &Host) {
    let users = shoal(host, "user ls --format {{.Name}}:{{.Role}}:{{.Stacks}}:{{.Exec}}");
    assert_eq!(sorted_lines(&users), ["ann:viewer::", "ci:deployer:shop:yes"]);
    for user in ["ci", "ann"] {
        await_output(sample.request_as(user, host, "GET", "/services/shop_db"), "200");
    }
    for (user, method, path, status) in [
        // A deployer does not see the services of other stacks.
        ("ci", "DELETE", "/services/db", "404"),
        ("ann", "DELETE", "/services/shop_db", "403"),
        ("left", "GET", "/services", "401"),
    ] {
        assert_eq!(
            run_ok(&mut sample.request_as(user, host, method, path)),
            status,
            "{user}"
        );
    }
    shoal(host, "user add new --role viewer -o new.tar");
    let ca = run_ok(
        Command::new("tar")
            .arg("-xOf")
            .arg(sample.path("new.tar"))
            .arg("tls/docker/ca.pem"),
    );
    assert_eq!(ca, sample.read("users/ci/ca.pem"));
}

fn check_plugins(host: &Host) {
    await_exec(host, "holder", "cat /p/by /p/starts", "1 mine start start");
    await_output(
        command(host, "plugin inspect -f {{.Enabled}} vol idle wide"),
        "true false true",
    );
    for (plugin, expected) in [("vol", "1 mine"), ("wide", "1 ours")] {
        let volume = ok(host, &format!("volume create -d {plugin} of-{plugin}"));
        assert_eq!(in_volume(host, &volume, "cat by"), expected);
    }
}

fn check_dependency(host: &Host) {
    let replicas = "service ls -f name=waiter --format {{.Replicas}}";
    assert_eq!(ok(host, replicas), "0/1");
    ok(host, "service create -d --no-resolve-image --name late built:1");
    await_output(command(host, replicas), "1/1");
}

fn check_schedules(host: &Host) {
    assert_eq!(shoal(host, "service runs --logs 1 shop_report"), "reported");
    assert_eq!(shoal(host, "service run -d shop_report"), "2");
    await_tick(host);
}

/// Waits for a run of `shop_tick` that the sample does not have.
pub fn await_tick(host: &Host) {
    const LAST_STORED_RUN: u64 = 5;
    eventually("shop_tick runs again", LIMIT, || {
        let runs = shoal(host, "service runs --format {{.Run}}:{{.ExitCode}} shop_tick");
        let mut succeeded = runs.lines().filter_map(|run| run.strip_suffix(":0"));
        succeeded
            .any(|run| run.parse::<u64>().unwrap() > LAST_STORED_RUN)
            .then_some(())
    });
}

fn check_trust_policy(sample: &Sample, host: &Host) {
    ok(host, "run --rm --network none 127.0.0.1:5000/prod/signed:1 true");
    refused(host, "create 127.0.0.1:5000/prod/unsigned:1 true", "no signature");
    // The stored policy accepts both of these images.
    let policy = r#"{"local-builds": "accept", "rules": [{"scope": "*", "action": "reject"}]}"#;
    fs::write(sample.path("builds.json"), policy).unwrap();
    shoal(host, "trust verify --policy builds.json classic:1");
    let line = format!(
        "trust verify --policy {} committed:1",
        sample.path("builds.json").display()
    );
    crate::scheduled_backups::refused(host, &line, "is not trusted");
}
