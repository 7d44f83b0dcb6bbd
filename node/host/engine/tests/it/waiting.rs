//! Orders a test's steps and those of its containers by events.

use std::time::{Duration, Instant};

/// More than anything here takes, also on a busy host.
pub const LONG: Duration = Duration::from_secs(30);

/// A shell command that ends once the test calls [`release`].
pub const HOLD: &str = "until [ -e /released ]; do sleep 0.02; done";

/// `pid` is the container's first process. This needs no daemon.
pub fn release(pid: i64) {
    std::fs::write(format!("/proc/{pid}/root/released"), "").expect("the container runs");
}

pub fn until(what: &str, done: impl Fn() -> bool) {
    let begun = Instant::now();
    while !done() {
        assert!(begun.elapsed() < LONG, "{what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}
