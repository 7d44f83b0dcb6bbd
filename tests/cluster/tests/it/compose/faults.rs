//! Deploys that fail or are interrupted.

use super::{APP, DEPLOY, Project};
use shoal_tests_cluster::{Cluster, rounds};
use shoal_tests_harness::{eventually, run};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

const FRAGILE: &str = r#"
services:
  web:
    image: IMAGE
    stop_signal: SIGKILL
    command: sh -c "echo last words; exit 3"
    deploy:
      restart_policy: {delay: 500ms}
      update_config: {failure_action: rollback}
"#;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn failures_are_reported_with_reason_and_log() {
    let c = Cluster::form(1, 0);
    let p = Project::new(&c.hosts[0], "fragile", FRAGILE);
    let fails = |phrase| p.expect(DEPLOY, 1, &[phrase, "non-zero exit (3)", "| last words"]);
    fails("keeps restarting");
    p.edit("compose.yaml", "exit 3", "sleep 999");
    p.expect(DEPLOY, 0, &[]);
    p.edit("compose.yaml", "sleep 999", "exit 3");
    fails("was rolled back");
    p.expect("rollback", 0, &["is rolled back to revision 2"]);
    p.edit("compose.yaml", "rollback", "pause");
    fails("update paused");
    fails("is tried again");
    p.expect("rollback --timeout 3m", 0, &["1/1 running"]);

    let app = Project::new(&c.hosts[0], "app", APP);
    app.expect(DEPLOY, 0, &[]);
    app.edit("compose.yaml", "exit 0", "exit 7");
    app.edit("page", "1", "2");
    for (line, status) in [
        (DEPLOY, 1),
        (DEPLOY, 1),
        ("rollback --timeout 3m", 0),
        (DEPLOY, 1),
    ] {
        assert_eq!(
            app.restarted_by(|| app.expect(line, status, &[])),
            ["app_migrate"]
        );
    }
    app.edit("compose.yaml", "exit 7", "true");
    app.expect(DEPLOY, 0, &[]);
    app.await_log("page2");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn a_build_with_a_secret_goes_through_compose() {
    let c = Cluster::form(1, 0);
    let build = r#"\nRUN --mount=type=secret,id=token cp /run/secrets/token /page", secrets: [token]}"#;
    let app = Project::new(&c.hosts[0], "app", &APP.replace(r#"\nCOPY page /page"}"#, build));
    app.edit("compose.yaml", "environment: APP_TOKEN", "file: page");
    app.edit("conf", "conf1\n", "");
    app.expect(DEPLOY, 0, &[]);
    app.await_log("| page1 page1 {{level}}");
    app.expect(DEPLOY, 0, &["is up to date"]);
}

/// Rounds alternate between Ctrl-C and the leader's death, each after another of the deploy's writes.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn an_interrupted_deploy_is_finished() {
    let mut c = Cluster::form(3, 1);
    for round in 0..rounds(2) {
        let leader = eventually("a leader", Duration::from_secs(30), || c.leader(3));
        let (managers, workers) = c.hosts.split_at_mut(3);
        let app = Project::new(&workers[0], &format!("app{round}"), APP);
        let mut deploy = app.command(DEPLOY).stdout(Stdio::piped()).spawn().unwrap();
        let mut writes = BufReader::new(deploy.stdout.take().unwrap()).lines();
        writes.nth((round / 2 + 4) % 6).expect("a write").unwrap();
        if round.is_multiple_of(2) {
            run(Command::new("kill").args(["-INT", &deploy.id().to_string()]));
            deploy.wait().unwrap();
            app.expect(DEPLOY, 0, &[]);
        } else {
            managers[leader].kill();
            managers[leader].start();
            assert!(deploy.wait().unwrap().success(), "the deploy outlasts the leader");
        }
        app.await_log("page1 token1-conf1");
        app.expect("diff --exit-code", 0, &[]);
        app.expect(&format!("rm app{round}"), 0, &[]);
    }
}
