//! Clones into namespaces from which the shim could not return: a process in between enters them, and the new process is its
//! sibling. No process returns from a user namespace. A rootless shim cannot return to the host's PID namespace either, where it
//! has to start its threads and its watchdog.
//!
//! ```text
//! shim ── clone ──▶ between: enters network, pid, user ── clone (sibling) ──▶ the first process, the shim's child
//!      ◀─── pid ───┘ ends
//! ```

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::pipe::PipeFlags;
use rustix::process::{Pid, PidfdFlags, WaitId, WaitIdOptions};

use crate::error::{Error, Result, doing};
use crate::namespaces::Namespaces;
use crate::sys::{self, Cloned};

/// Clones a container's first process.
///
/// # Safety
/// The calling process must have one thread only.
pub unsafe fn clone(namespaces: &Namespaces, cgroup: Option<BorrowedFd<'_>>) -> Result<Cloned> {
    // SAFETY: the caller's promise; the helper is a copy of its one thread.
    unsafe { through_helper(|| enter(namespaces, cgroup)) }
}

/// Runs `enter_and_clone`, which ends with [`sys::clone3_sibling`], in a helper process.
///
/// # Safety
/// No other thread may hold a lock that the helper uses, such as the allocator's.
pub unsafe fn through_helper(enter_and_clone: impl FnOnce() -> Result<Cloned>) -> Result<Cloned> {
    let (read, write) =
        rustix::pipe::pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK).map_err(doing("create a pipe"))?;
    // SAFETY: the caller's promise.
    let between = unsafe { sys::clone3(0, None) }.map_err(doing("clone a process"))?;
    let Cloned::Parent { pidfd, .. } = between else {
        drop(read);
        match enter_and_clone() {
            Ok(Cloned::Child) => return Ok(Cloned::Child),
            Ok(Cloned::Parent { pid, .. }) => {
                let _ = rustix::io::write(&write, &pid.to_ne_bytes());
            }
            Err(error) => {
                let _ = rustix::io::write(&write, &0u32.to_ne_bytes());
                let _ = rustix::io::write(&write, error.message.as_bytes());
            }
        }
        sys::exit(0);
    };
    drop(write);
    // Not until the end of the pipe: a process that is born in a frozen cgroup keeps it open.
    let _ = rustix::io::retry_on_intr(|| {
        rustix::process::waitid(WaitId::PidFd(pidfd.as_fd()), WaitIdOptions::EXITED)
    });
    let said = rest(&read)?;
    let Some((head, text)) = said.split_first_chunk() else {
        return Err(Error::new("the helper process that enters the namespaces exited"));
    };
    let pid = u32::from_ne_bytes(*head);
    let Some(known) = i32::try_from(pid).ok().and_then(Pid::from_raw) else {
        return Err(Error::new(String::from_utf8_lossy(text).into_owned()));
    };
    // Our own child, and not waited for yet: the number is its for sure.
    let pidfd = rustix::process::pidfd_open(known, PidfdFlags::empty())
        .map_err(doing("open the container's process"))?;
    Ok(Cloned::Parent { pid, pidfd })
}

/// # Safety
/// As [`clone`].
unsafe fn enter(namespaces: &Namespaces, cgroup: Option<BorrowedFd<'_>>) -> Result<Cloned> {
    // As long as this is the host's root, whoever they belong to.
    namespaces.enter_for_clone()?;
    if let Some(user) = &namespaces.user {
        sys::setns(user.as_fd(), libc::CLONE_NEWUSER).map_err(doing("enter the user namespace"))?;
    }
    // SAFETY: the caller's promise.
    unsafe { sys::clone3_sibling(namespaces.new, cgroup) }.map_err(doing("clone the container's process"))
}

fn rest(pipe: &OwnedFd) -> Result<Vec<u8>> {
    let mut out = Vec::new();
    let mut piece = [0; 512];
    loop {
        match rustix::io::read(pipe, &mut piece) {
            Ok(0) | Err(rustix::io::Errno::AGAIN) => return Ok(out),
            Ok(count) => out.extend_from_slice(&piece[..count]),
            Err(rustix::io::Errno::INTR) => {}
            Err(e) => {
                return Err(Error::os(
                    "read from the helper process that enters the namespaces",
                    e,
                ));
            }
        }
    }
}
