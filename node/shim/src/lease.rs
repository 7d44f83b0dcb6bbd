//! The watchdog of a container with a [`Lease`]: a second process, which kills the container's cgroup at the deadline or
//! when the shim dies. If the watchdog dies, the shim kills the container.
//!
//! The event loop cannot keep the deadline, because it blocks on the log's disk. A thread would die with the shim, and
//! the kernel forgets a process's parent-death signal when it changes its user, as most databases do.

use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::SocketType;
use rustix::process::{self, Pid, PidfdFlags, Signal, WaitId, WaitIdOptions};
use rustix::time::{self, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags};
use shoal_node_drivers_cgroup::Cgroup;
use shoal_node_drivers_shim::{LEASE_EXPIRED, LEASE_SOCKET_NAME, Lease, frame};

use crate::event_loop::{CONTAINER, EventLoop};
use crate::start::{CONTROL, bind};

const WATCHDOG_DIED: &str = "the process that enforces the container's lease died";
const OUTSIDE_CGROUP: &str =
    "cannot enforce a lease: the OCI runtime runs the container outside its cgroup; use the default runtime";

/// The shim's handle. Dropping it leaves the watchdog running.
pub struct Watchdog {
    pidfd: OwnedFd,
    /// Receives one byte when the watchdog is ready, and another when the lease expires, before anything is killed.
    pub reports: PipeReader,
}

impl Watchdog {
    /// Returns once the deadline is in force.
    ///
    /// # Safety
    /// The calling process must have one thread only.
    pub unsafe fn start(lease: Lease, run_dir: &Path, group: &Cgroup) -> io::Result<Self> {
        if lease.has_expired() {
            return Err(io::Error::other(LEASE_EXPIRED));
        }
        let (mut reports, writer) = io::pipe()?;
        let watch = Watch {
            lease,
            shim: process::pidfd_open(process::getpid(), PidfdFlags::empty())?,
            timer: time::timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?,
            renewals: bind(run_dir, LEASE_SOCKET_NAME, SocketType::DGRAM)?,
            reports: writer,
        };
        // SAFETY: one thread, by the caller's promise. The child never returns.
        let forked = unsafe { libc::fork() };
        if forked < 0 {
            return Err(io::Error::last_os_error());
        }
        let Some(pid) = Pid::from_raw(forked) else {
            watch.run(group)
        };
        drop(watch);
        let pidfd = process::pidfd_open(pid, PidfdFlags::empty())?;
        reports.read_exact(&mut [0])?;
        Ok(Self { pidfd, reports })
    }

    /// Returns why the container may no longer run.
    fn failure(&self) -> Option<&'static str> {
        let mut fds = [PollFd::new(&self.reports, PollFlags::IN)];
        match rustix::io::retry_on_intr(|| poll(&mut fds, Some(&Timespec::default()))) {
            Ok(0) => None,
            _ if fds[0].revents().contains(PollFlags::IN) => Some(LEASE_EXPIRED),
            _ => Some(WATCHDOG_DIED),
        }
    }

    /// Only for a container that has no process left. Returns the last [`failure`](Self::failure).
    pub fn stop(self) -> Option<&'static str> {
        let failure = self.failure();
        let _ = process::pidfd_send_signal(&self.pidfd, Signal::KILL);
        let _ = process::waitid(WaitId::PidFd(self.pidfd.as_fd()), WaitIdOptions::EXITED);
        failure
    }
}

/// The state of the watchdog's process.
struct Watch {
    lease: Lease,
    shim: OwnedFd,
    timer: OwnedFd,
    renewals: OwnedFd,
    reports: PipeWriter,
}

impl Watch {
    fn run(mut self, group: &Cgroup) -> ! {
        // SAFETY: these take numbers and a live string. The owner of `CONTROL` is never used or dropped in this process.
        unsafe {
            libc::close(CONTROL);
            // `killall shoal-shim` must not match both processes.
            libc::prctl(libc::PR_SET_NAME, c"shoal-lease".as_ptr(), 0, 0, 0);
            // The kill must wait neither for a page from a hung disk nor for a busy CPU.
            libc::mlockall(libc::MCL_CURRENT);
            libc::setpriority(libc::PRIO_PROCESS, 0, -20);
        }
        let waited = self.wait();
        let killed = group.kill().map_err(io::Error::other);
        // Only now, because this write may block.
        if let Err(error) = killed.and(waited) {
            log_error!("shoal-shim: could not enforce the lease: {error}");
        }
        // SAFETY: exits without running the shim's destructors.
        unsafe { libc::_exit(0) }
    }

    /// Returns when the lease has expired or the shim has died.
    fn wait(&mut self) -> io::Result<()> {
        self.reports.write_all(&[0])?;
        let mut buffer = [0; 256];
        while !self.lease.has_expired() {
            if let Ok(length) = rustix::io::read(&self.renewals, &mut buffer[..])
                && let Ok(Some((renewal, _))) = frame::take::<Lease>(&buffer[..length])
            {
                self.lease.deadline = self.lease.deadline.max(renewal.deadline);
            }
            // The timeout of `poll` would not count a suspend.
            let expiry = Itimerspec {
                it_interval: Timespec::default(),
                it_value: Timespec::try_from(self.lease.deadline).map_err(io::Error::other)?,
            };
            time::timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &expiry)?;
            let mut fds = [&self.shim, &self.timer, &self.renewals].map(|fd| PollFd::new(fd, PollFlags::IN));
            match poll(&mut fds, None) {
                Ok(_) if !fds[0].revents().is_empty() => return Ok(()),
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
        self.reports.write_all(&[0])
    }
}

impl EventLoop {
    /// Returns why the gate must stay closed. The watchdog may have fired before the first process was in the cgroup.
    pub fn lease_refusal(&self) -> Option<&'static str> {
        let watchdog = self.watchdog.as_ref()?;
        let pids = self.container.cgroup.as_ref().and_then(|group| group.pids().ok());
        let is_inside = pids.is_some_and(|pids| pids.contains(&(self.container.running.pid as i32)));
        watchdog.failure().or((!is_inside).then_some(OUTSIDE_CGROUP))
    }

    /// Kills every process of a container that has a lease.
    pub fn kill_leased(&self) {
        let Some(watchdog) = &self.watchdog else { return };
        self.poll.remove(&watchdog.reports);
        if let Some(process) = self.processes.get(&CONTAINER) {
            let _ = process.signal(libc::SIGKILL);
        }
        if let Some(Err(error)) = self.container.cgroup.as_ref().map(Cgroup::kill) {
            log_error!("shoal-shim: could not kill the container at the end of its lease: {error}");
        }
    }

    /// Stops the watchdog after the container's exit. Returns the exit's error, if the lease caused it.
    pub fn end_lease(&mut self, code: i32) -> Option<String> {
        self.kill_leased();
        let failure = self.watchdog.take()?.stop()?;
        (code == 128 + libc::SIGKILL).then(|| failure.to_owned())
    }
}
