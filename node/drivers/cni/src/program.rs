//! Runs one CNI program, with bounds on its time and output.

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

const STDOUT_MAX: usize = 1 << 20;
const MESSAGE_MAX: usize = 2048;
/// A program may leave a background process that keeps its pipes open.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
const BUSY_RETRY: Duration = Duration::from_millis(100);

/// Kills the program and those that it delegated to, unless it has exited.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // The id is known only until the child is reaped, so it cannot belong to another process.
        if let Some(pid) = self.0.id().and_then(|id| Pid::from_raw(id as i32)) {
            let _ = kill_process_group(pid, Signal::KILL);
        }
    }
}

/// Returns the standard output of a successful run.
pub(crate) async fn run(command: Command, input: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    tokio::time::timeout(timeout, communicate(command, input))
        .await
        .map_err(|_| {
            io::Error::new(
                ErrorKind::TimedOut,
                format!("killed after the timeout of {timeout:?}"),
            )
        })?
}

async fn spawn(mut command: Command) -> io::Result<ProcessGroup> {
    command
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    loop {
        match command.spawn() {
            // A network's installer is still writing the program.
            Err(error) if error.kind() == ErrorKind::ExecutableFileBusy => {
                tokio::time::sleep(BUSY_RETRY).await
            }
            child => return child.map(ProcessGroup),
        }
    }
}

async fn communicate(command: Command, input: &[u8]) -> io::Result<Vec<u8>> {
    let mut group = spawn(command).await?;
    let child = &mut group.0;
    let (Some(mut stdin), Some(stdout), Some(stderr)) =
        (child.stdin.take(), child.stdout.take(), child.stderr.take())
    else {
        return Err(ErrorKind::BrokenPipe.into());
    };
    let (mut output, mut log) = (Vec::new(), Vec::new());
    let status = {
        let write = async move {
            // If the program exits without reading, its status and output explain more than this error.
            let _ = stdin.write_all(input).await;
            Ok(())
        };
        let mut pipes = pin!(async {
            tokio::try_join!(write, read_all(stdout, &mut output), read_tail(stderr, &mut log))
        });
        tokio::select! {
            finished = &mut pipes => {
                finished?;
                child.wait().await?
            }
            status = child.wait() => {
                tokio::time::timeout(DRAIN_TIMEOUT, pipes).await.ok().transpose()?;
                status?
            }
        }
    };
    if status.success() {
        Ok(output)
    } else {
        Err(io::Error::other(describe_failure(status, &output, &log)))
    }
}

async fn read_all(mut pipe: impl AsyncRead + Unpin, output: &mut Vec<u8>) -> io::Result<()> {
    while pipe.read_buf(output).await? > 0 {
        if output.len() > STDOUT_MAX {
            return Err(io::Error::other(format!("its output exceeds {STDOUT_MAX} bytes")));
        }
    }
    Ok(())
}

async fn read_tail(mut pipe: impl AsyncRead + Unpin, tail: &mut Vec<u8>) -> io::Result<()> {
    tail.reserve(4 * MESSAGE_MAX);
    while pipe.read_buf(tail).await? > 0 {
        tail.drain(..tail.len().saturating_sub(MESSAGE_MAX));
    }
    Ok(())
}

/// Prefers the specification's error object to the program's log.
fn describe_failure(status: ExitStatus, output: &[u8], log: &[u8]) -> String {
    let error: Value = serde_json::from_slice(output).unwrap_or_default();
    let (status, text) = (
        status.to_string(),
        String::from_utf8_lossy(if log.is_empty() { output } else { log }),
    );
    let (summary, details) = match error["msg"].as_str() {
        Some(message) => (message, error["details"].as_str().unwrap_or_default()),
        None => (status.as_str(), text.trim()),
    };
    let separator = if details.is_empty() { "" } else { ": " };
    [summary, separator, details]
        .map(|part| part.chars().take(MESSAGE_MAX).collect::<String>())
        .concat()
}
