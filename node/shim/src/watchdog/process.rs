//! The watchdog's own process.

use std::io::{self, PipeWriter, Write};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::time::{self, Itimerspec, TimerfdTimerFlags};
use shoal_node_drivers_cgroup::Cgroup;
use shoal_node_drivers_shim::{Lease, boot_time, frame};

use super::flag::Flag;
use super::freezer::Freezer;

pub struct Watch<'a> {
    pub group: &'a Cgroup,
    pub lease: Option<Lease>,
    pub shim: OwnedFd,
    pub timer: OwnedFd,
    pub renewals: OwnedFd,
    pub reports: PipeWriter,
    pub started: &'a Flag,
    pub paused: &'a Flag,
}

impl Watch<'_> {
    pub fn run(mut self, listener: OwnedFd) -> ! {
        let own = [&self.shim, &self.timer, &self.renewals, &listener].map(AsFd::as_fd);
        let shared = [self.reports.as_fd(), self.started.as_fd(), self.paused.as_fd()];
        // SAFETY: the owners of other descriptors are never used or dropped in this process. The other calls take
        // numbers and a live string.
        unsafe {
            // A copy of a pipe or connection would hide its end from the other side.
            close_all_except(own.into_iter().chain(shared).chain(self.group.descriptors()));
            // `killall shoal-shim` must not match both processes.
            libc::prctl(libc::PR_SET_NAME, c"shoal-lease".as_ptr(), 0, 0, 0);
            // A deadline must wait neither for a page from a hung disk nor for a busy CPU.
            libc::mlockall(libc::MCL_CURRENT);
            libc::setpriority(libc::PRIO_PROCESS, 0, -20);
        }
        let mut freezer = Freezer::new(self.group, self.paused, listener);
        let waited = self.wait(&mut freezer);
        let killed = match (&waited, self.lease) {
            // The shim thaws the container.
            (Err(_), None) => Ok(()),
            _ => self.group.kill().map_err(io::Error::other),
        };
        // Only now, because this write may block.
        if let Err(error) = killed.and(waited) {
            log_error!("shoal-shim: the container's watchdog failed: {error}");
        }
        // SAFETY: exits without running the shim's destructors.
        unsafe { libc::_exit(0) }
    }

    /// Returns when the container is to be killed.
    fn wait(&mut self, freezer: &mut Freezer<'_>) -> io::Result<()> {
        self.report(super::READY)?;
        loop {
            let now = boot_time();
            // A process that is frozen at its gate would block the start, so until then every lease kills.
            if let Some(lease) = self.lease
                && lease.deadline <= now
                && !(lease.freezes && self.started.get())
            {
                return self.report(super::EXPIRED);
            }
            self.receive_renewals();
            if freezer.receive(now) {
                return self.report(super::KILLED);
            }
            let lease_end = self.lease.map(|lease| lease.deadline);
            let due = freezer.converge(now, lease_end.is_some_and(|end| end <= now))?;
            let due = due.into_iter().chain(lease_end.filter(|end| now < *end)).min();
            // The timeout of `poll` would not count a suspend. Zero disarms the timer.
            let expiry = Itimerspec {
                it_interval: Timespec::default(),
                it_value: Timespec::try_from(due.unwrap_or_default()).map_err(io::Error::other)?,
            };
            time::timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &expiry)?;
            let own = [&self.shim, &self.timer, &self.renewals].map(AsFd::as_fd);
            let fds = own.into_iter().chain(freezer.sockets());
            let mut fds: Vec<_> = fds
                .map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN))
                .collect();
            match poll(&mut fds, None) {
                Ok(_) if !fds[0].revents().is_empty() => return Ok(()),
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn receive_renewals(&mut self) {
        let mut buffer = [0; 256];
        while let Ok(length) = rustix::io::read(&self.renewals, &mut buffer[..]) {
            if let (Some(lease), Ok(Some((renewal, _)))) =
                (&mut self.lease, frame::take::<Lease>(&buffer[..length]))
            {
                lease.deadline = lease.deadline.max(renewal.deadline);
            }
        }
    }

    fn report(&mut self, event: u8) -> io::Result<()> {
        self.reports.write_all(&[event])
    }
}

/// Also keeps the standard streams.
///
/// # Safety
/// No other descriptor may be used afterwards.
unsafe fn close_all_except<'a>(kept: impl Iterator<Item = BorrowedFd<'a>>) {
    let mut kept: Vec<i32> = kept
        .map(|fd| fd.as_raw_fd())
        .chain([libc::STDERR_FILENO, i32::MAX])
        .collect();
    kept.sort_unstable();
    for pair in kept.windows(2).filter(|pair| pair[1] - pair[0] > 1) {
        // SAFETY: by the caller's promise.
        unsafe { libc::syscall(libc::SYS_close_range, pair[0] + 1, pair[1] - 1, 0) };
    }
}
