//! Stops the programs of an ADD that outlived a killed daemon. They could otherwise allocate an address after DEL.
//!
//! They are found by their environment. A parent-death signal would miss the programs that they delegate to, and
//! would interrupt an address allocator in the middle of a write.

use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::time::{Duration, Instant};

/// The time that they get to finish, and then again to die.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) async fn stop(sandbox_id: &str) {
    let variable = format!("CNI_CONTAINERID={sandbox_id}");
    let stopping = shoal_node_spawn::spawn_blocking(move || {
        let start = Instant::now();
        while start.elapsed() < 2 * GRACE_PERIOD {
            let mut found = false;
            for pid in processes().filter(|pid| is_adding(*pid, &variable)) {
                found = true;
                if start.elapsed() >= GRACE_PERIOD {
                    let _ = kill_process(pid, Signal::KILL);
                }
            }
            if !found {
                break;
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    });
    // Reading the environment of an unrelated, stuck process can block.
    let _ = tokio::time::timeout(3 * GRACE_PERIOD, stopping).await;
}

fn processes() -> impl Iterator<Item = Pid> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
}

fn is_adding(pid: Pid, id_variable: &str) -> bool {
    let environment = fs::read(format!("/proc/{}/environ", pid.as_raw_nonzero())).unwrap_or_default();
    let has = |variable: &str| {
        environment
            .split(|byte| *byte == 0)
            .any(|entry| entry == variable.as_bytes())
    };
    has(id_variable) && has("CNI_COMMAND=ADD")
}
