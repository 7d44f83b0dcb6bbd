//! Finds what a test's world has left on the machine, and removes it so that later tests are not affected.

use crate::cgroups;
use crate::process::{kill_family, run};
use crate::switch::NAMESPACES;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// Killed processes, and the clients of a killed daemon, exit asynchronously.
const EXIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Fails the current test, unless it is failing already.
pub(crate) fn report(leaks: &[String]) {
    if leaks.is_empty() {
        return;
    }
    let message = format!("the test leaked: {}", leaks.join(", "));
    assert!(std::thread::panicking(), "{message}");
    eprintln!("{message}");
}

/// Removes and lists the processes, namespaces and cgroups that have the world's name in theirs.
pub(crate) fn remove(world: &str) -> Vec<String> {
    let begun = Instant::now();
    let mut running = processes(world);
    while !running.is_empty() && !std::thread::panicking() && begun.elapsed() < EXIT_TIMEOUT {
        std::thread::sleep(Duration::from_millis(20));
        running = processes(world);
    }
    let mut leaks = Vec::new();
    for (pid, command) in running {
        kill_family(&[pid]);
        leaks.push(format!("process {pid} ({command})"));
    }
    for name in entries(NAMESPACES.as_ref()).filter(|name| mentions(name, world)) {
        run(Command::new("ip").args(["netns", "del", &name]));
        leaks.push(format!("netns {name}"));
    }
    for hierarchy in cgroups::top_level("") {
        for name in entries(&hierarchy).filter(|name| mentions(name, world)) {
            cgroups::remove(&cgroups::top_level(&name));
            leaks.push(format!("cgroup {name}"));
        }
    }
    leaks
}

fn processes(world: &str) -> Vec<(u32, String)> {
    let read = |name: String| {
        let pid = name.parse().ok()?;
        let command = std::fs::read(format!("/proc/{pid}/cmdline")).ok()?;
        let command = String::from_utf8_lossy(&command).replace(['\0', '\n'], " ");
        mentions(&command, world).then(|| (pid, command.trim_end().to_owned()))
    };
    entries("/proc".as_ref()).filter_map(read).collect()
}

/// A world's name ends with a counter, so a further digit makes it another world's.
fn mentions(text: &str, world: &str) -> bool {
    let mut rests = text.split(world).skip(1);
    rests.any(|rest| !rest.starts_with(|c: char| c.is_ascii_digit()))
}

pub(crate) fn entries(dir: &Path) -> impl Iterator<Item = String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok())
}
