//! Updates of a service that is judged by what its predecessor served: ports, or the probe of its route.

use super::{DEPLOY, Project};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{eventually, run};
use std::collections::BTreeSet;
use std::time::Duration;

/// Nothing ever listens on 9229.
const SITE: &str = r#"
services:
  web:
    image: IMAGE
    command: sh -c "echo one > /index.html; exec httpd -f -p 3000"
    restart: always
    stop_signal: SIGKILL
    ports: ["8102:3000", "9229:9229"]
    deploy:
      update_config: {order: start-first, monitor: 300ms}
      rollback_config: {monitor: 300ms}
      labels: {shoal.update.progress-deadline: 60s}
"#;

fn visit(p: &Project<'_>) -> String {
    let options = ["-sSf", "-m5", "--noproxy", "*", "http://127.0.0.1:8102/"];
    let output = run(p.host.command("curl").args(options));
    let text = [output.stdout, output.stderr].concat();
    String::from_utf8_lossy(&text).trim().to_owned()
}

/// The pages and errors that a visitor gets during `work`.
fn visits_during(p: &Project<'_>, work: impl FnOnce() + Send) -> Vec<String> {
    std::thread::scope(|scope| {
        let (work, mut pages) = (scope.spawn(work), Vec::new());
        while !work.is_finished() {
            pages.push(visit(p));
            std::thread::sleep(Duration::from_millis(100));
        }
        work.join().unwrap();
        pages.push(visit(p));
        pages
    })
}

