//! A thread that makes one system call on a pipe at a time.
//!
//! The event loop clones exec processes, which inherit a copy of every lock. A worker therefore never allocates or frees
//! memory while the event loop runs: [`Worker::start`] and [`Worker::stop`] wait for the parts of its life that do.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::io::Result;

const STACK_BYTES: usize = 128 << 10;

/// A read or write, with a capacity to set first. The caller keeps its own reference to the pipe until the job is done.
pub enum Job {
    Read(Arc<OwnedFd>, Option<usize>),
    Write(Arc<OwnedFd>, Option<usize>),
    Close(OwnedFd),
}

pub struct Worker {
    shared: Arc<Shared>,
    thread: JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    slot: Mutex<Slot>,
    changed: Condvar,
}

#[derive(Default)]
struct Slot {
    job: Option<Job>,
    buffer: Vec<u8>,
    result: Option<Result<usize>>,
    /// The event loop has stopped waiting, and needs a wake-up.
    timed_out: bool,
    stopping: bool,
}

impl Worker {
    /// `unblocked` is an eventfd, signalled when a job ends after its timeout.
    pub fn start(unblocked: Arc<OwnedFd>) -> io::Result<Self> {
        // Otherwise the kernel refuses new threads. If this fails where it was needed, so does the spawn.
        let _ = crate::process::leave_pid_namespace();
        // SAFETY: takes numbers. Without it, malloc maps an arena for the thread and keeps that forever.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, 1) };
        let shared = Arc::new(Shared::default());
        let theirs = shared.clone();
        let thread = std::thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn(move || theirs.serve(&unblocked))?;
        let worker = Self { shared, thread };
        worker.wait(Duration::MAX, |_| ());
        Ok(worker)
    }

    /// `prepare` fills or replaces the job's buffer.
    pub fn submit(&self, job: Job, prepare: impl FnOnce(&mut Vec<u8>)) {
        let mut slot = self.shared.lock();
        prepare(&mut slot.buffer);
        (slot.job, slot.result) = (Some(job), None);
        drop(slot);
        self.shared.changed.notify_one();
    }

    /// Returns the job's result and passes its buffer to `collect`, or returns `None` after the timeout.
    pub fn wait(&self, timeout: Duration, collect: impl FnOnce(&mut Vec<u8>)) -> Option<Result<usize>> {
        let running = |slot: &mut Slot| slot.result.is_none();
        let waited = self
            .shared
            .changed
            .wait_timeout_while(self.shared.lock(), timeout, running);
        let (mut slot, _) = waited.unwrap_or_else(PoisonError::into_inner);
        match slot.result {
            Some(_) => collect(&mut slot.buffer),
            None => slot.timed_out = true,
        }
        slot.result
    }

    pub fn is_done(&self) -> bool {
        self.shared.lock().result.is_some()
    }

    /// Only for a worker that is done.
    pub fn stop(self) {
        self.shared.lock().stopping = true;
        self.shared.changed.notify_one();
        let _ = self.thread.join();
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Slot> {
        self.slot.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn serve(&self, unblocked: &OwnedFd) {
        // The first result reports that the thread has started.
        let (mut result, mut buffer) = (Ok(0), Vec::new());
        loop {
            let mut slot = self.lock();
            std::mem::swap(&mut slot.buffer, &mut buffer);
            slot.result = Some(result);
            let timed_out = std::mem::take(&mut slot.timed_out);
            drop(slot);
            self.changed.notify_one();
            if timed_out {
                let _ = rustix::io::write(unblocked, &1u64.to_ne_bytes());
            }

            let idle = |slot: &mut Slot| slot.job.is_none() && !slot.stopping;
            let waited = self.changed.wait_while(self.lock(), idle);
            let mut slot = waited.unwrap_or_else(PoisonError::into_inner);
            let Some(job) = slot.job.take() else { return };
            std::mem::swap(&mut slot.buffer, &mut buffer);
            drop(slot);
            result = job.run(&mut buffer);
        }
    }
}

impl Job {
    fn run(self, buffer: &mut [u8]) -> Result<usize> {
        if let Job::Read(fd, Some(capacity)) | Job::Write(fd, Some(capacity)) = &self {
            let _ = rustix::pipe::fcntl_setpipe_size(fd, *capacity);
        }
        match self {
            Job::Read(fd, _) => rustix::io::read(fd, buffer),
            Job::Write(fd, _) => rustix::io::write(fd, buffer),
            Job::Close(fd) => {
                drop(fd);
                Ok(0)
            }
        }
    }
}
