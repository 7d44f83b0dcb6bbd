//! The two hosts of `2edc93c9`, with the stack `site`, its standby copy and its backup target.

use super::BUILD_2EDC93C9;
use super::commands::{await_exec, await_output, command, shoal, sorted_lines};
use super::sample::Sample;
use crate::across_nodes::{LIMIT, has, ok};
use crate::scheduled_backups::refused;
use shoal_api_types::backup::SnapshotSummary;
use shoal_api_types::swarm::{StandbyState, StandbyStatus};
use shoal_tests_harness::{Host, Tool, eventually};
use std::fs;

const READ_ROWS: &str = "cat /data/rows; stat -c %u /data/rows";
const VOLUMES: [&str; 3] = [
    "site_bind.uploads",
    "site_data",
    "site_files.1.anonymous-fd1bd2f8",
];

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_cluster_of_2edc93c9_opens_and_continues_its_backups() {
    let mut sample = Sample::unpack_locked(BUILD_2EDC93C9);
    // The worker starts first, or the manager might replace its tasks.
    let [worker, manager] = [2, 1].map(|number| sample.start_node(number));
    await_exec(&manager, "site_db.1", READ_ROWS, "early late copied 70");
    shoal(
        &manager,
        &format!(
            "backup target update --url {} vault",
            sample.path("target").display()
        ),
    );
    check_stack(&sample, &manager);
    await_site(&sample, &worker, "second", "two");
    let records = shoal(&manager, "volume where --format {{.Name}}:{{.Node}}:{{.State}}");
    assert_eq!(
        sorted_lines(&records),
        VOLUMES.map(|name| format!("{name}:node2:current"))
    );
    assert_eq!(
        shoal(
            &manager,
            "user ls --format {{.Name}}:{{.Role}}:{{.Stacks}}:{{.Build}}:{{.Domains}}"
        ),
        "ci:deployer:site:yes:site.internal"
    );
    await_output(
        sample.request_as("ci", &manager, "GET", "/services/site_web"),
        "200",
    );
    check_lease(&[&manager, &worker]);
    let tasks = || {
        ok(
            &manager,
            "service ps -q -f desired-state=running site_db site_files site_dumped",
        )
    };
    let before = tasks();
    continue_backups(&sample, &manager);
    await_new_standby_point(&manager);
    await_output(
        command(&manager, "data ls --format {{.Name}}:{{.Protection}}"),
        "site_db.1:protected site_dumped.1:protected site_files.1:protected",
    );
    assert_eq!(
        sorted_lines(&shoal(&manager, "data ls site_db --format {{.Kind}}")),
        ["live", "snapshot", "snapshot", "snapshot", "standby"]
    );
    assert_eq!(tasks(), before);

    shoal(&manager, "service start site_halted");
    await_exec(&manager, "site_halted.1", "echo runs", "runs");
    shoal(&manager, "stack rollback site");
    await_site(&sample, &manager, "first", "one");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_standby_of_2edc93c9_is_promoted_without_its_owner() {
    let mut sample = Sample::unpack_locked(BUILD_2EDC93C9);
    let manager = sample.start_node(1);
    await_output(
        command(&manager, "node inspect -f {{.Status.State}} node1 node2"),
        "ready down",
    );
    // The stored target is outside the test's directory.
    shoal(&manager, "backup pause");
    shoal(&manager, "service promote -y site_db");
    await_exec(&manager, "site_db.1", READ_ROWS, "early late copied 70");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn the_backup_target_of_2edc93c9_recovers_its_stack() {
    let mut sample = Sample::unpack(BUILD_2EDC93C9);
    // The images with the project's files come from the target.
    let mut host = sample.host_with_images("1/data");
    host.install(Tool::Restic);
    sample.start(&mut host);
    shoal(
        &host,
        &format!(
            "backup recover --key-file recovery.key {}",
            sample.path("target").display()
        ),
    );
    // A dump is left for the user to load.
    refused(
        &host,
        "backup restore --all",
        "data is still missing for site_dumped.1\n",
    );
    await_exec(&host, "site_db.1", READ_ROWS, "early late 70");
    check_stack(&sample, &host);
    shoal(&host, "backup restore -o dump site_dumped");
    assert_eq!(sample.read("dump"), "dumped");

    shoal(&host, "service stop site_db");
    shoal(&host, "backup restore --force --snapshot cce9d7f3 site_db");
    shoal(&host, "service start site_db");
    await_exec(&host, "site_db.1", "cat /data/rows", "early");
}

/// What both the data roots and the target have.
fn check_stack(sample: &Sample, host: &Host) {
    await_exec(
        host,
        "site_files.1",
        "cat /uploads/seed /uploads/new /anonymous/f",
        "seed uploaded unnamed",
    );
    await_exec(host, "site_reader.1", "cat /uploads/new", "uploaded");
    for replica in ["site_once.1", "site_dumped.1"] {
        await_exec(host, replica, "echo runs", "runs");
    }
    await_site(sample, host, "second", "two");
    sample.await_https(host, "own.example", "own.crt", "own");
    assert_eq!(shoal(host, "ingress ca"), sample.read("root.pem"));
    assert_eq!(shoal(host, "notify ls -q"), "team");
    assert_eq!(ok(host, "service ps -q -f desired-state=running site_halted"), "");
}

fn await_site(sample: &Sample, host: &Host, page: &str, setting: &str) {
    for replica in ["site_web.1", "site_web.2"] {
        await_exec(host, replica, "cat /conf/setting", setting);
    }
    sample.await_https(host, "site.internal", "root.pem", page);
}

/// The API shows a lease only once it has expired.
fn check_lease(hosts: &[&Host]) {
    let mut records = Vec::new();
    for host in hosts {
        for id in ok(host, "ps -q --no-trunc -f name=site_once").lines() {
            let path = host.data_root().join(format!("containers/{id}/config.json"));
            records.push(fs::read_to_string(path).unwrap());
        }
    }
    assert_eq!(records.len(), 1);
    has(&records[0], r#""needs_lease":true"#);
}

fn continue_backups(sample: &Sample, host: &Host) {
    let sources = [
        ("site_db", "services/site_db"),
        ("site_files", "services/site_files"),
        ("site_dumped", "services/site_dumped"),
        ("cluster", "cluster"),
    ];
    let stored = sources.map(|(source, repository)| {
        let files = fs::read_dir(sample.path(&format!("target/{repository}/snapshots"))).unwrap();
        let ids: Vec<_> = files
            .map(|file| file.unwrap().file_name().into_string().unwrap())
            .collect();
        (source, ids)
    });
    // Neighbouring tests can prolong a freeze beyond the default limit.
    for service in ["site_db", "site_files"] {
        shoal(
            host,
            &format!(
                "service update -d --no-resolve-image --label-add shoal.volumes.max-freeze=30s {service}"
            ),
        );
    }
    shoal(host, "backup run");
    for (source, old) in stored {
        let listed = host.api("GET", &format!("/shoal/backups/snapshots?name={source}"), None);
        let all: Vec<SnapshotSummary> = serde_json::from_value(listed.json()).expect(source);
        let kept = all.iter().filter(|snapshot| old.contains(&snapshot.id)).count();
        // After the updates above, a backup of data may save the cluster's state before the run does.
        let expected = if source == "cluster" { 3..=4 } else { 3..=3 };
        assert!(kept == 2 && expected.contains(&all.len()), "{all:?}");
    }
}

fn await_new_standby_point(host: &Host) {
    eventually("the standby has a new point", LIMIT, || {
        let [status]: [StandbyStatus; 1] =
            serde_json::from_value(host.api("GET", "/shoal/standbys", None).json()).ok()?;
        let is_new = status.point?.taken_at.seconds > BUILD_2EDC93C9.made_at;
        (is_new && status.state == StandbyState::Ready && status.problem.is_none()).then_some(())
    });
}
