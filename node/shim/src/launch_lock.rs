//! Serializes the launches of one container, which share its cgroup, socket and exit file.
//!
//! Two overlap when the daemon dies during a launch and the next daemon starts the container again.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(30);

pub struct LaunchLock(File);

impl LaunchLock {
    pub fn acquire(run_dir: &Path) -> io::Result<Self> {
        // Not the directory itself: the container's process has the descriptor until its exec.
        let file = File::open(run_dir.join("shim.log"))?;
        let started = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(Self(file)),
                Err(TryLockError::Error(error)) => return Err(error),
                Err(TryLockError::WouldBlock) if started.elapsed() > TIMEOUT => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                Err(TryLockError::WouldBlock) => std::thread::sleep(Duration::from_millis(5)),
            }
        }
    }
}

impl Drop for LaunchLock {
    fn drop(&mut self) {
        // Closing is not enough while a child shares the descriptor.
        let _ = self.0.unlock();
    }
}
