//! One run of restic, supervised by a thread of its own: the parent-death signal is tied to the thread that spawns.

use crate::diagnosis::{Diagnosis, NO_REPOSITORY};
use crate::watchdog::Watchdog;
use crate::{Result, Scratch};
use bytes::{Bytes, BytesMut};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{self, Pid, PidfdFlags, Signal};
use shoal_api_types::backup::restic::HOW_TO_INSTALL;
use shoal_api_types::backup::{FailureKind, JobError};
use std::io::{self, ErrorKind, Read};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::sync::oneshot;

/// The list of some 50,000 snapshots.
const OUTPUT_BYTES_MAX: usize = 64 << 20;
const PIECE_BYTES: usize = 64 << 10;
/// For an interrupted restic to remove its lock.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
const TICK: Timespec = Timespec {
    tv_sec: 1,
    tv_nsec: 0,
};
const NICE: i32 = 10;
/// The lowest level of the best-effort class. The idle class could starve.
const IO_PRIORITY: libc::c_long = (2 << 13) | 7;
const IOPRIO_WHO_PROCESS: libc::c_long = 1;

pub(crate) struct Process {
    pidfd: OwnedFd,
    stdout: pipe::Receiver,
    exit: oneshot::Receiver<Exit>,
    /// Suspends the detection of stalls.
    pub waits_for_us: Arc<AtomicBool>,
}

pub(crate) struct Exit {
    pub code: Option<i32>,
    pub result: Result<()>,
    pub output: Vec<u8>,
    pub damaged_packs: Vec<String>,
}

impl Process {
    /// `scratch` is kept until the process has ended.
    pub async fn start(
        mut command: Command,
        scratch: Option<Arc<Scratch>>,
        stall_timeout: Duration,
    ) -> Result<Self> {
        let (stdout, stdout_end) = io::pipe().map_err(local("create a pipe"))?;
        let (stderr, stderr_end) = io::pipe().map_err(local("create a pipe"))?;
        let stdout = pipe::Receiver::from_owned_fd(stdout.into()).map_err(local("create a pipe"))?;
        command.stdout(stdout_end).stderr(stderr_end);
        let ((report_start, start), (report_exit, exit)) = (oneshot::channel(), oneshot::channel());
        let waits_for_us = Arc::new(AtomicBool::new(false));
        let waits = waits_for_us.clone();
        let thread = std::thread::Builder::new().name("restic".into()).spawn(move || {
            let mut child = match spawn(command) {
                Ok(child) => child,
                Err(error) => return drop(report_start.send(Err(error))),
            };
            let pidfd = process::pidfd_open(Pid::from_child(&child), PidfdFlags::empty());
            let _ = report_start.send(pidfd.map_err(io::Error::from));
            let mut watchdog = Watchdog::new(child.id(), stall_timeout);
            let exit = supervise(&mut child, stderr, || match report_exit.is_closed() {
                true => Some(JobError::new(FailureKind::Other, "cancelled")),
                false => watchdog.check(waits.load(Ordering::Relaxed)),
            });
            // Before the wait: a process on a hung mount does not die.
            let _ = report_exit.send(exit);
            let _ = child.wait();
            drop(scratch);
        });
        thread.map_err(local("start a thread"))?;
        let pidfd = start.await.map_err(local("start restic"))?.map_err(|error| {
            let message = match error.kind() {
                ErrorKind::NotFound => format!("restic is not installed: {HOW_TO_INSTALL}"),
                _ => format!("could not start restic: {error}"),
            };
            JobError::new(FailureKind::Restic, message)
        })?;
        Ok(Self {
            pidfd,
            stdout,
            exit,
            waits_for_us,
        })
    }

    /// The next piece of the output, or the exit after the last one.
    pub async fn next(&mut self) -> Result<std::result::Result<Bytes, Exit>> {
        let mut piece = BytesMut::with_capacity(PIECE_BYTES);
        loop {
            match tokio::time::timeout(EXIT_TIMEOUT, self.stdout.read_buf(&mut piece)).await {
                Ok(Ok(0)) => return Ok(Err((&mut self.exit).await.map_err(local("wait for restic"))?)),
                Ok(read) => {
                    return read
                        .map(|_| Ok(piece.freeze()))
                        .map_err(local("read from restic"));
                }
                Err(_) if self.exit.is_empty() => {}
                // It has ended without closing its output, or could not be killed.
                Err(_) => {
                    let exit = (&mut self.exit).await.map_err(local("wait for restic"))?;
                    return exit
                        .result
                        .and(Err(local("read from restic")("its output did not end")));
                }
            }
        }
    }

