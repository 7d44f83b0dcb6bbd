//! Limits that depend on other nodes, earlier specs or error messages, and their audit records.

use super::commands::refused;
use super::{CANARY, SOON};
use crate::across_nodes::{has, ok, words};
use crate::image_versions::shoal;
use serde_json::json;
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::eventually;
use shoal_tests_registry::Registry;

const SHOP: &str = "--label com.docker.stack.namespace=shop";
const IDLE: &str = "service create -d --no-resolve-image --replicas 0";

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_deployer_adds_log_details_whose_variables_a_viewer_cannot_read() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let viewer = host.add_user("ann", &["--role", "viewer"]);
    let deployer = host.add_user("bob", &["--role", "deployer", "--stack", "shop"]);
    let stack = "com.docker.stack.namespace=shop";
    ok(
        host,
        &format!("network create -d overlay --label {stack} shop_net"),
    );
    let create = format!(
        "service create -d --no-resolve-image --name shop_web --label {stack} --container-label {stack} \
         --container-label team=a -e TOKEN={CANARY} --restart-condition none --network shop_net \
         --log-driver json-file --log-opt tag=web --log-opt env=TOKEN --log-opt labels=team {IMAGE} echo hello"
    );
    deployer.docker_ok(host, &words(&create));
    eventually("the task has logged", SOON, || {
        ok(host, "service logs shop_web").contains("hello").then_some(())
    });
    for logs in [
        "service logs --details shop_web".to_owned(),
        format!("logs --details {}", ok(host, "ps -aq")),
    ] {
        has(&deployer.docker_ok(host, &words(&logs)), CANARY);
        has(
            &viewer.docker_ok(host, &words(&logs)),
            "TOKEN=[hidden],tag=web,team=a hello",
        );
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_viewer_reads_no_plugin_setting_or_quoted_value() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let viewer = host.add_user("ann", &["--role", "viewer"]);
    let (registry, _content) = host.within(|| Registry::default().serve());
    let plugin =
        json!({"name": "vol", "remote": format!("{registry}/vol:1"), "env": [format!("TOKEN={CANARY}")]});
    let spec = json!({"Name": "vol", "Mode": {"Global": {}}, "TaskTemplate": {"Runtime": "plugin", "PluginSpec": plugin}});
    let created = host.api("POST", "/services/create", Some(&spec));
    assert_eq!(created.status, 201, "{}", created.text());
    has(
        &viewer.docker_ok(host, &words("service inspect vol")),
        "TOKEN=[hidden]",
    );

    let operator = host.add_user("bob", &["--role", "operator"]);
    ok(
        host,
        &format!("volume create -o type=none -o o=bind -o device=/{CANARY} share"),
    );
    for (name, rest) in [
        ("command", format!("{IMAGE} {CANARY}")),
        ("mount", format!("-v share:/share:nocopy {IMAGE} true")),
    ] {
        ok(host, &format!("create --name {name} {rest}"));
        has(&host.docker_err(&["start", name]), CANARY);
        for text in [
            operator.docker_err(host, &["start", name]),
            viewer.docker_ok(host, &["inspect", name]),
        ] {
            assert!(text.contains("[hidden]") && !text.contains(CANARY), "{text}");
        }
    }

    let labels = "--label shoal.compose=true --label shoal.update.progress-deadline=1s";
    let check =
        format!("--health-cmd {CANARY} --health-interval 200ms --health-retries 1 --stop-signal KILL");
    ok(
        host,
        &format!("service create -d --no-resolve-image --name sick {labels} {check} {IMAGE} sleep 1000"),
    );
    let tasks = "service ps --no-trunc sick";
    eventually("a task's error has the check's output", SOON, || {
        ok(host, tasks).contains(CANARY).then_some(())
    });
    let text = viewer.docker_ok(host, &words(tasks));
    assert!(text.contains("[hidden]") && !text.contains(CANARY), "{text}");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn no_node_lets_a_deployer_publish_another_nodes_port() {
    let mut c = Cluster::form(1, 1);
    let worker = &mut c.hosts[1];
    let config = json!({"metrics-addr": format!("{}:8443", worker.address), "cluster-access": false});
    worker.stop();
    std::fs::write(worker.dir().join("daemon.json"), config.to_string()).expect("a file");
    worker.start();
    let manager = &c.hosts[0];
    let deployer = manager.add_user("ci", &words("--role deployer --stack shop"));
    ok(manager, &format!("network create -d overlay {SHOP} shop_net"));
    ok(manager, &format!("{IDLE} --name blog -p 8081:80 {IMAGE}"));
    let create = |port: u16| format!("{IDLE} {SHOP} --name shop_web --network shop_net -p {port}:80 {IMAGE}");
    eventually("the worker has reported its port", SOON, || {
        let ports = manager.api("GET", "/shoal/nodes/-/ports", None);
        ports.text().contains("8443").then_some(())
    });
    for port in [8443, 4790, 8081] {
        refused(
            &deployer,
            manager,
            &create(port),
            &format!("publishing port {port} needs"),
        );
    }
    deployer.docker_ok(manager, &words(&create(8080)));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_operator_of_all_stacks_restores_no_removed_access() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let operator = host.add_user("bob", &["--role", "operator"]);
    let secret = json!({"Name": "key", "Data": "eA=="});
    assert_eq!(host.api("POST", "/secrets/create", Some(&secret)).status, 201);
    ok(
        host,
        &format!("{IDLE} --name web --secret key -p 443:443 -p 8080:80 {IMAGE}"),
    );
    let update = |change: &str| ok(host, &format!("service update -d {change} web"));
    let rollback = "service rollback -d web";
    update("--env-add A=1 --publish-rm 80");
    operator.docker_ok(host, &words(rollback));
    update("--secret-rm key");
    refused(
        &operator,
        host,
        rollback,
        "restoring secret \"key\" needs the admin role",
    );
    update("--publish-rm 443");
    refused(
        &operator,
        host,
        rollback,
        "restoring port 443 needs the admin role",
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn audit_records_have_a_refusals_stack_and_a_grant() {
    let c = Cluster::form(1, 0);
    let host = &c.hosts[0];
    let viewer = host.add_user("ann", &words("--role viewer --stack blog"));
    ok(host, &format!("{IDLE} {SHOP} --name shop_db {IMAGE}"));
    refused(&viewer, host, "service rm shop_db", "deployer role");
    refused(
        &viewer,
        host,
        &format!("network create {SHOP} shop_net"),
        "deployer role",
    );
    viewer.docker_err(host, &words("service inspect shop_db"));
    let records = shoal(
        host,
        "audit --stack shop --outcome refused --format {{.Action}}:{{.Object}}",
    );
    for expected in ["remove:shop_db", "create:shop_net", "inspect:shop_db"] {
        has(&records, expected);
    }
    has(&shoal(host, "audit --object ann"), "role=viewer, stacks=blog");
}
