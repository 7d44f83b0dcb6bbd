//! PostgreSQL as process 1 takes any killed child for a crashed server process.

use super::LIMIT;
use crate::across_nodes::{ok, sh};
use crate::released::commands::await_exec;
use shoal_tests_harness::{Host, World, eventually};
use std::io::{Read, Write};
use std::process::Stdio;

/// Another session, grandchildren in a pipeline, an orphan, and a loop that keeps forking.
const TREE: &str = "setsid sleep 771 & (sleep 772 &); \
    sh -c 'sleep 773; :' | while :; do sleep 774 & usleep 20000; done";

fn start_postgres(host: &mut Host, options: &[&str]) {
    host.start();
    let image = std::env::var("SHOAL_TEST_POSTGRES").expect("SHOAL_TEST_POSTGRES");
    host.docker_ok(&["load", "-i", &image]);
    let run = "run -d --name db --network none --pids-limit 1000 -e POSTGRES_HOST_AUTH_METHOD=trust";
    let run: Vec<_> = run.split(' ').collect();
    host.docker_ok(&[&run, options, &["shoal-test/postgres"]].concat());
    await_exec(
        host,
        "db",
        "psql -h 127.0.0.1 -U postgres -qAt -c 'SELECT 1'",
        "1",
    );
}

#[track_caller]
fn assert_unharmed(host: &Host) {
    let logs = host.docker(&["logs", "db"]);
    let logs = String::from_utf8_lossy(&logs.stderr);
    assert!(logs.contains("ready to accept connections"), "{logs}");
    for phrase in [
        "terminated by signal",
        "exited with exit code 2",
        "reinitializing",
    ] {
        assert!(!logs.contains(phrase), "{logs}");
    }
}

fn await_only_postgres(host: &Host) {
    eventually("only the server's processes are left", LIMIT, || {
        let names = sh(host, "exec db", "exec ps -o comm");
        let others = names.lines().map(str::trim).filter(|name| *name != "postgres");
        others.eq(["COMMAND", "shoal-exec", "ps"]).then_some(())
    });
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_survives_health_checks_that_time_out() {
    let mut world = World::new();
    let mut host = world.host();
    let check = format!("--health-cmd=if [ -e /tmp/hang ]; then {TREE}; fi");
    let timing = ["--health-timeout=200ms", "--health-interval=50ms"];
    start_postgres(&mut host, &[&check, timing[0], timing[1]]);
    ok(&host, "exec db touch /tmp/hang");
    eventually("100 checks have timed out", LIMIT, || {
        assert_unharmed(&host);
        let streak = ok(&host, "inspect -f {{.State.Health.FailingStreak}} db");
        (streak.parse::<u32>().unwrap() >= 100).then_some(())
    });
    ok(&host, "exec db rm /tmp/hang");
    await_only_postgres(&host);
    assert_unharmed(&host);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_survives_execs_and_a_check_that_a_restart_cuts() {
    let mut world = World::new();
    let mut host = world.host();
    let check = "--health-cmd=if rm /tmp/hang; then sleep 775 | cat; fi";
    start_postgres(
        &mut host,
        &[check, "--health-timeout=1h", "--health-interval=200ms"],
    );
    // A reader in another session, as below `su`, must not see an end of file either.
    let script = "(sleep 776 &); cat | setsid sh -c 'cat && touch /tmp/committed'; :";
    for _ in 0..5 {
        ok(&host, "exec db touch /tmp/hang");
        await_exec(&host, "db", "ps | grep -c ' sleep 77[5]$'", "1");
        let start = |_| {
            let mut command = host.shoal_command(&["exec", "-i", "db", "sh", "-c", script]);
            let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut client = command.stderr(Stdio::null()).spawn().unwrap();
            client.stdin.as_mut().unwrap().write_all(b"row\n").unwrap();
            client.stdout.as_mut().unwrap().read_exact(&mut [0; 4]).unwrap();
            client
        };
        let clients: Vec<_> = (0..20).map(start).collect();
        host.kill();
        host.start();
        for mut client in clients {
            assert!(!client.wait().unwrap().success());
        }
        assert_unharmed(&host);
        await_only_postgres(&host);
    }
    assert_unharmed(&host);
    sh(&host, "exec db", "test ! -e /tmp/committed");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn postgres_survives_the_orphans_of_any_exec() {
    let mut world = World::new();
    let mut host = world.host();
    start_postgres(&mut host, &[]);
    for exec in ["exec db", "exec -t db", "exec -d db"] {
        sh(
            &host,
            exec,
            "setsid sh -c 'sleep 1; kill -9 $$' >/dev/null 2>&1 & sleep 0.2",
        );
    }
    await_only_postgres(&host);
    assert_unharmed(&host);
}
