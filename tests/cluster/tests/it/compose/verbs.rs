//! Named services, one-off commands, unset variables, renames and the deletion of volumes.

use super::deployer::Client;
use super::{DEPLOY, Project, check_output};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{eventually, run, run_ok};
use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

const SHOP: &str = r#"
x-quick: &quick
  image: IMAGE
  command: sleep 999
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}}
services:
  db:
    <<: *quick
    command: sh -c "echo row > /data/rows; exec sleep 999"
    environment: {URL: "db://u:${APP_TOKEN}@db", RELEASE: one, OPTIONAL: "${NEVER_SET}"}
    secrets: [common]
    volumes: ["data:/data"]
  web: {<<: *quick, environment: {RELEASE: one}, secrets: [common], ports: ["8080:80"]}
secrets: {common: {file: conf}}
volumes: {data: }
"#;

fn services(p: &Project<'_>) -> String {
    p.docker("service ls --format {{.Name}}").replace('\n', " ")
}

fn script(p: &Project<'_>, line: &str, script: &str) -> Command {
    let mut command = p.command(&format!("run {line} sh -c"));
    command.arg(script);
    command
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn named_services_are_deployed_alone_and_keep_their_values() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "shop", SHOP);
    p.expect(&format!("{DEPLOY} shop db"), 0, &["1 of 1 services changed"]);
    assert_eq!(services(&p), "shop_db");
    p.expect(DEPLOY, 0, &["1 of 2 services changed"]);
    let orders = p.docker("service inspect -f {{.Spec.UpdateConfig.Order}} shop_db shop_web");
    assert_eq!(orders, "stop-first\nstart-first");

    run_ok(&mut p.host.shoal_command(&["service", "stop", "shop_web"]));
    p.edit("compose.yaml", "RELEASE: one", "RELEASE: two");
    p.edit("conf", "1", "2");
    p.expect("diff shop web", 0, &["shop_web: restarts"]);
    p.expect("deploy shop wbe", 1, &["no such service: wbe"]);
    p.expect("deploy --prune shop db", 1, &["--prune needs"]);
    let named = || p.expect(&format!("{DEPLOY} shop db"), 0, &["keeps its deployed content"]);
    assert_eq!(p.restarted_by(named), ["shop_db"]);
    p.expect(
        "diff",
        0,
        &[
            "shop_web: is stopped",
            "RELEASE: one -> two",
            "shop_common: new content",
        ],
    );

    fs::remove_file(p.dir.join(".env")).unwrap();
    p.expect(
        DEPLOY,
        1,
        &[
            "services.db: was deployed with a value for APP_TOKEN,",
            "--allow-unset",
        ],
    );
    p.expect("deploy -d --allow-unset shop db", 0, &["shop_db: restarts"]);
    p.expect("diff shop db", 0, &["No changes"]);

    fs::write(
        p.dir.join("compose.override.yaml"),
        "services: {db: {environment: {DEBUG: x}}}",
    )
    .unwrap();
    p.expect(
        "diff shop db",
        0,
        &["compose.override.yaml: is part of the stack"],
    );
    let scaled = run(&mut p.host.shoal_command(&["service", "scale", "-d", "shop_db=0"]));
    check_output("scale", scaled, 0, &["set deploy.replicas"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_checkout_without_its_variables_replaces_no_deployed_value() {
    let file = r#"
services:
  web:
    image: IMAGE
    command: httpd -f -p 8080
    stop_signal: SIGKILL
    env_file: [{path: prod.env, required: false}]
    environment: {PASSWORD: "${SITE_PASSWORD:-admin}"}
    deploy: {update_config: {monitor: 300ms}, labels: {commit: "${SITE_COMMIT:-none}"}}
    x-shoal: {http: {host: "${SITE:-site.localhost}", port: 8080, tls: "off"}}
"#;
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "site", file);
    let set = |text: &str| fs::write(p.dir.join(".env"), text).unwrap();
    set("SITE=one.lan\nSITE_PASSWORD=long\nSITE_COMMIT=abc");
    fs::write(p.dir.join("prod.env"), "KEY=live").unwrap();
    p.expect(DEPLOY, 0, &[]);
    set("SITE=two.lan\nSITE_PASSWORD=long");
    p.expect("diff", 0, &["SITE_COMMIT, and now has none: the file's default"]);

    fs::remove_file(p.dir.join("prod.env")).unwrap();
    let lost = ["a value for SITE, SITE_PASSWORD,", "env_file prod.env"];
    for (text, command) in [("", DEPLOY), ("SITE=", "diff")] {
        set(text);
        p.expect(command, 1, &lost);
    }
    p.expect(
        &format!("{DEPLOY} --allow-unset"),
        0,
        &["1 of 1 services changed"],
    );
    p.expect("diff", 0, &["No changes"]);
    p.expect("rollback site", 0, &[]);
    p.expect(DEPLOY, 1, &lost);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_namesake_replaces_a_stack_only_if_it_names_it() {
    let file = r#"
services:
  web:
    image: IMAGE
    command: httpd -f -p 8080
    stop_signal: SIGKILL
    environment: {POSTGRES_DB: blog}
    deploy: {update_config: {monitor: 300ms}}
    x-shoal: {http: {host: blog.lan, port: 8080, tls: "off"}}
"#;
    let c = Cluster::form(1, 0);
    Project::new(&c.hosts[0], "blog/app", file).expect(DEPLOY, 0, &[]);
    let wiki = Project::new(&c.hosts[0], "wiki/app", &file.replace("blog", "wiki"));
    wiki.expect(DEPLOY, 1, &["another project's", "serves blog.lan"]);
    wiki.expect("diff app", 0, &["app_web: restarts"]);
    fs::write(wiki.dir.join(".env"), "COMPOSE_PROJECT_NAME=app").unwrap();
    wiki.expect("diff", 0, &["app_web: restarts"]);
    fs::remove_file(wiki.dir.join(".env")).unwrap();
    wiki.edit("compose.yaml", "services:", "name: app\nservices:");
    wiki.expect(DEPLOY, 0, &["1 of 1 services changed"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_named_service_keeps_the_shared_secret_to_which_it_was_rolled_back() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "shop", SHOP);
    let version =
        "service inspect -f {{(index\t.Spec.TaskTemplate.ContainerSpec.Secrets\t0).SecretID}} shop_web";
    p.expect(DEPLOY, 0, &[]);
    let first = p.docker(version);
    p.edit("conf", "1", "2");
    p.expect(DEPLOY, 0, &[]);
    assert_ne!(p.docker(version), first);
    p.expect("rollback --timeout 3m", 0, &[]);
    p.edit("compose.yaml", "RELEASE: one", "RELEASE: two");
    p.expect(&format!("{DEPLOY} shop web"), 0, &["keeps its deployed content"]);
    assert_eq!(p.docker(version), first);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_one_off_command_has_the_settings_of_its_service() {
    let c = Cluster::form(1, 1);
    let p = Project::new(&c.hosts[0], "shop", SHOP);
    let other = c.hosts[1].docker_ok(&["info", "-f", "{{.Name}}"]);
    p.expect(&format!("{DEPLOY} --data-node {other}"), 0, &[]);
    let records = || {
        run_ok(&mut p.host.shoal_command(&[
            "volume",
            "where",
            "--format",
            "{{.Copy}} {{.State}} {{.LastUser}}",
        ]))
    };
    let before = records();

    let line = "cat - /data/rows /run/secrets/common; echo $URL $X; ping -c1 tasks.web >/dev/null && ! touch /data/x && exit 7";
    let mut first = script(&p, "-e X=y shop db", line);
    let output = first
        .stdin(fs::File::open(p.dir.join("page")).unwrap())
        .output()
        .unwrap();
    let phrases = [
        "page1\nrow\nconf1\ndb://u:token1-@db y\n",
        "read-only without --write-data: /data",
    ];
    check_output("stack run", output, 7, &phrases);
    run_ok(&mut script(&p, "--write-data shop db", "echo more >> /data/rows"));
    assert_eq!(p.docker("exec shop_db.1 cat /data/rows"), "row\nmore");
    p.expect("run shop wbe true", 1, &["it is not deployed"]);

    for (name, grant) in [("ci", &[][..]), ("dev", &["--exec"])] {
        let user = p.host.add_user(
            name,
            &[&["--role", "deployer", "--stack", "shop"], grant].concat(),
        );
        let project = Project {
            host: p.host,
            dir: p.dir.clone(),
        };
        let client = Client { project, user: &user };
        match grant {
            [] => client.refused("stack run shop db true", "deployer with --exec"),
            _ => assert_eq!(
                client.ok("stack run --rm -i --entrypoint cat shop db /data/rows"),
                "row\nmore\n"
            ),
        }
    }
    assert_eq!((services(&p), records()), ("shop_db shop_web".into(), before));
    p.expect("diff", 0, &["No changes"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_killed_one_off_command_leaves_nothing_behind() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "shop", SHOP);
    p.expect(DEPLOY, 0, &[]);
    let start = |line: &str| {
        let mut command = script(&p, "--write-data shop db", line);
        command.stdin(Stdio::null()).spawn().unwrap()
    };
    let files = || p.docker("exec shop_db.1 ls /data");
    let mut lasting = start("touch /data/a; until [ -e /data/ended ]; do sleep 0.2; done; exit 3");
    let mut killed = start("trap 'touch /data/ended; exit' TERM; touch /data/b; sleep 999 & wait");
    eventually("both run", Duration::from_secs(60), || {
        files().starts_with("a\nb").then_some(())
    });
    p.expect(&format!("{DEPLOY} --prune"), 0, &["is up to date"]);
    killed.kill().unwrap();
    killed.wait().unwrap();
    eventually("the run ends", Duration::from_secs(60), || {
        files().contains("ended").then_some(())
    });
    assert_eq!(lasting.wait().unwrap().code(), Some(3));
    assert_eq!(services(&p), "shop_db shop_web");
    eventually("no container is left", Duration::from_secs(30), || {
        p.docker("ps -aq --filter name=-run-").is_empty().then_some(())
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn removing_a_stack_deletes_only_its_own_volumes() {
    let c = Cluster::form(1, 1);
    let file = SHOP
        .replace(
            r#"["data:/data"]"#,
            r#"["data:/data", "/anonymous", "outside:/o", "lent:/l"]"#,
        )
        .replace("{data: }", "{data: , lent: , outside: {external: true}}");
    let p = Project::new(&c.hosts[0], "shop", &file);
    let other = &c.hosts[1];
    other.docker_ok(&["volume", "create", "outside"]);
    p.expect(DEPLOY, 0, &[]);
    p.docker(&format!(
        "service create -d --replicas 0 --name guest --mount src=shop_lent,dst=/l,ro {}",
        shoal_tests_cluster::IMAGE
    ));
    let listed = [
        "shop_data: will be deleted",
        "outside: stays, because it is external",
        "shop_lent: stays, because the service guest uses it",
        "pass --yes",
    ];
    p.expect("rm --volumes shop", 1, &listed);
    assert_eq!(services(&p), "guest shop_db shop_web");
    p.expect("rm --volumes --yes shop", 0, &[]);
    assert_eq!(other.docker_ok(&["volume", "ls", "-q"]), "outside\nshop_lent");
    p.expect(DEPLOY, 0, &["shop_data: new and empty"]);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_rename_while_its_node_is_off_keeps_a_service() {
    let mut c = Cluster::form(1, 1);
    let other = c.hosts[1].docker_ok(&["info", "-f", "{{.Name}}"]);
    let dir = {
        let p = Project::new(&c.hosts[0], "shop", SHOP);
        p.expect(&format!("{DEPLOY} --data-node {other}"), 0, &[]);
        p.edit("compose.yaml", "  db:", "  store:");
        p.dir
    };
    c.hosts[1].crash();
    let p = Project {
        host: &c.hosts[0],
        dir,
    };
    let output = run(&mut p.command("deploy -d --prune --allow-pending"));
    check_output("stack deploy", output, 0, &["+ service shop_store"]);
    assert_eq!(services(&p), "shop_store shop_web");
    assert_eq!(p.docker("ps -q --filter name=shop_store"), "");
}

const POSTGRES: &str = r#"
x-quick: &quick
  image: shoal-test/postgres
  environment: {POSTGRES_PASSWORD: pw, PGPASSWORD: pw, PGUSER: postgres}
  deploy: {update_config: {monitor: 300ms}}
services:
  db:
    <<: *quick
    image: shoal-test/postgres:latest
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 500ms, retries: 200}
    volumes: ["old:/var/lib/postgresql/data"]
    configs: [{source: schema, target: /docker-entrypoint-initdb.d/schema.sql}]
  migrate:
    <<: *quick
    command: psql -h db -c "CREATE TABLE IF NOT EXISTS orders AS SELECT generate_series(1, 1000)"
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *quick
    command: sleep 999
    stop_signal: SIGKILL
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {old: , new: }
configs: {schema: {content: "CREATE TABLE settings (name text);"}}
"#;

/// The manual's commands for a major upgrade.
#[test]
#[ignore = "needs the PostgreSQL image"]
fn postgres_is_upgraded_to_a_new_major_version() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "shop", POSTGRES);
    for variable in ["SHOAL_TEST_POSTGRES", "SHOAL_TEST_POSTGRES_18"] {
        let image = std::env::var(variable).expect(variable);
        p.host.docker_ok(&["load", "-i", &image]);
    }
    p.expect(DEPLOY, 0, &[]);
    let sql = |query: &str| run_ok(p.command("run shop db psql -h db -Atc").arg(query));
    sql("INSERT INTO orders VALUES (0)");
    let rows = || sql("SELECT count(*), md5(string_agg(o::text, ',' ORDER BY o)) FROM orders o");
    let (before, version) = (rows(), || sql("SHOW server_version_num"));
    assert!(before.starts_with("1001|") && !version().starts_with("18"));

    run_ok(&mut p.host.shoal_command(&["service", "stop", "shop_web"]));
    let dump = p.dir.join("dump.sql");
    fs::write(
        &dump,
        run_ok(&mut p.command("run shop db pg_dump -h db --clean --if-exists postgres")) + "\n",
    )
    .unwrap();
    p.edit("compose.yaml", "postgres:latest", "postgres-18:latest");
    p.edit(
        "compose.yaml",
        "old:/var/lib/postgresql/data",
        "new:/var/lib/postgresql",
    );
    p.expect(&format!("{DEPLOY} shop db"), 1, &["--leave-data"]);
    let line = format!("{DEPLOY} --leave-data shop_old:/var/lib/postgresql/data shop db");
    assert_eq!(p.restarted_by(|| p.expect(&line, 0, &[])), ["shop_db"]);
    let mut load = p.command("run shop db psql -h db -1 -v ON_ERROR_STOP=1 postgres");
    check_output(
        "stack run",
        load.stdin(fs::File::open(dump).unwrap()).output().unwrap(),
        0,
        &["COPY 1001"],
    );
    p.expect(DEPLOY, 0, &["shop_web: is stopped, starts"]);
    assert_eq!(rows(), before);
    assert!(version().starts_with("18"));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_service_with_a_loopback_port_leaves_a_node_that_is_retired() {
    let file = r#"
services:
  web:
    image: IMAGE
    command: httpd -f -p 80
    stop_signal: SIGKILL
    ports: ["127.0.0.1:8080:80"]
"#;
    for earlier in [None, Some("node update --availability drain")] {
        let c = Cluster::form(1, 1);
        let p = Project::new(&c.hosts[0], "site", file);
        let other = c.hosts[1].docker_ok(&["info", "-f", "{{.Name}}"]);
        p.expect(&format!("{DEPLOY} --data-node {other}"), 0, &[]);
        let here = || p.docker("ps -q --filter name=site_web");
        assert_eq!(here(), "");
        if let Some(line) = earlier {
            p.docker(&format!("{line} {other}"));
        }
        run_ok(&mut p.host.shoal_command(&["node", "drain", "--move-volumes", &other]));
        eventually("web runs on the manager", Duration::from_secs(60), || {
            (!here().is_empty()).then_some(())
        });
    }
}
