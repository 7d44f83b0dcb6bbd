//! A stack's data and its versions.

mod bad_disks;
mod disks;
mod dumps;
mod failed_updates;
mod folders;
mod forgotten_failovers;
mod forgotten_moves;
mod gaps;
mod history;
mod hosts;
mod inner_disks;
mod listing;
mod lost_replicas;
mod membership;
mod mishaps;
mod neighbours;
mod own_disks;
mod owners;
mod process_one;
mod recovery;
mod released_commands;
mod restore;
mod scope;
mod substitutes;
mod takeover;
mod unnoticed;

use crate::across_nodes::words;
use crate::compose::{DEPLOY, Project, check_output};
use shoal_tests_harness::{Host, Tool, World, run};
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(180);

/// Runs `shoal LINE` in the world's directory, and checks its exit status and output. Returns the standard output.
#[track_caller]
fn shoal(host: &Host, line: &str, status: i32, phrases: &[&str]) -> String {
    let mut command = host.shoal_command(&words(line));
    let output = run(command.current_dir(host.dir().parent().unwrap()));
    let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    check_output(line, output, status, phrases);
    text
}

/// A running daemon with restic, outside a swarm and without images.
pub(crate) fn empty_host(world: &mut World, name: &str) -> Host {
    let mut host = world.host();
    host.name = name.into();
    host.install(Tool::Restic);
    host.start();
    host
}

pub(crate) fn join(host: &Host, manager: &Host, role: &str) {
    let token = manager.docker_ok(&["swarm", "join-token", "-q", role]);
    host.docker_ok(&["swarm", "join", "--token", &token, &manager.address]);
}
