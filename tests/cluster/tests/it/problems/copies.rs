//! The ages and problems of backups and standby copies, wherever users see them.

use super::receiver::Receiver;
use super::{SERVICE, await_problem, output, shoal, with_script};
use crate::across_nodes::{LIMIT, has, words};
use crate::conditions::await_text;
use crate::monitoring;
use shoal_tests_cluster::Cluster;
use shoal_tests_harness::{Tool, run};

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn ages_and_failures_are_shown_as_the_role_allows() {
    let mut c = Cluster::form_with(1, 1, monitoring::CONFIG);
    for host in &mut c.hosts {
        host.stop();
        host.install(Tool::Restic);
        host.start();
    }
    c.await_ready(2);
    let receiver = Receiver::start(&mut c.world);
    let (manager, worker) = (&c.hosts[0], &c.hosts[1]);
    shoal(manager, &format!("notify add team {}", receiver.url(200)));
    let backup =
        "--label shoal.backup=nas --label shoal.backup.schedule=off --label shoal.volumes.max-freeze=1m";
    let data = "--label com.docker.stack.namespace=shop --label shoal.volumes.standby=2s --mount src=shop_data,dst=/data";
    with_script(
        manager,
        &format!("{SERVICE} --name shop_db {backup} {data}"),
        "touch /data/file; sleep 1000",
    );
    with_script(
        worker,
        &format!("run -d --name plain {backup} --label shoal.backup.dump=hunter2"),
        "sleep 1000",
    );
    for name in ["shop_db", "plain"] {
        await_problem(worker, &format!("{name}=backup-target-unknown"), true);
    }

    let [nas, key] = ["nas", "key"].map(|name| manager.dir().join(name).display().to_string());
    std::fs::create_dir(&nas).unwrap();
    shoal(manager, &format!("backup target add nas {nas} --key-file {key}"));
    await_problem(worker, "backup-target-unknown", false);
    await_text("ready", true, || {
        shoal(worker, "service standby --format {{.State}}")
    });
    assert_eq!(
        run(&mut worker.shoal_command(&words("backup run"))).status.code(),
        Some(1)
    );
    receiver.expect("New", "backup-failed", LIMIT);
    assert!(!format!("{:?}", receiver.messages()).contains("hunter2"));
    for line in ["status", "backup ls"] {
        let shown = output(worker.shoal_command(&words(line)));
        println!("{shown}");
        has(&shown, "hunter2");
    }

    let metrics = monitoring::fetch(manager, "/metrics");
    has(&metrics, r#"shoal_backup_failed{name="plain",target="nas""#);
    let rules = include_str!("../../../../../deploy/monitoring/alerts.yml");
    for word in rules.split(|c: char| !c.is_ascii_alphanumeric() && c != '_') {
        if word.starts_with("shoal_backup_") || word.starts_with("shoal_standby_") {
            has(&metrics, &format!("\n{word}{{"));
        }
    }

    let viewer = manager.add_user("ann", &words("--role viewer"));
    let seen = ["status", "backup ls"]
        .map(|line| output(viewer.shoal_command(manager, &words(line))))
        .concat();
    has(&seen, "the dump command failed");
    assert!(!seen.contains("hunter2") && !seen.contains(&nas), "{seen}");
    let deployer = manager.add_user("ci", &words("--role deployer --stack shop"));
    let as_deployer = |line: &str| output(deployer.shoal_command(manager, &words(line)));
    for line in ["status", "service explain shop_db"] {
        let seen = as_deployer(line);
        println!("{seen}");
        for kind in ["backup ", "standby "] {
            let has_age = |line: &str| [kind, "shop_db.1", " ago"].iter().all(|part| line.contains(part));
            assert!(seen.lines().any(has_age), "{seen}");
        }
    }
    assert_eq!(as_deployer("backup ls -q").trim(), "shop_db.1");
    for line in [
        "backup target ls",
        "backup pause",
        "backup run shop_db",
        "backup restore --force shop_db",
        "backup restore -o - plain",
        "service promote -y shop_db",
        "service standby --reset shop_db",
    ] {
        has(&as_deployer(line), "admin");
    }

    has(
        &output(worker.shoal_command(&words("service promote shop_db"))),
        "nothing was changed",
    );
    shoal(worker, "backup pause");
    await_problem(worker, "nas=backup-paused", true);
}
