//! A container's watchdog: a second process, which enforces its [`Lease`], ends its bounded freezes, and kills its cgroup
//! when the shim dies. It starts with the lease or before the first freeze. If it dies, the shim kills a container that
//! has a lease, and thaws any other.
//!
//! The event loop cannot keep a deadline, because it blocks on the log's disk. A thread would die with the shim, and
//! the kernel forgets a process's parent-death signal when it changes its user, as most databases do.

mod flag;
mod freezer;
mod process;

use std::io::{self, PipeReader, Read};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::event::epoll::EventFlags;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::SocketType;
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, getpid, pidfd_open, pidfd_send_signal, waitid,
};
use rustix::time::{self, TimerfdClockId, TimerfdFlags};
use shoal_node_drivers_cgroup::Cgroup;
use shoal_node_drivers_shim::{FREEZER_SOCKET_NAME, LEASE_EXPIRED, LEASE_SOCKET_NAME, Lease};

use crate::event_loop::{CONTAINER, EventLoop};
use crate::poll::Token;
use crate::start::{bind, listen};
use flag::Flag;
use process::Watch;

const WATCHDOG_DIED: &str = "the process that enforces the container's lease died";
const OUTSIDE_CGROUP: &str = "the OCI runtime runs the container outside its cgroup; use the default runtime";

/// The watchdog's first report.
const READY: u8 = 0;
/// Its last report, before it kills anything: at the end of the lease, or on request.
const EXPIRED: u8 = 1;
const KILLED: u8 = 2;

/// The shim's handle. Dropping it leaves the watchdog running.
pub struct Watchdog {
    pidfd: OwnedFd,
    pub reports: PipeReader,
    end: Option<End>,
    started: Flag,
    paused: Flag,
}

#[derive(Clone, Copy, PartialEq)]
enum End {
    Expired,
    Killed,
    Died,
}

impl Watchdog {
    /// Returns once the deadline is in force.
    ///
    /// # Safety
    /// No other thread of the calling process may hold a lock that the watchdog needs, such as the allocator's.
    pub unsafe fn start(lease: Option<Lease>, run_dir: &Path, group: &Cgroup) -> io::Result<Self> {
        if lease.is_some_and(|lease| lease.has_expired()) {
            return Err(io::Error::other(LEASE_EXPIRED));
        }
        let (mut reports, writer) = io::pipe()?;
        let listener = listen(run_dir, FREEZER_SOCKET_NAME)?;
        let (started, paused) = (Flag::new(false)?, Flag::new(group.is_frozen().unwrap_or(false))?);
        let watch = Watch {
            group,
            lease,
            shim: pidfd_open(getpid(), PidfdFlags::empty())?,
            timer: time::timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::CLOEXEC)?,
            renewals: bind(run_dir, LEASE_SOCKET_NAME, SocketType::DGRAM)?,
            reports: writer,
            started: &started,
            paused: &paused,
        };
        // SAFETY: by the caller's promise. The child never returns.
        let forked = unsafe { libc::fork() };
        if forked < 0 {
            return Err(io::Error::last_os_error());
        }
        let Some(pid) = Pid::from_raw(forked) else {
            watch.run(listener)
        };
        drop((watch, listener));
        let pidfd = pidfd_open(pid, PidfdFlags::empty())?;
        reports.read_exact(&mut [0])?;
        Ok(Self {
            pidfd,
            reports,
            end: None,
            started,
            paused,
        })
    }

    /// The container's program runs, so its lease may freeze it.
    pub fn set_started(&self) {
        self.started.set(true);
    }

    fn end(&mut self) -> Option<End> {
        let mut fds = [PollFd::new(&self.reports, PollFlags::IN)];
        if self.end.is_none()
            && rustix::io::retry_on_intr(|| poll(&mut fds, Some(&Timespec::default()))) != Ok(0)
        {
            let mut report = [READY];
            let _ = self.reports.read_exact(&mut report);
            self.end = Some(match report {
                [EXPIRED] => End::Expired,
                [KILLED] => End::Killed,
                _ => End::Died,
            });
        }
        self.end
    }

    /// Returns why a container with a lease may no longer run.
    fn failure(&mut self) -> Option<&'static str> {
        match self.end()? {
            End::Expired => Some(LEASE_EXPIRED),
            End::Died => Some(WATCHDOG_DIED),
            End::Killed => None,
        }
    }

    /// Only if it has died, or the container has no process left. Returns the last [`failure`](Self::failure).
    pub fn stop(mut self) -> Option<&'static str> {
        let failure = self.failure();
        let _ = pidfd_send_signal(&self.pidfd, Signal::KILL);
        let _ = waitid(WaitId::PidFd(self.pidfd.as_fd()), WaitIdOptions::EXITED);
        failure
    }
}

