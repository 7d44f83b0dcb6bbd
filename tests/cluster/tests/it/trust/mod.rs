//! Keys, certificates and roles over a cluster's life.

mod autolock;
mod expiry;
mod roles;
mod rotation;

use shoal_tests_harness::{Host, binary, eventually, run_ok};
use std::process::Command;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(60);

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn docker(host: &Host, line: &str) -> String {
    host.docker_ok(&words(line))
}

#[track_caller]
fn refused(host: &Host, line: &str, reason: &str) {
    let said = host.docker_err(&words(line));
    assert!(said.contains(reason), "{line}: {said}");
}

fn shoal_command(host: &Host, line: &str) -> Command {
    let mut command = host.command(binary("shoal"));
    command.args(["-H", &host.url()]).args(words(line));
    command
}

fn shoal(host: &Host, line: &str) -> String {
    run_ok(&mut shoal_command(host, line))
}

fn join_line(manager: &Host, token: &str) -> String {
    format!("swarm join --token {token} {}:2377", manager.address)
}

fn swarm_info(host: &Host) -> serde_json::Value {
    host.api("GET", "/info", None).json()["Swarm"].take()
}

/// The file with the node's key and certificate.
fn node_file(host: &Host) -> Vec<u8> {
    std::fs::read(host.data_root().join("swarm/certificates/swarm-node.pem")).expect("a node file")
}

/// Waits until `docker node ls` has so many lines with one of `values` in this column.
fn await_nodes(host: &Host, count: usize, column: &str, values: &[&str]) {
    eventually(&format!("{count} nodes have {column} {values:?}"), LIMIT, || {
        std::thread::sleep(Duration::from_millis(100));
        let listed = host.docker(&["node", "ls", "--format", &format!("{{{{.{column}}}}}")]);
        let lines = String::from_utf8_lossy(&listed.stdout);
        (lines.lines().filter(|line| values.contains(line)).count() == count).then_some(())
    });
}

fn await_managers(host: &Host, count: usize) {
    await_nodes(host, count, "ManagerStatus", &["Leader", "Reachable"]);
}