    pub async fn finish(mut self) -> Result<Exit> {
        let mut output = Vec::new();
        while output.len() <= OUTPUT_BYTES_MAX {
            match self.next().await? {
                Ok(piece) => output.extend_from_slice(&piece),
                Err(exit) => return Ok(Exit { output, ..exit }),
            }
        }
        Err(local("read from restic")("its output is too long"))
    }

    /// Returns a function that interrupts the process.
    pub fn interrupter(&self) -> Result<impl FnOnce() + use<>> {
        let pidfd = self.pidfd.try_clone().map_err(local("duplicate a descriptor"))?;
        Ok(move || interrupt(&pidfd))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        interrupt(&self.pidfd);
    }
}

fn interrupt(pidfd: &OwnedFd) {
    let _ = process::pidfd_send_signal(pidfd, Signal::TERM);
}

/// Consumes the command, whose copies of the pipes would keep them open.
fn spawn(mut command: Command) -> io::Result<Child> {
    let daemon = process::getpid();
    // SAFETY: between fork and exec the closure only makes system calls, with numbers as arguments.
    unsafe {
        command.pre_exec(move || {
            process::set_parent_process_death_signal(Some(Signal::KILL))?;
            if process::getppid() != Some(daemon) {
                return Err(ErrorKind::Interrupted.into());
            }
            let _ = process::nice(NICE);
            libc::syscall(libc::SYS_ioprio_set, IOPRIO_WHO_PROCESS, 0, IO_PRIORITY);
            Ok(())
        });
    }
    let child = command.spawn()?;
    // The kernel should kill a backup before any service.
    let _ = std::fs::write(format!("/proc/{}/oom_score_adj", child.id()), "1000");
    Ok(child)
}

/// Reads the error output until it ends, or until it or `check` gives a reason to end the process.
fn supervise(
    child: &mut Child,
    mut stderr: io::PipeReader,
    mut check: impl FnMut() -> Option<JobError>,
) -> Exit {
    let (mut diagnosis, mut line, mut buffer) = (Diagnosis::default(), Vec::new(), [0; 4096]);
    let (mut reason, mut interrupted) = (None, None::<Instant>);
    let code = loop {
        if poll(&mut [PollFd::new(&stderr, PollFlags::IN)], Some(&TICK)) == Ok(1) {
            let Ok(length @ 1..) = stderr.read(&mut buffer) else {
                break child.wait().ok().and_then(|status| status.code());
            };
            for &byte in &buffer[..length] {
                if byte == b'\n' {
                    reason = reason.or(diagnosis.read(&std::mem::take(&mut line)));
                } else if line.len() < PIECE_BYTES {
                    line.push(byte);
                }
            }
        }
        reason = reason.or_else(&mut check);
        if interrupted.is_some_and(|at| at.elapsed() > EXIT_TIMEOUT) {
            let _ = child.kill();
            break None;
        } else if reason.is_some() && interrupted.is_none() {
            let _ = process::kill_process(Pid::from_child(child), Signal::TERM);
            interrupted = Some(Instant::now());
        }
    };
    let code = if diagnosis.lacks_bucket && code != Some(0) {
        Some(NO_REPOSITORY)
    } else {
        code
    };
    let damaged_packs = std::mem::take(&mut diagnosis.damaged_packs);
    let result = match code {
        Some(0) => Ok(()),
        _ => Err(reason.unwrap_or_else(|| diagnosis.failure(code))),
    };
    Exit {
        code,
        result,
        output: Vec::new(),
        damaged_packs,
    }
}

/// A failure on this node.
pub(crate) fn local<E: std::fmt::Display>(attempt: &'static str) -> impl Fn(E) -> JobError {
    move |error| JobError::new(FailureKind::Other, format!("could not {attempt}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn start(script: &str, stall_timeout: Duration) -> Process {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Process::start(command, None, stall_timeout).await.unwrap()
    }

    #[tokio::test]
    async fn a_stalled_process_is_ended() {
        let exit = start("exec sleep 100", Duration::from_millis(100))
            .await
            .finish()
            .await;
        assert_eq!(exit.unwrap().result.unwrap_err().kind, FailureKind::Target);
    }

    #[tokio::test]
    async fn a_dropped_process_is_killed_if_it_ignores_the_interruption() {
        let mut process = start("trap '' TERM; echo; exec sleep 100", Duration::MAX).await;
        assert!(process.next().await.unwrap().is_ok());
        let pidfd = process.pidfd.try_clone().unwrap();
        drop(process);
        let limit = Timespec {
            tv_sec: 50,
            tv_nsec: 0,
        };
        assert_eq!(
            poll(&mut [PollFd::new(&pidfd, PollFlags::IN)], Some(&limit)),
            Ok(1)
        );
    }
}
