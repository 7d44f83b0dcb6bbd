//! The shim's end of a process's pipe or terminal.
//!
//! A process that waits in `sendfile` or `splice` holds its pipe's lock. Every read, write and close of that pipe then blocks,
//! despite `O_NONBLOCK`, and no signal interrupts it. These calls therefore run on a [`Worker`] while the pipe's other end is
//! open. If one does not return in time, the event loop continues without that pipe until [`Pipes::unblocked`] is readable.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec};
use rustix::io::{Errno, Result};

use crate::worker::{Job, Worker};

/// The error of a call that is still running. Repeat the call, with the same bytes, to get its result.
pub const BLOCKED: Errno = Errno::INPROGRESS;
/// How long the event loop waits for a call. On a busy host this also expires without a lock, which loses nothing.
pub const CALL_TIMEOUT: Duration = Duration::from_millis(10);
/// An idle shim has no second thread.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

pub struct Pipe {
    fd: Arc<OwnedFd>,
    is_terminal: bool,
    /// The worker of a call that has not returned in time.
    blocked: Option<Worker>,
    /// The capacity to set with the next call.
    capacity: Option<usize>,
}

impl Pipe {
    pub fn new(fd: OwnedFd, is_terminal: bool) -> Result<Self> {
        rustix::io::ioctl_fionbio(&fd, true)?;
        Ok(Self {
            fd: Arc::new(fd),
            is_terminal,
            blocked: None,
            capacity: None,
        })
    }

    /// Requests a capacity. The kernel may refuse it: there is a limit per user.
    pub fn grow(&mut self, bytes: usize) {
        self.capacity = Some(bytes);
    }

    pub fn is_blocked(&self) -> bool {
        self.blocked.is_some()
    }

    /// Whether a blocked call has returned since.
    pub fn is_unblocked(&self) -> bool {
        self.blocked.as_ref().is_some_and(Worker::is_done)
    }

    /// `poll` does not take the lock.
    fn readiness(&self) -> PollFlags {
        let mut fds = [PollFd::new(&self.fd, PollFlags::IN | PollFlags::OUT)];
        match rustix::event::poll(&mut fds, Some(&Timespec::default())) {
            Ok(_) => fds[0].revents(),
            Err(_) => PollFlags::IN | PollFlags::OUT,
        }
    }

    /// Whether a process has the other end open, and so may hold the lock.
    fn may_be_locked(&self, readiness: PollFlags) -> bool {
        !self.is_terminal && !readiness.intersects(PollFlags::HUP | PollFlags::ERR)
    }
}

impl AsFd for Pipe {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// Runs the calls on all pipes. If no thread can be started, it makes them directly.
pub struct Pipes {
    /// With the time of its last call.
    idle: Option<(Worker, Instant)>,
    /// Pipes to close when their blocked call returns, and workers whose `close` is blocked.
    closing: Vec<(Option<Arc<OwnedFd>>, Worker)>,
    unblocked: Arc<OwnedFd>,
}

impl Pipes {
    pub fn new() -> Result<Self> {
        let unblocked = rustix::event::eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        Ok(Self {
            idle: None,
            closing: Vec::new(),
            unblocked: Arc::new(unblocked),
        })
    }

    /// Becomes readable when a blocked call returns.
    pub fn unblocked(&self) -> BorrowedFd<'_> {
        self.unblocked.as_fd()
    }

    /// Reads into `buffer`, which may be exchanged for another.
    pub fn read(&mut self, pipe: &mut Pipe, buffer: &mut Vec<u8>, timeout: Duration) -> Result<usize> {
        let readiness = pipe.readiness();
        let length = buffer.len();
        let worker = match pipe.blocked.take() {
            Some(worker) => worker,
            None => match self.worker_for(pipe, readiness, PollFlags::IN)? {
                Some(worker) => {
                    let job = Job::Read(pipe.fd.clone(), pipe.capacity.take());
                    worker.submit(job, |own| std::mem::swap(own, buffer));
                    worker
                }
                None => return rustix::io::read(&pipe.fd, &mut buffer[..]),
            },
        };
        // The last output of a process must not be lost to a timeout.
        let timeout = match pipe.may_be_locked(readiness) {
            true => timeout,
            false => Duration::MAX,
        };
        let result = worker.wait(timeout, |own| std::mem::swap(own, buffer));
        if result.is_none() {
            buffer.resize(length, 0);
        }
        self.finish(pipe, worker, result)
    }

