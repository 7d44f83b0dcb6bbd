//! Consistent points of running containers, through a node's backup jobs and through standby copies.

mod bounds;
mod databases;
mod times;

use crate::across_nodes::{name, ok};
use serde_json::{Value, json};
use shoal_api_types::swarm::{StandbyPoint, StandbyStatus};
use shoal_tests_cluster::{Cluster, IMAGE};
use shoal_tests_harness::{Host, Tool, World, busybox_tar, eventually, run, run_ok};
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const LIMIT: Duration = Duration::from_secs(300);

fn single_host(world: &mut World) -> Host {
    let mut host = world.host();
    host.install(Tool::Restic);
    host.start();
    ok(&host, &format!("import {} {IMAGE}", busybox_tar().display()));
    host
}

/// Two nodes. The first has its volumes on a new file system, and gets the tasks until `allow_standby`.
fn cluster_on(file_system: &str, megabytes: u64) -> Cluster {
    let mut c = Cluster::form(1, 1);
    ok(
        &c.hosts[0],
        &format!("node update --availability pause {}", name(&c.hosts[1])),
    );
    let host = &mut c.hosts[0];
    host.stop();
    // Direct I/O keeps the data from being cached twice.
    let script = format!(
        "truncate -s {megabytes}M disk && mkfs.{file_system} -q disk && mount -o loop disk data/volumes && \
         losetup --direct-io=on $(findmnt -no SOURCE data/volumes)"
    );
    run_ok(Command::new("sh").args(["-c", &script]).current_dir(host.dir()));
    host.install(Tool::Restic);
    host.start();
    c.await_ready(2);
    c
}

/// Waits until the task of the service `db` has created /tmp/ready.
fn allow_standby(c: &Cluster) {
    eventually("the data is written", LIMIT, || {
        std::thread::sleep(Duration::from_secs(1));
        c.hosts[0]
            .docker(&["exec", "db.1", "ls", "/tmp/ready"])
            .status
            .success()
            .then_some(())
    });
    ok(
        &c.hosts[0],
        &format!("node update --availability active {}", name(&c.hosts[1])),
    );
}

/// Waits for a point of the only standby that is taken after this call.
fn next_point(manager: &Host) -> StandbyPoint {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as i64;
    eventually("a new point", LIMIT, || {
        std::thread::sleep(Duration::from_millis(250));
        let mut all: Vec<StandbyStatus> =
            serde_json::from_value(manager.api("GET", "/shoal/standbys", None).json()).ok()?;
        all.pop()?.point.filter(|point| point.taken_at.seconds > now)
    })
}

fn job_command(host: &Host, operation: Value) -> Command {
    let target = host.dir().join("target");
    std::fs::create_dir_all(&target).unwrap();
    let repository = json!({"Location": target, "Name": "cluster", "Password": "test", "MayInit": true});
    let job = json!({"Repository": repository, "Operation": operation});
    let mut curl = Command::new("curl");
    curl.args([
        "-s",
        "-H",
        "Content-Type: application/json",
        "-d",
        &job.to_string(),
        "--unix-socket",
    ])
    .arg(host.socket())
    .arg("http://localhost/shoal/backup-jobs");
    curl
}

/// Returns the report, or the error's message.
fn job(host: &Host, operation: Value) -> Result<Value, String> {
    let output = run(&mut job_command(host, operation));
    let text = String::from_utf8_lossy(&output.stdout);
    let outcome: Value = serde_json::from_str(&text).expect(&text);
    outcome.get("Ok").cloned().ok_or_else(|| text.into_owned())
}

fn backup(volumes: &[&str], max_freeze_ms: u64) -> Value {
    let volumes: Value = volumes.iter().map(|name| (*name, Value::Null)).collect();
    json!({"Backup": {"Host": "test", "Volumes": volumes, "MaxFreezeMs": max_freeze_ms}})
}

/// Backs up the volumes, and restores each as `NAME-copy`. Returns the freeze in milliseconds.
fn copy_by_backup(host: &Host, volumes: &[&str]) -> u64 {
    let report = job(host, backup(volumes, 60_000)).unwrap();
    let names: Value = volumes
        .iter()
        .map(|name| (*name, format!("{name}-copy")))
        .collect();
    job(
        host,
        json!({"Restore": {"Snapshot": report["Snapshots"][0]["Id"], "Force": true, "Volumes": names}}),
    )
    .unwrap();
    report["FrozenMs"].as_u64().unwrap()
}

fn volume_path(host: &Host, volume: &str) -> PathBuf {
    host.data_root().join("volumes").join(volume).join("_data")
}

fn entries(directory: PathBuf, prefix: &str) -> Vec<PathBuf> {
    let all = directory.read_dir().unwrap().flatten();
    all.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .map(|entry| entry.path())
        .collect()
}
