//! Detects a restic process that has stalled or outgrown its memory, from the kernel's counters.

use shoal_api_types::backup::{FailureKind, JobError};
use std::time::{Duration, Instant};

/// More than an idle process transfers, with its retries and the renewals of its lock.
const PROGRESS_BYTES: u64 = 32 << 10;
/// Two seconds of CPU time: some phases of a prune only compute.
const PROGRESS_TICKS: u64 = 200;
const MEMORY_KIB_MIN: u64 = 512 << 10;

pub(crate) struct Watchdog {
    pid: u32,
    timeout: Duration,
    memory_kib_max: u64,
    /// The bytes and CPU ticks at `since`.
    work: (u64, u64),
    since: Instant,
    checked: Instant,
}

impl Watchdog {
    pub fn new(pid: u32, timeout: Duration) -> Self {
        let host = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let memory_kib_max = (field(&host, "MemTotal:").unwrap_or(0) / 4).max(MEMORY_KIB_MIN);
        Self {
            pid,
            timeout,
            memory_kib_max,
            work: (0, 0),
            since: Instant::now(),
            checked: Instant::now(),
        }
    }

    /// A process that `waits_for_us` to write its input or read its output has not stalled.
    pub fn check(&mut self, waits_for_us: bool) -> Option<JobError> {
        if field(&self.read("status"), "RssAnon:") > Some(self.memory_kib_max) {
            let mib = self.memory_kib_max >> 10;
            let message = format!(
                "restic needs more than its {mib} MiB of memory; keep fewer snapshots, or use a larger node"
            );
            return Some(JobError::new(FailureKind::Other, message));
        }
        let (bytes, ticks) = self.work()?;
        let checked = std::mem::replace(&mut self.checked, Instant::now());
        // With its low priority, restic gets little CPU time on a busy host. That is not the target's fault.
        if self.is_runnable() {
            self.since += self.checked - checked.max(self.since);
        }
        if waits_for_us || bytes >= self.work.0 + PROGRESS_BYTES || ticks >= self.work.1 + PROGRESS_TICKS {
            (self.work, self.since) = ((bytes, ticks), Instant::now());
        }
        (self.since.elapsed() > self.timeout).then(|| {
            let message = format!(
                "the target has not responded for {:?}; check the server and the network",
                self.timeout
            );
            JobError::new(FailureKind::Target, message)
        })
    }

    fn work(&self) -> Option<(u64, u64)> {
        let (io, stat) = (self.read("io"), self.read("stat"));
        let user_ticks = stat.rsplit_once(") ")?.1.split(' ').nth(11)?.parse().ok()?;
        Some((field(&io, "rchar:")? + field(&io, "wchar:")?, user_ticks))
    }

    fn is_runnable(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid));
        threads.into_iter().flatten().flatten().any(|thread| {
            let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            stat.rsplit_once(") ")
                .is_some_and(|(_, rest)| rest.starts_with('R'))
        })
    }

    fn read(&self, file: &str) -> String {
        std::fs::read_to_string(format!("/proc/{}/{file}", self.pid)).unwrap_or_default()
    }
}

fn field(text: &str, name: &str) -> Option<u64> {
    text.split_once(name)?.1.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn only_a_process_that_needs_no_cpu_has_stalled() {
        for (script, has_stalled) in [("while :; do :; done", false), ("exec sleep 60", true)] {
            let mut child = Command::new("sh").args(["-c", script]).spawn().unwrap();
            let mut watchdog = Watchdog::new(child.id(), Duration::from_millis(500));
            // The loop uses less CPU time than counts as progress.
            let checks = if has_stalled { 300 } else { 15 };
            let found = (0..checks).find_map(|_| {
                std::thread::sleep(Duration::from_millis(100));
                watchdog.check(false)
            });
            child.kill().unwrap();
            child.wait().unwrap();
            assert_eq!(found.is_some(), has_stalled, "{script}");
        }
    }
}
