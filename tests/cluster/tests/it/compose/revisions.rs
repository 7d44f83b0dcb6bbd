//! The leader stores and applies each deploy: it succeeds, or the last good revision serves.

use super::deployer::Client;
use super::{DEPLOY, Project, check_output};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Host, eventually, run, run_ok};
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(90);

/// No service has a `deploy` section.
const SITE: &str = r#"
services:
  migrate: {image: IMAGE, command: sh -c "exit 0"}
  web:
    image: IMAGE
    command: sh -c "echo one > /index.html; exec httpd -f -p 8080"
    stop_signal: SIGKILL
    depends_on: {migrate: {condition: service_completed_successfully}}
    x-shoal: {http: {host: [site.lan], port: 8080, tls: "off"}}
"#;

const APP: &str = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 2s}, rollback_config: {monitor: 300ms}}
services:
  web:
    <<: *quick
    command: sh -c "echo $$(cat /run/secrets/token /site/index) > /seen; exec sleep 999"
    secrets: [token]
    volumes: ["./site:/site:ro"]
secrets:
  token: {environment: APP_TOKEN}
"#;

const STORE: &str = r#"
x-quick: &quick
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 2s}, rollback_config: {monitor: 300ms}}
services:
  db:
    <<: *quick
    build: {dockerfile_inline: "FROM IMAGE\nCOPY page /page"}
    command: sh -c "grep page1 /page >> /d/log && exec sleep 999"
    volumes: ["data:/d"]
  worker: {<<: *quick, image: IMAGE, command: sleep 999}
volumes: {data: }
"#;

const GATED: &str = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}, rollback_config: {monitor: 300ms}}
services:
  db: {<<: *quick, command: sleep 999, healthcheck: {test: "true", interval: 200ms}}
  migrate: {image: IMAGE, command: echo schema1, depends_on: {db: {condition: service_healthy}}}
  web: {<<: *quick, command: sleep 901, depends_on: {migrate: {condition: service_completed_successfully}}}
"#;

fn app<'a>(host: &'a Host, name: &str) -> Project<'a> {
    let p = Project::new(host, name, APP);
    fs::create_dir(p.dir.join("site")).unwrap();
    fs::write(p.dir.join("site/index"), "index1").unwrap();
    p
}

pub(super) fn outcomes(p: &Project<'_>) -> String {
    let output = run(&mut p.command("history --format {{.Outcome}}"));
    String::from_utf8_lossy(&output.stdout).trim().replace('\n', " ")
}

fn await_outcomes(p: &Project<'_>, expected: &str) {
    eventually(expected, LIMIT, || (outcomes(p) == expected).then_some(()));
}

fn args(p: &Project<'_>, service: &str) -> String {
    p.docker(&format!(
        "service inspect -f {{{{.Spec.TaskTemplate.ContainerSpec.Args}}}} {service}"
    ))
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn one_replica_loses_no_request_through_good_and_failed_deploys() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "site", SITE);
    let mut pages = pages_during(&p, || change_the_site(&p));
    assert_eq!(pages.last().unwrap(), "two");
    pages.sort();
    pages.dedup();
    assert_eq!(pages, ["one", "two"]);
    assert_eq!(
        outcomes(&p),
        "succeeded succeeded returned returned returned failed failed succeeded"
    );
}

/// Deploys a project that serves "one" as site.lan, and returns what a visitor gets during `work`.
pub(super) fn pages_during(p: &Project<'_>, work: impl FnOnce()) -> Vec<String> {
    let host = p.host;
    // Nothing listens there, in the host's own namespace.
    run_ok(&mut host.shoal_command(&[
        "ingress",
        "enable",
        "--acme-directory",
        "https://127.0.0.1:14000/dir",
    ]));
    p.expect(DEPLOY, 0, &[]);
    let visit = || {
        let options = [
            "-sSf",
            "-m20",
            "--noproxy",
            "*",
            "-HHost: site.lan",
            "http://127.0.0.1/",
        ];
        let output = run(host.command("curl").args(options));
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
            .trim()
            .to_owned()
    };
    eventually("the site", LIMIT, || (visit() == "one").then_some(()));

    struct EndOnDrop<'a>(&'a AtomicBool);
    impl Drop for EndOnDrop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let ended = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let visitor = scope.spawn(|| {
            let mut pages = Vec::new();
            while !ended.load(Ordering::Relaxed) {
                pages.push(visit());
                std::thread::sleep(Duration::from_millis(50));
            }
            pages
        });
        let end = EndOnDrop(&ended);
        work();
        drop(end);
        visitor.join().unwrap()
    })
}

