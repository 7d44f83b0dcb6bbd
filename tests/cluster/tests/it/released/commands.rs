//! Runs commands on a sample's hosts, and waits for their output.

use crate::across_nodes::{LIMIT, words};
use shoal_tests_harness::{Host, run, run_ok};
use std::process::Command;
use std::time::{Duration, Instant};

/// Runs in the sample's directory.
pub fn command(host: &Host, line: &str) -> Command {
    let mut command = host.shoal_command(&words(line));
    command.current_dir(host.dir().parent().unwrap());
    command
}

pub fn shoal(host: &Host, line: &str) -> String {
    run_ok(&mut command(host, line))
}

pub fn sorted_lines(text: &str) -> Vec<&str> {
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_unstable();
    lines
}

/// Waits until a command succeeds and prints these words. Unlike `eventually`, a failure shows the last output.
#[track_caller]
pub fn await_output(mut command: Command, expected: &str) {
    let deadline = Instant::now() + LIMIT;
    loop {
        let output = run(&mut command);
        let text = String::from_utf8_lossy(&output.stdout);
        if output.status.success() && text.split_whitespace().eq(expected.split_whitespace()) {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "{command:?} did not print {expected:?}: {output:?}"
        );
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Waits for the output of a script in a container or a replica. A task's stored state proves nothing: it says "running"
/// from before the power loss.
#[track_caller]
pub fn await_exec(host: &Host, name: &str, script: &str, expected: &str) {
    await_output(host.shoal_command(&["exec", name, "sh", "-c", script]), expected);
}

/// Runs a script in a new container that has the volume as its working directory.
pub fn in_volume(host: &Host, volume: &str, script: &str) -> String {
    let line = format!("run --rm --network none -v {volume}:/v -w /v built:1 sh -c");
    run_ok(command(host, &line).arg(script))
}
