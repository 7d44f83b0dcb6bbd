//! Follows the commands that the restore of a dump prints.

use super::{DEPLOY, Project, shoal};
use crate::across_nodes::{ok, sh, words};
use crate::released::commands::await_exec;
use crate::scheduled_backups::{add_target, single_host};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, run};

const SHOP: &str = r#"
services:
  db:
    image: shoal-test/postgres
    environment: {POSTGRES_HOST_AUTH_METHOD: trust}
    volumes: ["DATA:/var/lib/postgresql/data"]
    labels: {shoal.backup: store, shoal.backup.schedule: "off", shoal.backup.dump: pg_dumpall -U postgres}
  web: {image: IMAGE, command: sleep 9999, stop_signal: SIGKILL, depends_on: [db]}
volumes: {data: }
"#;
const PSQL: &str = "psql -h 127.0.0.1 -U postgres -qAt";

/// The commands in the output, without the program and their comments.
fn printed(host: &Host, line: &str) -> Vec<String> {
    let output = run(&mut host.shoal_command(&words(line)));
    let text = String::from_utf8_lossy(&output.stderr);
    println!("{text}");
    assert_eq!(output.status.code(), Some(1));
    let commands = text
        .lines()
        .filter_map(|line| line.strip_prefix("  shoal ")?.split("    #").next());
    commands.map(String::from).collect()
}

/// Returns the command that goes back.
fn follow(host: &Host, commands: &[String], client: &str, await_server: impl Fn()) -> Option<String> {
    let mut output = String::new();
    for line in commands {
        let Some(exec) = line.strip_suffix("CLIENT <dump") else {
            output += &(shoal(host, line, 0, &[]) + "\n");
            continue;
        };
        await_server();
        let dump = std::fs::File::open(host.dir().with_file_name("dump")).unwrap();
        let mut load = host.shoal_command(&words(&format!("{exec}{client}")));
        assert!(load.stdin(dump).status().unwrap().success());
    }
    output
        .lines()
        .find_map(|line| Some(line.strip_prefix("To go back to it: shoal ")?.to_owned()))
}

#[test]
#[ignore = "needs PostgreSQL"]
fn the_printed_commands_give_postgres_exactly_its_dump() {
    let c = Cluster::form_with_tool(1, 0, Tool::Restic);
    let host = &c.hosts[0];
    let image = std::env::var("SHOAL_TEST_POSTGRES").expect("SHOAL_TEST_POSTGRES");
    host.docker_ok(&["load", "-i", &image]);
    add_target(host, c.world.dir());
    for (stack, data) in [("shop", "data"), ("blog", "./pgdata")] {
        Project::new(host, stack, &SHOP.replace("DATA", data)).expect(DEPLOY, 0, &[]);
        let sql = |text: &str, rows: &str| {
            await_exec(
                host,
                &format!("{stack}_db.1"),
                &format!("{PSQL} -c '{text}'"),
                rows,
            )
        };
        sql("CREATE TABLE t AS SELECT 1 AS n", "");
        shoal(host, &format!("backup run {stack}"), 0, &[]);
        sql("INSERT INTO t VALUES (2)", "");

        let commands = printed(host, &format!("data restore {stack}"));
        let back = follow(host, &commands, PSQL, || sql("SELECT 1", "1"));
        sql("TABLE t", "1");
        assert!(commands.contains(&format!("service stop {stack}_web")));
        await_exec(host, &format!("{stack}_web.1"), "echo up", "up");
        shoal(host, &format!("backup run {stack}"), 0, &[]);
        shoal(host, &back.unwrap(), 0, &[]);
        sql("TABLE t", "1 2");
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_containers_dump_replaces_only_the_databases_folder() {
    let mut world = World::new();
    let host = &single_host(&mut world);
    add_target(host, world.dir());
    let create = format!(
        "run -d --name db --stop-signal KILL -v {}/rows:/d -v uploads:/up -l shoal.backup=store -l shoal.backup.schedule=off -l",
        world.dir().display()
    );
    host.docker_ok(
        &[
            &words(&create)[..],
            &["shoal.backup.dump=cat /d/f", IMAGE, "sleep", "999"],
        ]
        .concat(),
    );
    sh(
        host,
        "exec db",
        "echo 1 >/d/f; echo photo >/up/f; chown 70:71 /d; chmod 750 /d",
    );
    shoal(host, "backup run db", 0, &[]);
    sh(host, "exec db", "echo 2 >>/d/f");

    let commands = printed(host, "data restore db");
    let commands = Vec::from_iter(commands.iter().map(|line| line.replace("PATH", "/d")));
    let back = follow(host, &commands, "tee -a /d/f", || ());
    assert_eq!(ok(host, "exec db cat /d/f /up/f"), "1\nphoto");
    assert_eq!(ok(host, "exec db stat -c %u:%g:%a /d"), "70:71:750");
    shoal(host, "backup run db", 0, &[]);
    shoal(host, &back.unwrap(), 0, &[]);

    assert_eq!(printed(host, "data restore db --as old").len(), 1);
    for (rest, why) in [
        ("db", "needs the directory"),
        ("db /d/f", "not a directory"),
        ("db /d -o file", "omit -o"),
        ("other /d", "has no volume"),
    ] {
        shoal(host, &format!("data restore {rest} --version empty"), 1, &[why]);
    }
    await_exec(host, "db", "cat /d/f", "1 2");
}