fn assert_unchanged(p: &Project<'_>) {
    let unchanged = run(&mut p.command(DEPLOY));
    let text = String::from_utf8([unchanged.stderr, unchanged.stdout].concat()).unwrap();
    assert!(
        text.lines().count() <= 3 && text.ends_with("is up to date\n"),
        "{text}"
    );
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_deploy_shows_only_the_builds_that_do_work() {
    let service = |name| {
        format!(
            r#"
  {name}:
    build: {{dockerfile_inline: "FROM IMAGE\nCOPY page /page\nRUN echo {name} > /name"}}
    command: sleep 999
    stop_signal: SIGKILL
    deploy: {{update_config: {{monitor: 100ms}}}}"#
        )
    };
    let c = Cluster::form(1, 0);
    let file = format!("services:{}", ["a", "b", "c"].map(service).concat());
    let p = Project::new(&c.hosts[0], "app", &file);
    std::fs::write(p.dir.join("page"), "one").unwrap();
    p.expect(DEPLOY, 0, &["Building a", "Building c"]);
    p.edit("compose.yaml", "echo c", "echo changed");
    p.expect(DEPLOY, 0, &["Building c", "COPY page /page: cached"]);
    assert_unchanged(&p);
}

fn change_the_site(p: &Project<'_>) {
    let edit = |old, new| p.edit("compose.yaml", old, new);
    let returned = "Stack site has returned to revision 2";
    edit("echo one", "echo two");
    p.expect(DEPLOY, 0, &[]);
    assert_unchanged(p);

    edit("exec httpd", "echo last words; exit 3; httpd");
    let migrations = || p.docker("service inspect -f {{.JobStatus.JobIteration.Index}} site_migrate");
    let before: u64 = migrations().parse().unwrap();
    p.expect(
        DEPLOY,
        1,
        &["| last words", returned, "site_migrate: this job has run"],
    );
    assert_eq!(migrations(), (before + 1).to_string());

    edit("exit 3; httpd", "exec sleep 999; httpd");
    p.expect("deploy --timeout 15s", 1, &["site_web: ", returned]);

    edit("exec sleep 999; httpd", "echo three > /index.html; exec httpd");
    edit("exit 0", "exit 7");
    p.expect(DEPLOY, 1, &["non-zero exit (7)", returned]);
    assert!(!args(p, "site_web").contains("three"));

    edit("exit 7", "exit 0");
    for (old, new) in [("exec httpd", "exit 4; httpd"), ("exit 4", "exit 5")] {
        edit(old, new);
        p.expect(
            &format!("{DEPLOY} --keep-failed"),
            1,
            &["The failed version stays"],
        );
        assert!(args(p, "site_web").contains(new));
    }
    p.expect("rollback --timeout 3m", 0, &["is rolled back to revision 2"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_revision_returns_with_its_files_and_secrets_and_spares_data() {
    let c = Cluster::form(1, 0);
    std::thread::scope(|scope| {
        scope.spawn(|| an_old_revision_returns(&c.hosts[0]));
        scope.spawn(|| a_new_image_stays_on_its_data(&c.hosts[0]));
    });
}

fn an_old_revision_returns(host: &Host) {
    let p = app(host, "app");
    p.expect(DEPLOY, 0, &[]);
    for (old, new) in [("1", "2"), ("2", "3")] {
        p.edit(".env", old, new);
        p.edit("site/index", old, new);
        p.expect(DEPLOY, 0, &[]);
    }
    let seen = || {
        let newest = p.docker("ps -ql --filter status=running --filter name=app_web");
        p.docker(&format!("exec {newest} cat /seen"))
    };
    p.docker("service scale -d app_web=2");
    p.expect("rollback --timeout 3m", 0, &["to revision 2", "2/2 running"]);
    assert_eq!(seen(), "token2-index2");
    p.expect("rollback", 1, &["nothing to roll back"]);
    p.expect("rollback --to 9", 1, &["choose one of 4, 3, 2, 1"]);
    p.expect("rollback --timeout 3m --to 1", 0, &[]);
    assert_eq!(seen(), "token1-index1");
    let history = host.api("GET", "/shoal/stacks/app/revisions", None).text();
    assert!(
        history.contains("app_web")
            && !["token1", "token2", "token3"]
                .iter()
                .any(|it| history.contains(it)),
        "{history}"
    );

    let large: String = (0..5).map(|n| format!("  c{n}: {{file: large}}\n")).collect();
    fs::write(p.dir.join("large"), "x".repeat(900_000)).unwrap();
    p.edit(
        "compose.yaml",
        "\nsecrets:",
        &format!("\nconfigs:\n{large}secrets:"),
    );
    p.edit(
        "compose.yaml",
        "secrets: [token]",
        "secrets: [token]\n    configs: [c0, c1, c2, c3, c4]",
    );
    p.expect(DEPLOY, 1, &["nothing was changed", "the limit is 4 MiB"]);
    assert_eq!(p.docker("config ls -q"), "");
    p.expect("rm app", 0, &[]);
    p.expect("history app", 1, &["nothing found in stack"]);
}

fn a_new_image_stays_on_its_data(host: &Host) {
    let p = Project::new(host, "store", STORE);
    p.expect(DEPLOY, 0, &[]);
    let image = || p.docker("service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Image}} store_db");
    let good = image();
    p.edit("page", "1", "2");
    p.edit("compose.yaml", "command: sleep 999", "command: sleep 998");
    p.expect(
        DEPLOY,
        1,
        &["except for", "store_db: its new image has run on its data"],
    );
    assert_ne!(image(), good);
    assert_eq!(args(&p, "store_worker"), "[sleep 999]");
    p.expect("rollback --timeout 3m", 0, &["Rolling back store_db"]);
    assert_eq!(image(), good);

    p.edit("page", "2", "1");
    p.edit("compose.yaml", "sleep 998", "\"false\"");
    p.edit(
        "compose.yaml",
        "monitor: 2s",
        "monitor: 2s, failure_action: pause",
    );
    p.expect(DEPLOY, 1, &["because of the failure_action of store_worker"]);
    assert_eq!(args(&p, "store_worker"), "[false]");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_deploy_that_failed_for_a_dependency_does_not_go_live_later() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "gated", GATED);
    p.expect(DEPLOY, 0, &[]);
    // The database's replacement finds no node.
    p.docker("node update --availability pause host1");
    p.docker(&format!("kill {}", p.docker("ps -q --filter name=gated_db")));
    eventually("the database is down", LIMIT, || {
        let replicas = p.docker("service ls --format {{.Replicas}} --filter name=gated_db");
        (replicas == "0/1").then_some(())
    });
    p.edit("compose.yaml", "schema1", "schema2");
    p.edit("compose.yaml", "901", "902");
    let said = [
        "has returned to revision 1",
        "gated_migrate: this job has not run",
    ];
    p.expect("deploy --timeout 10s", 1, &said);
    p.docker("node update --availability active host1");
    p.expect(&format!("{DEPLOY} gated db"), 0, &[]);
    assert_eq!(args(&p, "gated_web"), "[sleep 901]");
    assert!(!run_ok(&mut p.command("logs")).contains("schema2"));
    p.expect(DEPLOY, 0, &[]);
    p.await_log("schema2");
    assert_eq!(args(&p, "gated_web"), "[sleep 902]");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_service_that_was_failing_before_does_not_undo_a_deploy() {
    const FILE: &str = r#"
x-quick: &quick
  image: IMAGE
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}, restart_policy: {condition: any, delay: 200ms}}
services:
  db:
    <<: *quick
    command: sh -c "test ! -e /d/damaged && exec sleep 999"
    volumes: ["data:/d"]
    # On a busy machine, a task that exits at once counts as running for a moment.
    deploy: {update_config: {monitor: 3s}, restart_policy: {condition: any, delay: 200ms}}
  web: {<<: *quick, command: sleep 901}
volumes: {data: }
"#;
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "shop", FILE);
    p.expect(DEPLOY, 0, &[]);
    let db = p.docker("ps -q --filter name=shop_db");
    p.docker(&format!("exec {db} touch /d/damaged"));
    p.docker(&format!("kill {db}"));
    eventually("the database keeps crashing", LIMIT, || {
        let tasks = p.docker("service ps --format {{.Error}} shop_db");
        (tasks.matches("non-zero exit (1)").count() >= 2).then_some(())
    });
    p.edit("compose.yaml", "901", "902");
    p.expect(DEPLOY, 1, &["stay, because shop_db had failed before"]);
    assert_eq!(args(&p, "shop_web"), "[sleep 902]");
    assert_eq!(outcomes(&p), "succeeded succeeded");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_revision_has_1000_services() {
    let c = Cluster::form(1, 0);
    let service = |n| format!("  s{n}: {{image: IMAGE, command: sleep 901, scale: 0, restart: always}}\n");
    let file = format!("services:\n{}", (0..1000).map(service).collect::<String>());
    let p = Project::new(&c.hosts[0], "large", &file);
    let deploy = format!("{DEPLOY} --quiet");
    p.expect(&deploy, 0, &[]);
    let user = || p.docker("service inspect -f {{.Spec.TaskTemplate.ContainerSpec.User}} large_s999");
    p.edit("compose.yaml", "s999: {", "s999: {user: nobody, ");
    p.expect(&deploy, 0, &[]);
    assert_eq!(user(), "nobody");
    p.expect("rollback --timeout 3m", 0, &["is rolled back to revision 1"]);
    assert_eq!(user(), "");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_failed_deploy_returns_without_its_client_and_its_leader() {
    let mut c = Cluster::form(3, 0);
    let leader = c.leader(0).unwrap();
    c.hosts.swap(0, leader);
    let (leader, others) = c.hosts.split_first_mut().unwrap();
    let p = app(&others[0], "app");
    p.docker(&format!("node update --availability drain host{}", leader.number));
    p.expect(DEPLOY, 0, &[]);
    p.edit("compose.yaml", "exec sleep 999", "sleep 4; exit 3");
    p.edit("compose.yaml", "monitor: 2s", "monitor: 60s");
    let mut deploy = p
        .command(DEPLOY)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(deploy.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("app_web: restarts")));
    run_ok(Command::new("kill").args(["-INT", &deploy.id().to_string()]));
    leader.kill();
    let said = ["interrupted: the cluster continues with revision 2"];
    check_output(DEPLOY, deploy.wait_with_output().unwrap(), 130, &said);
    await_outcomes(&p, "succeeded returned");
    assert!(args(&p, "app_web").contains("exec sleep 999"));
    p.expect("services", 0, &["1/1"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn roles_are_checked_before_the_first_write_of_a_revision() {
    let c = Cluster::form(1, 1);
    let add = |name, role, stack| c.hosts[0].add_user(name, &["--role", role, "--stack", stack]);
    let users = [
        add("ci", "deployer", "shop"),
        add("bob", "operator", "shop"),
        add("eve", "viewer", "shop"),
        add("rival", "deployer", "blog"),
    ];
    let dir = app(&c.hosts[1], "shop").dir;
    let [ci, operator, viewer, rival] = users.each_ref().map(|user| Client {
        project: Project {
            host: &c.hosts[1],
            dir: dir.clone(),
        },
        user,
    });
    let (p, deploy) = (&ci.project, super::deployer::DEPLOY);
    let low_port = "  x: {<<: *quick, command: sleep 999, ports: ['81:81'], depends_on: [web]}\nsecrets:";
    p.edit("compose.yaml", "\nsecrets:", &format!("\n{low_port}"));
    ci.refused(deploy, "nothing was changed: an admin must grant");
    for kind in ["service", "secret", "network"] {
        assert_eq!(p.docker(&format!("{kind} ls -q --filter name=shop")), "");
    }
    p.edit("compose.yaml", "81:81", "8081:81");
    ci.ok(deploy);
    p.edit(".env", "1", "2");
    ci.ok(deploy);
    viewer.refused("stack rollback shop", "operator role");
    let version = p.docker("service inspect -f {{.Version.Index}} shop_web");
    let refusal = operator.post(&format!(
        "/services/shop_web/update?version={version}&asRollback=1"
    ));
    assert!(
        refusal.contains("asRollback needs the deployer role"),
        "{refusal}"
    );
    operator.ok("stack rollback shop");
    let history = viewer.ok("stack history --format {{.Author}}:{{.Description}} shop");
    assert_eq!(history, "ci:deploy\nci:deploy\nbob:rollback to 1\n");
    for line in ["stack history shop", "stack rollback shop"] {
        rival.refused(line, "stack");
    }
    assert_eq!(outcomes(p), "succeeded succeeded succeeded");
}
