//! A pseudo-terminal of the container's own devpts.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;

use rustix::fs::{FileType, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::OpenTreeFlags;
use shoal_node_os::root::open as open_in_root;

use crate::error::{Result, doing};
use crate::{mounts, sys};

/// Both ends of a new terminal: (master, the process's end).
pub fn open(root: BorrowedFd<'_>) -> Result<(OwnedFd, OwnedFd)> {
    let made = || {
        let flags = OFlags::RDWR | OFlags::NOCTTY;
        let master = match open_in_root(root, Path::new("/dev/pts/ptmx"), flags) {
            // In a bind of the host's /dev, only the machine's root may open that one.
            Err(Errno::ACCESS) => open_in_root(root, Path::new("/dev/ptmx"), flags)?,
            opened => opened?,
        };
        // Whatever lies at that path: only the multiplexer of a devpts will do.
        let stat = rustix::fs::fstat(&master)?;
        if FileType::from_raw_mode(stat.st_mode) != FileType::CharacterDevice
            || stat.st_rdev != rustix::fs::makedev(5, 2)
        {
            return Err(Errno::NODEV);
        }
        rustix::pty::unlockpt(&master)?;
        let peer = sys::terminal_peer(master.as_fd())?;
        Ok((master, peer))
    };
    made().map_err(doing("open a terminal in /dev/pts"))
}

/// Bind the terminal to /dev/console, by descriptor on both sides. Unless the container has a /dev of its own, nothing is
/// made there: where there is no console, there is none to hide.
pub fn bind(root: BorrowedFd<'_>, peer: BorrowedFd<'_>, own_dev: bool) -> Result<()> {
    let bound = || {
        let dev = open_in_root(root, Path::new("/dev"), OFlags::PATH | OFlags::DIRECTORY)?;
        let flags = OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC | OFlags::RDONLY | OFlags::NONBLOCK;
        if own_dev {
            match rustix::fs::openat(&dev, "console", flags | OFlags::EXCL, Mode::from_raw_mode(0o600)) {
                Ok(_) | Err(Errno::EXIST) => {}
                Err(e) => return Err(e),
            }
        }
        let path = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let target = match rustix::fs::openat(&dev, "console", path, Mode::empty()) {
            Err(Errno::NOENT) if !own_dev => return Ok(()),
            target => target?,
        };
        let flags =
            OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_EMPTY_PATH;
        let tree = rustix::mount::open_tree(peer, "", flags)?;
        mounts::attach(tree.as_fd(), target.as_fd())
    };
    bound().map_err(doing("bind the terminal to /dev/console"))
}