impl EventLoop {
    /// Gives a running container without a lease its watchdog.
    pub fn start_watchdog(&mut self) -> io::Result<()> {
        self.check_watchdog();
        if self.watchdog.is_some() {
            return Ok(());
        }
        let Some(group) = &self.container.cgroup else {
            return Err(io::Error::other("the container is not running"));
        };
        if self.container.external.is_some() && !self.is_in_cgroup() {
            return Err(io::Error::other(OUTSIDE_CGROUP));
        }
        crate::process::leave_pid_namespace()?;
        // SAFETY: the only other threads are workers, which hold no lock that the child uses.
        let watchdog = unsafe { Watchdog::start(None, &self.container.run_dir, group) }?;
        let watchdog = self.watchdog.insert(watchdog);
        Ok(self
            .poll
            .add(&watchdog.reports, Token::Watchdog, EventFlags::IN)?)
    }

    /// Returns why the gate must stay closed. The watchdog may have fired before the first process was in the cgroup.
    pub fn lease_refusal(&mut self) -> Option<String> {
        let failure = self.watchdog.as_mut()?.failure().map(str::to_owned);
        failure
            .or_else(|| (!self.is_in_cgroup()).then(|| format!("cannot enforce a lease: {OUTSIDE_CGROUP}")))
    }

    /// Handles the end of the watchdog, if it has ended.
    pub fn check_watchdog(&mut self) {
        let Some(end) = self.watchdog.as_mut().and_then(Watchdog::end) else {
            return;
        };
        if end != End::Died {
            // The watchdog kills the rest. Waiting for that here would keep the first process waiting for unreaped execs.
            return self.kill_first_process();
        }
        let Some(watchdog) = self.watchdog.take_if(|_| self.lease.is_none()) else {
            return self.kill_watched();
        };
        self.poll.remove(&watchdog.reports);
        let paused = watchdog.paused.get();
        // Before the thaw, so that the connections of its holds are closed.
        watchdog.stop();
        if !paused && let Some(Err(error)) = self.container.cgroup.as_ref().map(Cgroup::thaw) {
            log_error!("shoal-shim: could not thaw the container after its watchdog died: {error}");
        }
    }

    /// Kills every process of a container that has a watchdog.
    pub fn kill_watched(&self) {
        if self.watchdog.is_none() {
            return;
        }
        self.kill_first_process();
        if let Some(Err(error)) = self.container.cgroup.as_ref().map(Cgroup::kill) {
            log_error!("shoal-shim: could not kill the container's processes: {error}");
        }
    }

    /// Stops the watchdog after the container's exit. Returns the exit's error, if the lease caused it.
    pub fn stop_watchdog(&mut self, code: i32) -> Option<String> {
        self.kill_watched();
        let failure = self.watchdog.take()?.stop()?;
        (self.lease.is_some() && code == 128 + libc::SIGKILL).then(|| failure.to_owned())
    }

    fn kill_first_process(&self) {
        if let Some(watchdog) = &self.watchdog {
            self.poll.remove(&watchdog.reports);
        }
        if let Some(process) = self.processes.get(&CONTAINER) {
            let _ = process.signal(libc::SIGKILL);
        }
    }

    fn is_in_cgroup(&self) -> bool {
        let pids = self.container.cgroup.as_ref().and_then(|group| group.pids().ok());
        pids.is_some_and(|pids| pids.contains(&(self.container.running.pid as i32)))
    }
}
