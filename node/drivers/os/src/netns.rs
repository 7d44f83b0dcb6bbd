//! The engine's network namespace, which has the bridges, the nftables rules and the shims.
//!
//! With root it is the daemon's own. Without root it is *detached*: the daemon stays in the host's namespace, where it listens
//! and connects, but which it may not configure. A thread that leaves the host's namespace cannot return to it.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::OnceLock;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

static DETACHED: OnceLock<Detached> = OnceLock::new();

struct Detached {
    namespace: OwnedFd,
    host_inode: u64,
}

/// Sets the engine's namespace for the life of this process. The caller is in the host's.
pub fn detach(namespace: OwnedFd) -> io::Result<()> {
    let host_inode = current_inode()?;
    DETACHED
        .set(Detached {
            namespace,
            host_inode,
        })
        .map_err(|_| io::ErrorKind::AlreadyExists.into())
}

pub fn is_detached() -> bool {
    DETACHED.get().is_some()
}

/// Runs `work` in the engine's namespace, on another thread if necessary. A thread that has entered a container's stays there.
pub fn in_engine<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    match DETACHED.get() {
        Some(detached) if current_inode()? == detached.host_inode => std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().spawn_scoped(scope, || {
                move_into_link_name_space(detached.namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
                work()
            })?;
            thread
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        }),
        _ => work(),
    }
}

fn current_inode() -> io::Result<u64> {
    Ok(rustix::fs::stat("/proc/thread-self/ns/net")?.st_ino)
}
