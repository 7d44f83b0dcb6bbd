//! The background process on Windows, `shoal machine serve`. It holds a lock while it owns the pipe.

use crate::provider::{local_path, open_lock};
use anyhow::{Context, Result, bail, ensure};
use std::fs::{File, TryLockError};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

pub const LOCK: &str = "server.lock";
const TIMEOUT: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_millis(100);

pub fn pipe() -> String {
    shoal_node_core_machine::wsl::pipe(&std::env::var("USERNAME").unwrap_or_default())
}

/// Waits for the lock and not for the pipe, which another user could have created.
pub fn start() -> Result<()> {
    if is_running()? {
        return Ok(());
    }
    let log = local_path("server.log")?;
    let mut command = Command::new(std::env::current_exe()?);
    // Windows cannot delete a process's current directory.
    command.args(["machine", "serve"]).current_dir(local_path("")?);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(File::create(&log)?);
    #[cfg(windows)]
    shoal_cli_platform::program::detach(&mut command);
    let mut child = command.spawn().context("could not run `shoal machine serve`")?;
    let deadline = Instant::now() + TIMEOUT;
    while !is_running()? {
        if child.try_wait()?.is_some() || Instant::now() > deadline {
            let _ = child.kill();
            bail!(
                "the pipe's server did not start: {}",
                std::fs::read_to_string(&log)?.trim()
            );
        }
        std::thread::sleep(INTERVAL);
    }
    Ok(())
}

pub fn wait_for_exit() -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while is_running()? {
        ensure!(
            Instant::now() < deadline,
            "`shoal machine serve` is still running: end that process, and repeat the command"
        );
        std::thread::sleep(INTERVAL);
    }
    Ok(())
}

fn is_running() -> Result<bool> {
    match open_lock(LOCK)?.try_lock() {
        Ok(()) => Ok(false),
        Err(TryLockError::WouldBlock) => Ok(true),
        Err(TryLockError::Error(error)) => Err(error).context("could not test the lock of the pipe's server"),
    }
}
