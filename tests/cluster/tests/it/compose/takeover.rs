//! Stacks and volumes of an earlier build, whose folder `SHOAL_EARLIER` also has its `shoal`. See `mixed_builds`.

use super::data::{DB, holders, log};
use super::{DEPLOY, Project, check_output};
use crate::mixed_builds::{earlier, earlier_is_before_0_4};
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{eventually, run};
use std::time::Duration;

/// Before 0.4.0, `--data-node` tied `writer`, `reader`, `migrate` and `host`, and left the others alone.
const TIED: &str = r#"
x-quick: &quick
  image: IMAGE
  command: sh -c "echo start >> /d/log; exec sleep 999"
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 300ms}}
services:
  migrate: {image: IMAGE, command: "true", volumes: ["common:/d"]}
  writer: {<<: *quick, volumes: ["common:/d"], depends_on: {migrate: {condition: service_completed_successfully}}}
  reader: {<<: *quick, command: sleep 999, volumes: ["common:/d:ro"]}
  host: {<<: *quick, volumes: ["FOLDER:/d"]}
  own: {<<: *quick, volumes: ["own:/d"]}
  anonymous: {<<: *quick, volumes: [/d]}
  spread: {<<: *quick, volumes: ["each:/d"], scale: 3}
  local: {<<: *quick, command: sleep 999, ports: ["127.0.0.1:3000:3000"]}
volumes: {common: , own: , each: }
"#;

fn deploy_with_earlier_client(p: &Project<'_>, options: &str) {
    let mut command = p.host.command(earlier().unwrap().join("shoal"));
    command.args(["-H", &p.host.url(), "stack"]);
    let line = format!("{DEPLOY}{options}");
    check_output(&line, run(&mut p.inside(command, &line)), 0, &[]);
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_keep_the_tasks_and_data_of_stacks() {
    let mut c = Cluster::form_of_builds(&[earlier(), earlier(), earlier()]);
    let file = TIED.replace("FOLDER", &c.world.dir().join("srv").display().to_string());
    {
        let [tied, plain, removed] = [("tied", &*file), ("plain", DB), ("removed", DB)]
            .map(|(name, file)| Project::new(&c.hosts[0], name, file));
        deploy_with_earlier_client(&tied, " --data-node host3");
        deploy_with_earlier_client(&plain, "");
        // This client, with those managers.
        if earlier_is_before_0_4() {
            removed.expect(DEPLOY, 0, &["without volume records"]);
            tied.expect(DEPLOY, 1, &["must stay on one node", "nothing was changed"]);
        } else {
            removed.expect(DEPLOY, 0, &["volume removed_data: new and empty"]);
            tied.expect(DEPLOY, 0, &["is up to date"]);
        }
        removed.expect("rm removed", 0, &[]);
    }
    let processes = |c: &Cluster| (0..3).map(|host| c.pids(host)).collect::<Vec<_>>();
    let before = processes(&c);
    for host in 0..3 {
        c.hosts[host].stop();
        c.hosts[host].programs = None;
        c.hosts[host].start();
        c.await_ready(3);
    }
    eventually("records are kept", Duration::from_secs(60), || {
        run(&mut c.hosts[1].shoal_command(&["volume", "where"]))
            .status
            .success()
            .then_some(())
    });
    let [tied, plain, removed] = [("tied", &*file), ("plain", DB), ("removed", DB)]
        .map(|(name, file)| Project::new(&c.hosts[1], name, file));
    let restarted = tied.restarted_by(|| {
        tied.expect("diff --data-node host3", 0, &["volume tied_common: on host3"]);
        tied.expect(&format!("{DEPLOY} --data-node host3"), 0, &[]);
        tied.expect(DEPLOY, 0, &["is up to date"]);
    });
    assert_eq!(restarted, [""; 0]);
    if earlier_is_before_0_4() {
        plain.expect(DEPLOY, 0, &["plain_db: no restart"]);
        plain.expect("rollback", 1, &["only changed the labels that protect its data"]);
    } else {
        plain.expect(DEPLOY, 0, &["is up to date"]);
        plain.expect("rollback", 1, &["nothing to roll back"]);
    }
    assert_eq!(processes(&c), before);

    tied.edit("compose.yaml", "999", "998");
    tied.expect(DEPLOY, 0, &[]);
    for (service, volume) in [("tied_writer", "tied_common"), ("tied_own", "tied_own")] {
        let [host] = holders(&c, volume)[..] else {
            panic!("{service} has another copy")
        };
        assert_eq!(log(&c.hosts[host], volume), "start start");
    }
    let task = c
        .tasks(0, "tied_anonymous")
        .into_iter()
        .find(|task| task.desired == "Running")
        .unwrap();
    let host = &c.hosts[task.node.trim_start_matches("host").parse::<usize>().unwrap() - 1];
    let container = host.docker_ok(&["ps", "-q", "--filter", "name=tied_anonymous"]);
    assert_eq!(
        host.docker_ok(&["exec", &container, "cat", "/d/log"]),
        "start\nstart"
    );

    let [host] = holders(&c, "removed_data")[..] else {
        panic!("one copy")
    };
    removed.expect(DEPLOY, 0, &[&format!("volume removed_data: on host{}", host + 1)]);
    assert_eq!(log(&c.hosts[host], "removed_data"), "start stop start");
}

#[test]
#[ignore = "needs the previous release"]
fn mixed_builds_return_and_roll_back_each_others_deploys() {
    let mut c = Cluster::form_of_builds(&[earlier()]);
    let file = "services: {web: {image: IMAGE, command: sleep 901, stop_signal: SIGKILL, deploy: {update_config: {monitor: 2s}}}}";
    let args =
        |p: &Project<'_>| p.docker("service inspect -f {{.Spec.TaskTemplate.ContainerSpec.Args}} app_web");
    let dir = {
        let p = Project::new(&c.hosts[0], "app", file);
        deploy_with_earlier_client(&p, "");
        p.edit("compose.yaml", "sleep 901", "sleep never");
        p.expect(DEPLOY, 1, &["has returned to the previous version"]);
        assert_eq!(args(&p), "[sleep 901]");
        p.edit("compose.yaml", "never", "902");
        p.expect(DEPLOY, 0, &[]);
        p.expect("history", 1, &["stores no revisions"]);
        p.expect("rollback --timeout 3m", 0, &[]);
        assert_eq!(args(&p), "[sleep 901]");
        deploy_with_earlier_client(&p, "");
        p.dir
    };
    c.hosts[0].stop();
    c.hosts[0].programs = None;
    c.hosts[0].start();
    c.await_ready(1);
    let p = Project {
        host: &c.hosts[0],
        dir,
    };
    eventually("revisions are stored", Duration::from_secs(60), || {
        run(&mut p.command("history")).status.success().then_some(())
    });
    p.expect("rollback --timeout 3m", 0, &[]);
    assert_eq!(args(&p), "[sleep 901]");
    p.edit("compose.yaml", "902", "903");
    deploy_with_earlier_client(&p, "");
    p.edit("compose.yaml", "903", "never");
    p.expect(DEPLOY, 1, &["has returned to revision 3"]);
    assert_eq!(args(&p), "[sleep 903]");
    p.expect("rollback --timeout 3m --to 1", 0, &[]);
    assert_eq!(args(&p), "[sleep 902]");
}
