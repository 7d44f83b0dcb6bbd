//! A container's network namespace, held by descriptor.

use std::fs::File;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;

use parking_lot::Mutex;
use rustix::io::Errno;
use rustix::mount::{MountPropagationFlags, UnmountFlags, mount_bind, mount_change, unmount};
use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};

use crate::error::{Error, Result};
use crate::netlink::{Family, Socket};

/// The stack of a thread that works inside a namespace.
const STACK_BYTES: usize = 256 * 1024;

/// The namespace lives as long as this, or a process in it, does.
#[derive(Debug)]
pub struct Netns {
    fd: OwnedFd,
    /// Speaks inside the namespace, from whichever thread.
    socket: Mutex<Socket>,
}

impl Netns {
    /// A new, empty namespace (its loopback is down, and interfaces that come later have no IPv6).
    pub fn create() -> Result<Netns> {
        away(make_here)
    }

    pub fn of_pid(pid: i32) -> Result<Netns> {
        Self::of_path(Path::new(&format!("/proc/{pid}/ns/net")))
    }

    pub fn of_path(path: &Path) -> Result<Netns> {
        let file = File::open(path)
            .map_err(|e| Error::io(format!("open network namespace {}", path.display()), e))?;
        Self::of_fd(file.into())
    }

    pub fn of_fd(fd: OwnedFd) -> Result<Netns> {
        let socket = away(|| {
            enter(fd.as_fd())?;
            Socket::open(Family::Route)
        })?;
        Ok(Netns {
            fd,
            socket: Mutex::new(socket),
        })
    }

    /// Another descriptor of the same namespace, to give away.
    pub fn try_clone_fd(&self) -> Result<OwnedFd> {
        self.fd
            .try_clone()
            .map_err(|e| Error::io("duplicate network namespace", e))
    }

    /// Binds the namespace to a new file, which keeps it alive and names it in any PID namespace. The file's directory becomes a
    /// shared mount, so that a plugin that has mounted it sees the file.
    pub fn bind(&self, path: &Path) -> Result<()> {
        static SHARING: Mutex<()> = Mutex::new(());
        let bind = || -> std::io::Result<()> {
            let dir = path.parent().unwrap_or(path);
            let _sharing = SHARING.lock();
            std::fs::create_dir_all(dir)?;
            // EINVAL: not a mount point yet.
            if mount_change(dir, MountPropagationFlags::SHARED) == Err(Errno::INVAL) {
                mount_bind(dir, dir)?;
                mount_change(dir, MountPropagationFlags::PRIVATE)?;
                mount_change(dir, MountPropagationFlags::SHARED)?;
            }
            File::create_new(path)?;
            Ok(mount_bind(
                format!("/proc/self/fd/{}", self.fd.as_raw_fd()),
                path,
            )?)
        };
        bind().map_err(|e| Error::io(format!("bind a network namespace to {}", path.display()), e))
    }

    /// Removes a file of [`Netns::bind`]. A missing one is no error.
    pub fn unbind(path: &Path) -> Result<()> {
        // If it stays mounted, the unlink fails.
        let _ = unmount(path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
        match rustix::fs::unlink(path) {
            Ok(()) | Err(Errno::NOENT) => Ok(()),
            Err(e) => Err(Error::io(format!("remove {}", path.display()), e)),
        }
    }

    /// Runs `work` on a new thread inside the namespace and waits for it: for what has no descriptor to speak through.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T> {
        in_thread(|| {
            enter(self.fd.as_fd())?;
            Ok(work())
        })
    }

    /// Does something short inside the namespace, on the calling thread.
    pub(crate) fn visit<T: Send>(&self, work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
        away(|| {
            enter(self.fd.as_fd())?;
            work()
        })
    }

    pub(crate) fn socket(&self) -> &Mutex<Socket> {
        &self.socket
    }
}

impl AsFd for Netns {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// Moves the calling thread into a new namespace and holds it.
fn make_here() -> Result<Netns> {
    // SAFETY: only the network namespace of the calling thread changes, and `away` brings it back; descriptors of other
    // namespaces stay valid.
    unsafe { rustix::thread::unshare_unsafe(UnshareFlags::NEWNET) }
        .map_err(|e| Error::io("make network namespace", e))?;
    // Interfaces to come get no IPv6 address by themselves, as Docker has it where a network has no IPv6;
    // loopback keeps its own. A kernel without IPv6 has no such file.
    let _ = std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1");
    let file =
        File::open("/proc/thread-self/ns/net").map_err(|e| Error::io("open new network namespace", e))?;
    Ok(Netns {
        fd: file.into(),
        socket: Mutex::new(Socket::open(Family::Route)?),
    })
}

fn enter(fd: BorrowedFd<'_>) -> Result<()> {
    move_into_link_name_space(fd, Some(LinkNameSpaceType::Network))
        .map_err(|e| Error::io("enter network namespace", e))
}

/// Does something that moves the calling thread into another namespace, and brings it back. There is nothing between
/// that could see the thread elsewhere; another thread for it would cost two waits for a processor.
pub(crate) fn away<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    in_engine(|| leave_and_return(work))
}

/// Runs `work` in the engine's namespace. Opening a socket or a file of `/proc/sys/net` needs this; using it does not.
pub(crate) fn in_engine<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    shoal_node_os::netns::in_engine(|| Ok(work()))
        .map_err(|e| Error::io("enter the engine's network namespace", e))?
}

fn leave_and_return<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    let home =
        File::open("/proc/thread-self/ns/net").map_err(|e| Error::io("open own network namespace", e))?;
    let result = work();
    // A thread without privileges cannot return, but never left. Otherwise only a lack of kernel memory can refuse this,
    // and the thread must not continue elsewhere, so it waits until it can return.
    while enter(home.as_fd()).is_err() && !is_current(&home) {
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    result
}

fn is_current(namespace: &File) -> bool {
    let current = rustix::fs::stat("/proc/thread-self/ns/net");
    matches!((current, rustix::fs::fstat(namespace)), (Ok(a), Ok(b)) if a.st_ino == b.st_ino)
}

fn in_thread<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .name("netns".into())
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, work)
            .map_err(|e| Error::io("start a thread", e))?;
        thread.join().unwrap_or_else(|_| {
            Err(Error::Invalid(
                "a thread inside a network namespace panicked".into(),
            ))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::thread::{CapabilitySet, capabilities, set_capabilities};

    #[test]
    fn creating_a_namespace_without_privileges_fails() {
        let created = in_thread(|| {
            let mut sets = capabilities(None).unwrap();
            sets.effective = CapabilitySet::empty();
            set_capabilities(None, sets).unwrap();
            Ok(Netns::create().is_ok())
        });
        assert!(!created.unwrap());
    }
}
