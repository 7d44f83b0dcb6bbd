//! The parent of an exec.
//!
//! The kernel gives an orphan to the nearest subreaper in its PID namespace, or else to process 1. PostgreSQL as process 1 takes
//! any killed child for a crashed server process. The reaper is that subreaper, and stays until its last descendant has ended.
//!
//! ```text
//! shim ── clone ──▶ reaper: joins the container ── clone ──▶ the command
//!      ◀── the command's exit code
//! ```

use std::os::fd::{AsRawFd, OwnedFd};

use rustix::io::Errno;
use rustix::thread::CapabilitySet;

use crate::error::{Result, doing};
use crate::seccomp::Program;
use crate::sys::{self, Cloned};

/// The shim's handle on a reaper, which is its child.
pub struct Reaper {
    /// In the host's PID namespace.
    pub pid: u32,
    /// Readable once the command has ended.
    pub exit: OwnedFd,
}

impl Reaper {
    /// The command's exit code as Docker counts, or `None` while it runs.
    pub fn exit_code(&self) -> Option<i32> {
        let mut code = [0];
        match rustix::io::read(&self.exit, &mut code) {
            Ok(1) => Some(code[0].into()),
            Err(Errno::AGAIN | Errno::INTR) => None,
            // The command dies with its parent.
            _ => Some(128 + libc::SIGKILL),
        }
    }
}

/// Turns this process into the reaper, and returns in its new child. Each of the two enters the container's namespaces by
/// itself, the reaper with `enter`: the command first opens its own files in the host's /proc.
///
/// # Safety
/// The calling process must have one thread only.
pub(crate) unsafe fn fork(exit: OwnedFd, enter: impl FnOnce() -> Result<()>) -> Result<()> {
    rustix::process::setsid().map_err(doing("setsid"))?;
    sys::prctl(libc::PR_SET_CHILD_SUBREAPER, 1, 0).map_err(doing("become a subreaper"))?;
    // SAFETY: the caller's promise.
    let cloned = unsafe { sys::clone3(0, None) }.map_err(doing("clone the exec's process"))?;
    let Cloned::Parent { pid, pidfd } = cloned else {
        return Ok(());
    };
    if enter().is_err() {
        // Exiting would orphan the command, and staying would show the host's root to the container.
        let _ = rustix::process::pidfd_send_signal(&pidfd, rustix::process::Signal::KILL);
    }
    drop(pidfd);
    confine(&exit);
    reap(pid, &exit)
}

/// The container's processes see this one, so it keeps no file and no right that it does not need.
fn confine(exit: &OwnedFd) {
    let _ = rustix::thread::set_name(c"shoal-exec");
    let _ = sys::prctl(libc::PR_SET_DUMPABLE, 0, 0);
    let _ = sys::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as u64, 0);
    // SAFETY: the signal set is plain data. The descriptors' owners are in frames to which this process never returns.
    unsafe {
        let mut all = std::mem::zeroed::<libc::sigset_t>();
        libc::sigfillset(&mut all);
        libc::sigprocmask(libc::SIG_SETMASK, &all, std::ptr::null_mut());
        for fd in 0..3 {
            libc::close(fd);
        }
        sys::close_others(&mut [exit.as_raw_fd()]);
    }
    // The parent-death signal reaches a command of another user only with this capability.
    let kill = CapabilitySet::KILL.bits();
    let _ = sys::capset(kill, kill, 0);
    let _ = sys::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0);
    let filter = Program::allowing(&[libc::SYS_wait4, libc::SYS_write, libc::SYS_exit_group]);
    let _ = filter.install();
    // Freeing memory may need a system call.
    std::mem::forget(filter);
}

fn reap(command: u32, exit: &OwnedFd) -> ! {
    loop {
        let mut status = 0;
        // SAFETY: `status` is live.
        let pid = unsafe { libc::wait4(-1, &mut status, libc::__WALL, std::ptr::null_mut()) };
        match u32::try_from(pid) {
            Ok(pid) if pid == command => {
                let code = match libc::WIFSIGNALED(status) {
                    true => 128 + libc::WTERMSIG(status),
                    false => libc::WEXITSTATUS(status),
                };
                let _ = rustix::io::write(exit, &[code as u8]);
            }
            Ok(_) => {}
            Err(_) if std::io::Error::last_os_error().kind() == std::io::ErrorKind::Interrupted => {}
            Err(_) => sys::exit(0),
        }
    }
}
