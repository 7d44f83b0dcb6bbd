//! Each role against each route and against the stock CLI, over TLS, on a manager and on a worker.

mod commands;
mod limits;
mod routes;
mod traefik;

use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, User};
use std::time::Duration;

/// In every value that is hidden below the deployer role.
const CANARY: &str = "c4n4ry";
const SOON: Duration = Duration::from_secs(30);

/// The operator and the deployer have `--exec`. Only the deployer is limited, to the stack `shop`.
struct Users {
    discovery: User,
    viewer: User,
    operator: User,
    deployer: User,
    admin: User,
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn each_role_gets_what_it_allows_and_no_more() {
    let c = Cluster::form(1, 1);
    let manager = &c.hosts[0];
    let add = |role: &str, options: &[&str]| manager.add_user(role, &[&["--role", role], options].concat());
    let users = Users {
        discovery: add("discovery", &[]),
        viewer: add("viewer", &[]),
        operator: add("operator", &["--exec"]),
        deployer: add("deployer", &["--exec", "--allow-build", "--stack", "shop"]),
        admin: add("admin", &[]),
    };
    let file = stack_file(manager, "");
    // Through the worker, which has to look everything up on the manager.
    users.deployer.docker_ok(&c.hosts[1], &deploy(&file, "shop"));
    users.admin.docker_ok(manager, &deploy(&file, "blog"));
    for service in ["shop_web", "blog_web"] {
        c.await_running(0, service, 1, SOON);
    }
    // The internal CA can be read only once the ingress was enabled.
    let settings = serde_json::json!({"ACMEDirectory": "https://127.0.0.1:1/dir"});
    assert!(
        manager
            .api("POST", "/shoal/ingress/enable", Some(&settings))
            .status
            < 300
    );
    shoal_tests_harness::eventually("the internal CA", SOON, || {
        (manager.api("GET", "/shoal/ingress/ca", None).status == 200).then_some(())
    });
    for host in &c.hosts {
        routes::check(host, manager, &users);
    }
    commands::check(&c, &users);
}

fn deploy<'a>(file: &'a str, stack: &'a str) -> [&'a str; 7] {
    [
        "stack",
        "deploy",
        "--detach",
        "--resolve-image=never",
        "-c",
        file,
        stack,
    ]
}

/// Writes a stack with one object of each kind. `more` is a further line of its service, which runs on the manager.
fn stack_file(host: &Host, more: &str) -> String {
    let stack = format!(
        r#"
services:
  web:
    image: {IMAGE}
    command: [sh, -c, "sleep 100000; echo {CANARY}"]
    environment: [TOKEN={CANARY}]
    healthcheck: {{test: "echo {CANARY}", interval: 500ms}}
    stop_signal: KILL
    secrets: [key]
    configs: [page]
    volumes: ["db_data:/data"]
    deploy:
      placement: {{constraints: [node.role==manager]}}
      restart_policy: {{delay: 100ms}}
    {more}
secrets: {{key: {{file: content}}}}
configs: {{page: {{file: content}}}}
volumes: {{db_data: {{}}}}
"#
    );
    let path = host.dir().join("stack.yml");
    std::fs::write(host.dir().join("content"), CANARY).expect("a file");
    std::fs::write(&path, stack).expect("a file");
    path.display().to_string()
}

/// The running container of a stack's service.
fn container(manager: &Host, stack: &str) -> String {
    let name = format!("name={stack}_web");
    manager.docker_ok(&["ps", "-q", "--no-trunc", "--filter", &name])
}