/// Each of them once.
fn seen_during(p: &Project<'_>, work: impl FnOnce() + Send) -> Vec<String> {
    Vec::from_iter(BTreeSet::from_iter(visits_during(p, work)))
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_server_that_visitors_cannot_reach_fails_a_repeated_deploy_too() {
    let c = Cluster::form(1, 0);
    let file = SITE.replace("-p 3000", "-p [$$(grep ^fd77 /etc/hosts | cut -f1)]:3000")
        + "networks: {default: {enable_ipv6: true, ipam: {config: [{subnet: 10.77.0.0/24}, {subnet: 'fd77::/64'}]}}}\n";
    let p = Project::new(&c.hosts[0], "bound", &file);
    p.expect(DEPLOY, 1, &["HOSTNAME=0.0.0.0"]);
    eventually("it runs", Duration::from_secs(40), || {
        p.docker("service ls").contains("1/1").then_some(())
    });
    p.expect(DEPLOY, 1, &["HOSTNAME=0.0.0.0"]);
    p.shoal("status", 1, &["HOSTNAME=0.0.0.0"]);

    p.edit("compose.yaml", "[$$(grep ^fd77 /etc/hosts | cut -f1)]:", "");
    p.expect(DEPLOY, 0, &[]);
    await_page(&p, "one");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_published_port_that_misses_the_server_is_named() {
    let c = Cluster::form(1, 0);
    let file = SITE
        .replace("8102:3000", "8102:8000")
        .replace("monitor: 300ms", "monitor: 2s");
    let p = Project::new(&c.hosts[0], "missed", &file);
    p.expect(DEPLOY, 0, &["leads to port 8000", ":3000"]);
    p.shoal("status --stack missed", 1, &["leads to port 8000"]);

    p.edit("compose.yaml", "8102:8000", "8102:3000");
    p.expect(DEPLOY, 0, &[]);
    await_page(&p, "one");
    p.shoal("status --stack missed", 0, &[]);
}

fn await_page(p: &Project<'_>, page: &str) {
    eventually(page, Duration::from_secs(30), || (visit(p) == page).then_some(()));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_version_that_never_listens_fails_beside_the_working_one() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "site", SITE);
    p.expect(DEPLOY, 0, &[]);
    await_page(&p, "one");
    p.edit("compose.yaml", "exec httpd", "sleep 999; exec httpd");
    p.edit("compose.yaml", "60s", "9s");
    let failure = [
        "TCP port 3000: nothing listens",
        "stop publishing the port",
        "has returned to revision 1",
    ];
    assert_eq!(seen_during(&p, || p.expect(DEPLOY, 1, &failure)), ["one"]);
    p.edit("compose.yaml", ": 9s", ": 60s");
    p.edit("compose.yaml", r#""8102:3000", "9229:9229""#, "");
    p.expect(DEPLOY, 0, &[]);
}

/// Only the route's own path has the status.
const ROUTED: &str = r#"
services:
  web:
    image: IMAGE
    command: sh -c "echo $$FIRST > /status; (sleep 2; echo $$LATER > /status) & exec httpd -f -p 3000 -h /www"
    environment: {FIRST: 500, LATER: 500}
    configs: [{source: page, target: /www/cgi-bin/page, mode: 0555}]
    stop_signal: SIGKILL
    x-shoal: {http: {host: shop.lan, path: /cgi-bin/page, port: 3000, tls: "off"}}
    deploy:
      update_config: {order: start-first, monitor: 2s}
      rollback_config: {monitor: 300ms}
      labels: {shoal.update.progress-deadline: 60s}
configs:
  page:
    content: |
      #!/bin/sh
      printf 'HTTP/1.0 %s X\r\n\r\n' $$([ -z "$$PATH_INFO" ] && cat /status || echo 200)
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_first_version_that_responds_with_errors_is_listed_until_it_serves() {
    let c = Cluster::form(1, 1);
    crate::ingress_process::enable(&c.hosts[0], serde_json::json!({}));
    let file = ROUTED
        .replace("      labels: {shoal.update.progress-deadline: 60s}\n", "")
        .replace("monitor: 2s", "monitor: 8s");
    let p = Project::new(&c.hosts[0], "first", &file);
    let failure = "status 500 for GET /cgi-bin/page";
    let deploy = || {
        p.expect(DEPLOY, 0, &["warning: first_web: failing probe", failure]);
        p.shoal("status --stack first", 1, &["has served no visitor yet", failure]);
    };
    let await_no_problem = || {
        eventually("no problem", Duration::from_secs(90), || {
            let mut status = p.host.shoal_command(&["status", "--stack", "first"]);
            run(&mut status).status.success().then_some(())
        });
    };
    deploy();
    // One proxy's visitor is enough.
    crate::ingress_process::await_page(&c.hosts[1], "http://shop.lan/cgi-bin/page/other");
    await_no_problem();

    // A new task has to prove itself again, and recovers without a visitor.
    p.edit("compose.yaml", "FIRST: 500", "FIRST: 500, VERSION: 2");
    deploy();
    for host in &c.hosts {
        for id in host.docker_ok(&["ps", "-q", "-f", "name=first_web"]).lines() {
            // The predecessor may be stopping.
            host.docker(&["exec", id, "sh", "-c", "echo 404 > /status"]);
        }
    }
    await_no_problem();
    assert!(
        !p.docker("service ps -f desired-state=running first_web")
            .contains("failing probe")
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_routed_version_that_responds_with_errors_fails_unless_its_predecessor_did() {
    let c = Cluster::form(1, 0);
    crate::ingress_process::enable(&c.hosts[0], serde_json::json!({}));
    let p = Project::new(&c.hosts[0], "probed", ROUTED);
    let edit = |old, new| p.edit("compose.yaml", old, new);
    p.expect(DEPLOY, 0, &[]);
    edit("LATER: 500", "LATER: 502");
    p.expect(DEPLOY, 0, &[]);
    edit("FIRST: 500, LATER: 502", "FIRST: 200, LATER: 200");
    p.expect(DEPLOY, 0, &[]);
    edit("FIRST: 200", "FIRST: 503");
    p.expect(DEPLOY, 0, &[]);

    let good = p.docker("ps -q -f name=probed_web");
    edit("FIRST: 503, LATER: 200", "FIRST: 500, LATER: 500");
    edit("60s", "9s");
    p.expect(
        DEPLOY,
        1,
        &["status 500 for GET /cgi-bin/page", "has returned to revision 4"],
    );
    let running = p.docker("ps -q -f name=probed_web");
    assert!(good.lines().any(|id| running.contains(id)), "{good} has stopped");
    crate::ingress_process::await_page(p.host, "http://shop.lan/cgi-bin/page");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_backend_that_never_listens_fails_and_one_that_moves_or_retires_does_not() {
    let file = r#"
services:
  app:
    image: IMAGE
    command: sh -c "sleep $$DELAY; exec httpd -f -p $$PORT"
    environment: {DELAY: 0, PORT: 8000}
    stop_signal: SIGKILL
    deploy:
      update_config: {monitor: 2s}
      rollback_config: {monitor: 2s}
      labels: {shoal.update.progress-deadline: 60s}
"#;
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "back", file);
    let edit = |old, new| p.edit("compose.yaml", old, new);
    p.expect(DEPLOY, 0, &[]);
    edit("DELAY: 0", "DELAY: 999");
    edit("60s", "9s");
    let failure = [
        "TCP port 8000: nothing listens",
        "if it is no longer a server, add a health check",
        "has returned to revision 1",
    ];
    p.expect(DEPLOY, 1, &failure);
    edit(": 9s", ": 60s");
    edit("DELAY: 999, PORT: 8000", "DELAY: 2, PORT: 9000");
    p.expect(DEPLOY, 0, &[]);
    edit("httpd -f -p $$PORT", "sleep 999");
    p.expect(DEPLOY, 0, &[]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_backend_starts_first_but_a_scheduler_and_a_cache_do_not() {
    let file = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  restart: always
  deploy: {update_config: {monitor: 2s}, rollback_config: {monitor: 2s}}
services:
  front: {<<: *quick, command: httpd -f -p 80, ports: ["8102:80"], depends_on: [app, beat, cache]}
  app: {<<: *quick, command: httpd -f -p 8000}
  beat: {<<: *quick, command: sleep 999}
  cache: {<<: *quick, command: httpd -f -p 6379}
"#;
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "site", file);
    p.expect(DEPLOY, 0, &[]);
    for (name, command, stays) in [
        ("app", "httpd -f -p 8000", true),
        ("beat", "sleep 999", false),
        ("cache", "httpd -f -p 6379", false),
    ] {
        let running = || p.docker(&format!("ps -q --filter name=site_{name}"));
        let before = running();
        p.edit("compose.yaml", command, "ls /missing");
        p.expect(DEPLOY, 1, &["has returned"]);
        assert_eq!(running() == before, stays, "{name}");
        p.edit("compose.yaml", "ls /missing", command);
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn slow_versions_and_their_rollbacks_lose_no_visitor() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "site", SITE);
    let edit = |old, new| p.edit("compose.yaml", old, new);
    // It listens only after it has begun to count as running.
    edit("exec httpd", "sleep 8; exec httpd");
    p.expect(DEPLOY, 0, &[]);
    await_page(&p, "one");
    // Its node looks at it about once a second by now.
    std::thread::sleep(Duration::from_secs(3));

    edit("exec httpd", "exit 3; exec httpd");
    let failure = ["non-zero exit (3)", "has returned to revision 1"];
    assert_eq!(seen_during(&p, || p.expect(DEPLOY, 1, &failure)), ["one"]);

    // The rollback must not wait for the port that only this version opens.
    edit("exit 3", "httpd -p 9229");
    edit("echo one", "echo two");
    assert_eq!(seen_during(&p, || p.expect(DEPLOY, 0, &[])), ["one", "two"]);
    let rollback = || p.expect("rollback --timeout 3m", 0, &[]);
    assert_eq!(seen_during(&p, rollback), ["one", "two"]);
    await_page(&p, "one");

    edit("sleep 8", "sleep 999");
    edit(
        "    ports:",
        "    healthcheck: {test: 'true', interval: 200ms}\n    ports:",
    );
    p.expect(DEPLOY, 0, &[]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_port_stays_with_its_owner_until_the_successor_is_ready() {
    let service = |name: &str, start: &str, more: &str| {
        format!(
            r#"
  {name}:
    image: IMAGE
    command: sh -c "{start}; echo {name} > /index.html; exec httpd -f -p 3000"
    stop_signal: SIGKILL
    deploy: {{update_config: {{monitor: 500ms}}, restart_policy: {{max_attempts: 1, delay: 100ms}}}}
    {more}"#
        )
    };
    let port = r#"ports: ["8102:3000"]"#;
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "site", "");
    let write = |services: &[String]| {
        let file = format!("services:{}", services.concat());
        std::fs::write(p.dir.join("compose.yaml"), file.replace("IMAGE", IMAGE)).unwrap();
    };
    write(&[service("web", "true", port)]);
    p.expect(DEPLOY, 0, &[]);
    await_page(&p, "web");

    let front = |start| service("front", start, &format!("{port}\n    depends_on: [web]"));
    write(&[service("web", "true", ""), front("exit 3")]);
    let stays = "Port 8102 stays with site_web until site_front is ready";
    let failure = [stays, "has returned to revision 1"];
    assert_eq!(seen_during(&p, || p.expect(DEPLOY, 1, &failure)), ["web"]);

    write(&[service("renamed", "exec sleep 999", port)]);
    let silent = || {
        p.expect(
            "deploy --prune --timeout 15s",
            1,
            &["take over the published port 8102"],
        )
    };
    assert_eq!(seen_during(&p, silent), ["web"]);

    // The switch itself is two writes, between which a request may fail.
    let assert_switch = |line: &str, pages: [&str; 2]| {
        let seen = visits_during(&p, || p.expect(line, 0, &[]));
        let failed = seen.iter().filter(|page| !pages.contains(&page.as_str()));
        assert!(
            failed.count() <= 3 && seen.last().unwrap() == pages[1],
            "{seen:?}"
        );
        p.expect("diff", 0, &["No changes"]);
    };
    write(&[service("web", "true", ""), front("sleep 2")]);
    assert_switch(DEPLOY, ["web", "front"]);
    write(&[service("renamed", "sleep 2", port)]);
    assert_switch(&format!("{DEPLOY} --prune"), ["front", "renamed"]);
    assert_eq!(p.docker("service ls --format {{.Name}}"), "site_renamed");
    let seen = visits_during(&p, || p.expect("rollback --timeout 3m", 0, &[]));
    let failed = seen
        .iter()
        .filter(|page| !["renamed", "front"].contains(&page.as_str()));
    assert!(failed.count() <= 3 && seen.last().unwrap() == "front", "{seen:?}");

    // Between two services that stay, in both orders.
    write(&[service("front", "true", ""), service("web", "true", port)]);
    p.expect(DEPLOY, 0, &[]);
    await_page(&p, "web");
    p.expect("rollback --timeout 3m", 0, &[]);
    await_page(&p, "front");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_owner_that_stays_behind_its_successor_starts_first_and_once() {
    let file = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 500ms}}
services:
  app: {<<: *quick, command: sh -c "sleep 2; echo one > /index.html; exec httpd -f -p 3000", ports: ["8102:3000"]}
"#;
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "site", file);
    p.expect(DEPLOY, 0, &[]);
    await_page(&p, "one");
    let front = |name: &str, port: u16| {
        format!(
            r#"}}
  {name}: {{<<: *quick, command: sh -c "echo {name} > /index.html; exec httpd -f -p {port}", ports: ["8102:{port}"]"#
        )
    };
    p.edit("compose.yaml", "echo one", "echo two");
    p.edit("compose.yaml", r#", ports: ["8102:3000"]"#, &front("front", 80));
    let seen = visits_during(&p, || p.expect(DEPLOY, 0, &[]));
    let failed = seen
        .iter()
        .filter(|page| !["one", "two", "front"].contains(&page.as_str()));
    assert!(failed.count() <= 3 && seen.last().unwrap() == "front", "{seen:?}");
    let tasks = |name: &str| p.docker(&format!("service ps -q site_{name}")).lines().count();
    assert_eq!((tasks("app"), tasks("front")), (2, 1));
    let previous = p.docker("service inspect -f {{.PreviousSpec.TaskTemplate.ContainerSpec.Args}} site_app");
    assert!(previous.contains("echo one"), "{previous}");

    // The owner's new version has another port, as when PHP-FPM replaces Apache.
    p.edit("compose.yaml", "-p 80", "-p 9000");
    p.edit("compose.yaml", r#", ports: ["8102:80"]"#, &front("outer", 81));
    let refused = || p.expect("deploy --timeout 15s", 1, &["order: stop-first", "has returned"]);
    assert_eq!(seen_during(&p, refused), ["front"]);
    p.edit("compose.yaml", "500ms}", "500ms, order: stop-first}");
    p.expect("deploy --timeout 100s", 0, &[]);
    await_page(&p, "outer");
    p.expect("diff", 0, &["No changes"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_task_does_not_wait_for_its_health_interval() {
    let c = Cluster::form(1, 0);
    // The check passes at once, as that of a database's temporary server does, and then fails for a while.
    let file = r#"
services:
  web:
    image: IMAGE
    command: sh -c "touch /ok; sleep 1; rm /ok; echo one > /index.html; httpd -p 3000; sleep 1; touch /ok /ready; exec sleep 999"
    stop_signal: SIGKILL
    ports: ["8102:3000"]
    healthcheck: {test: "test -e /ok && ls /", interval: 1h, retries: 1}
    deploy: {update_config: {monitor: 100ms}}
  silent:
    image: IMAGE
    command: sleep 999
    stop_signal: SIGKILL
    healthcheck: {test: "true", interval: 1h}
"#;
    let p = Project::new(&c.hosts[0], "site", file);
    p.expect(DEPLOY, 0, &[]);
    await_page(&p, "one");
    let id = p.docker("ps -q -f name=site_web");
    let log = p.docker(&format!("inspect {id}"));
    assert!(
        log.contains("\\nready\\n") && !log.contains(r#""ExitCode": 1"#),
        "{log}"
    );
}