    pub fn write(&mut self, pipe: &mut Pipe, bytes: &[u8]) -> Result<usize> {
        let worker = match pipe.blocked.take() {
            Some(worker) => worker,
            None => match self.worker_for(pipe, pipe.readiness(), PollFlags::OUT)? {
                Some(worker) => {
                    let job = Job::Write(pipe.fd.clone(), pipe.capacity.take());
                    worker.submit(job, |own| {
                        own.clear();
                        own.extend_from_slice(bytes);
                    });
                    worker
                }
                None => return rustix::io::write(&pipe.fd, bytes),
            },
        };
        let result = worker.wait(CALL_TIMEOUT, |_| ());
        self.finish(pipe, worker, result)
    }

    /// The descriptor may stay open for a while, so the caller removes it from epoll first.
    pub fn close(&mut self, pipe: Pipe) {
        let may_be_locked = pipe.may_be_locked(pipe.readiness());
        match pipe.blocked {
            Some(worker) if worker.is_done() => self.close_on(worker, pipe.fd),
            Some(worker) => self.closing.push((Some(pipe.fd), worker)),
            None if may_be_locked => {
                if let Some(worker) = self.worker() {
                    self.close_on(worker, pipe.fd);
                }
            }
            None => {}
        }
    }

    /// Resets [`Self::unblocked`], and continues closing the pipes that are no longer locked.
    pub fn resume(&mut self) {
        let _ = rustix::io::read(&self.unblocked, &mut [0u8; 8]);
        for (fd, worker) in std::mem::take(&mut self.closing) {
            match fd {
                fd if !worker.is_done() => self.closing.push((fd, worker)),
                Some(fd) => self.close_on(worker, fd),
                None => self.release(worker),
            }
        }
    }

    /// Stops a worker that has been idle for long. Returns the time until that is due.
    pub fn stop_idle(&mut self) -> Option<Duration> {
        if let Some((worker, _)) = self.idle.take_if(|(_, since)| since.elapsed() >= IDLE_TIMEOUT) {
            worker.stop();
        }
        let (_, since) = self.idle.as_ref()?;
        Some(IDLE_TIMEOUT.saturating_sub(since.elapsed()))
    }

    /// `None` if the call is to be made directly.
    fn worker_for(&mut self, pipe: &Pipe, readiness: PollFlags, needed: PollFlags) -> Result<Option<Worker>> {
        match pipe.may_be_locked(readiness) {
            false => Ok(None),
            true if readiness.contains(needed) => Ok(self.worker()),
            true => Err(Errno::AGAIN),
        }
    }

    fn worker(&mut self) -> Option<Worker> {
        match self.idle.take() {
            Some((worker, _)) => Some(worker),
            None => Worker::start(self.unblocked.clone()).ok(),
        }
    }

    fn finish(&mut self, pipe: &mut Pipe, worker: Worker, result: Option<Result<usize>>) -> Result<usize> {
        match result {
            Some(_) => self.release(worker),
            None => pipe.blocked = Some(worker),
        }
        result.unwrap_or(Err(BLOCKED))
    }

    fn close_on(&mut self, worker: Worker, fd: Arc<OwnedFd>) {
        if let Some(fd) = Arc::into_inner(fd) {
            worker.submit(Job::Close(fd), |_| ());
        }
        match worker.wait(CALL_TIMEOUT, |_| ()) {
            Some(_) => self.release(worker),
            None => self.closing.push((None, worker)),
        }
    }

    fn release(&mut self, worker: Worker) {
        if let Some((surplus, _)) = self.idle.replace((worker, Instant::now())) {
            surplus.stop();
        }
    }
}
