//! A process that the shim looks after (the container's first one or an exec) and the shim's ends of its streams.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::OFlags;
use rustix::io::Errno;
use rustix::pipe::{PipeFlags, pipe_with};
use shoal_node_drivers_runtime::{Child, Reaper, Stdio};
use shoal_node_drivers_shim::Attach;

use crate::pipe::{Pipe, Pipes};
use crate::queue::{Flow, Queue};

pub struct Process {
    /// `None` is the container itself.
    pub exec: Option<String>,
    pub pid: u32,
    pub pidfd: OwnedFd,
    /// Its parent, if that is not the shim.
    pub reaper: Option<Reaper>,
    pub tty: bool,
    /// Standard output (or the terminal) and standard error, while they are open.
    pub output: [Option<Pipe>; 2],
    /// Not read for now, because a client is slow.
    pub held: [bool; 2],
    pub input: Option<Pipe>,
    /// Input that the process has not taken yet.
    pub pending: Queue,
    /// Close the input once `pending` is empty.
    closing: bool,
    /// The input ends with the first client that had it.
    pub input_once: bool,
}

/// The shim's ends of a new process's streams.
#[derive(Default)]
pub struct Ends {
    input: Option<OwnedFd>,
    output: [Option<OwnedFd>; 2],
}

/// Make pipes for what is wanted; the rest is the null device.
pub fn streams(wanted: Attach) -> Result<(Stdio, Ends), Errno> {
    let flags = PipeFlags::CLOEXEC;
    let null = || {
        rustix::fs::open(
            "/dev/null",
            OFlags::RDWR | OFlags::CLOEXEC,
            rustix::fs::Mode::empty(),
        )
    };
    let mut ends = Ends::default();
    let input = if wanted.stdin {
        let (read, write) = pipe_with(flags)?;
        ends.input = Some(write);
        read
    } else {
        null()?
    };
    let mut out = |index: usize, wanted: bool| {
        if !wanted {
            return null();
        }
        let (read, write) = pipe_with(flags)?;
        ends.output[index] = Some(read);
        Ok(write)
    };
    let stdio = Stdio::Files([input, out(0, wanted.stdout)?, out(1, wanted.stderr)?]);
    Ok((stdio, ends))
}

impl Process {
    /// `child` is ready: if it has a terminal, it has reported it.
    pub fn new(exec: Option<String>, child: &mut Child, ends: Ends, input_once: bool) -> io::Result<Self> {
        let (pidfd, console) = (child.pidfd.try_clone()?, child.console.take());
        let mut process = Self::over(exec, (child.pid, pidfd), console, ends, input_once)?;
        process.reaper = child.reaper.take();
        Ok(process)
    }

    /// A child of ours by pid and descriptor, whoever made it.
    pub fn over(
        exec: Option<String>,
        (pid, pidfd): (u32, OwnedFd),
        console: Option<OwnedFd>,
        mut ends: Ends,
        input_once: bool,
    ) -> io::Result<Self> {
        let tty = console.is_some();
        if let Some(master) = console {
            // Two descriptors of one terminal, so that each direction is watched for itself.
            ends.input = Some(rustix::io::fcntl_dupfd_cloexec(&master, 0)?);
            ends.output[0] = Some(master);
        }
        let pipe = |fd: Option<OwnedFd>| fd.map(|fd| Pipe::new(fd, tty)).transpose();
        let [stdout, stderr] = ends.output;
        Ok(Self {
            exec,
            pid,
            pidfd,
            reaper: None,
            tty,
            output: [pipe(stdout)?, pipe(stderr)?],
            held: [false; 2],
            input: pipe(ends.input)?,
            pending: Queue::default(),
            closing: false,
            input_once,
        })
    }

    /// Writes pending input, and closes the input when that is due.
    pub fn flush(&mut self, pipes: &mut Pipes) -> Flow {
        let flow = match &mut self.input {
            Some(input) => self.pending.flush_with(|bytes| pipes.write(input, bytes)),
            None => Flow::Gone,
        };
        if flow == Flow::Gone || (flow == Flow::Empty && self.closing) {
            self.pending.clear();
            if let Some(input) = self.input.take() {
                pipes.close(input);
            }
        }
        flow
    }

    /// Closes the input once the process has taken what is pending.
    pub fn close_input(&mut self, pipes: &mut Pipes) {
        self.closing = true;
        if self.pending.is_empty() {
            self.flush(pipes);
        }
    }

    pub fn resize(&self, width: u16, height: u16) -> Result<(), Errno> {
        let terminal = self.output[0]
            .as_ref()
            .or(self.input.as_ref())
            .filter(|_| self.tty)
            .ok_or(Errno::NOTTY)?;
        let size = rustix::termios::Winsize {
            ws_col: width,
            ws_row: height,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        rustix::termios::tcsetwinsize(terminal.as_fd(), size)
    }

    /// Readable once [`Self::reap`] has an exit code.
    pub fn end_fd(&self) -> BorrowedFd<'_> {
        self.reaper
            .as_ref()
            .map_or(&self.pidfd, |reaper| &reaper.exit)
            .as_fd()
    }

    /// SIGKILL for an exec with a reaper also kills everything that it has started.
    pub fn signal(&self, signal: i32) -> io::Result<()> {
        use std::os::fd::AsRawFd;
        if let Some(reaper) = self.reaper.as_ref().filter(|_| signal == libc::SIGKILL) {
            crate::tree::kill_below(reaper.pid);
            // The command may be reaped by now.
            let _ = rustix::process::pidfd_send_signal(&self.pidfd, rustix::process::Signal::KILL);
            return Ok(());
        }
        // SAFETY: takes numbers and a null pointer; any signal number is checked by the kernel.
        let done = unsafe {
            libc::syscall(
                libc::SYS_pidfd_send_signal,
                self.pidfd.as_raw_fd(),
                signal,
                std::ptr::null::<libc::siginfo_t>(),
                0,
            )
        };
        if done == 0 {
            Ok(())
        } else {
            Err(io::Error::last_os_error())
        }
    }

    /// Kill and reap it.
    pub fn end(&self) {
        use rustix::process::{WaitId, WaitIdOptions};
        let _ = self.signal(libc::SIGKILL);
        let _ = rustix::process::waitid(WaitId::PidFd(self.pidfd.as_fd()), WaitIdOptions::EXITED);
    }

    /// Reap it: its exit code as Docker counts. `None` if it has not ended.
    pub fn reap(&self) -> Option<i32> {
        use rustix::process::{WaitId, WaitIdOptions};
        if let Some(reaper) = &self.reaper {
            return reaper.exit_code();
        }
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG;
        let status = rustix::process::waitid(WaitId::PidFd(self.pidfd.as_fd()), options).ok()??;
        status
            .exit_status()
            .or_else(|| status.terminating_signal().map(|signal| 128 + signal))
    }
}

/// After an exec, the shim's children go to the container's PID namespace. This undoes that.
pub fn leave_pid_namespace() -> std::io::Result<()> {
    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
    const OWN: &str = "/proc/self/ns/pid";
    // In a user namespace the shim may lack the right to enter its own.
    if std::fs::read_link("/proc/self/ns/pid_for_children").ok() == Some(std::fs::read_link(OWN)?) {
        return Ok(());
    }
    let own = std::fs::File::open(OWN)?;
    Ok(move_into_link_name_space(
        own.as_fd(),
        Some(LinkNameSpaceType::ProcessID),
    )?)
}
