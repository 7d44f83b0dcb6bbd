//! Detached copies of existing mounts, from the host or from another container.

use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;

use rustix::fs::{CWD, FileType, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::OpenTreeFlags;
use shoal_node_os::root::open as open_in_root;

use crate::sys;

/// A detached copy of the host's mount at `path`, and whether it is a directory. `/proc/PID/root/…` is a path inside
/// the container of that process.
pub fn tree_of(path: &Path, recursive: bool) -> Result<(OwnedFd, bool), Errno> {
    let mut flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    if recursive {
        flags |= OpenTreeFlags::AT_RECURSIVE;
    }
    if let Some((pid, inside)) = of_process(path) {
        let tree = tree_inside(pid, inside, flags)?;
        let is_dir = is_dir(&tree)?;
        return Ok((tree, is_dir));
    }
    let tree = rustix::mount::open_tree(CWD, path, flags)?;
    let is_dir = is_dir(&tree)?;
    Ok((tree, is_dir))
}

fn of_process(path: &Path) -> Option<(u32, &Path)> {
    let (pid, inside) = path.strip_prefix("/proc").ok()?.to_str()?.split_once("/root/")?;
    Some((pid.parse().ok()?, Path::new(inside)))
}

/// Mounts of another namespace can be copied from within it only: this process, which has one thread, goes there and
/// returns.
fn tree_inside(pid: u32, inside: &Path, flags: OpenTreeFlags) -> Result<OwnedFd, Errno> {
    let namespace = |path: &str| rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
    let home = namespace("/proc/self/ns/mnt")?;
    let theirs = namespace(&format!("/proc/{pid}/ns/mnt"))?;
    sys::setns(theirs.as_fd(), libc::CLONE_NEWNS)?;
    let copy = || {
        let root = rustix::fs::open("/", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        let found = open_in_root(root.as_fd(), inside, OFlags::PATH)?;
        rustix::mount::open_tree(&found, "", flags | OpenTreeFlags::AT_EMPTY_PATH)
    };
    let tree = copy();
    sys::setns(home.as_fd(), libc::CLONE_NEWNS)?;
    tree
}

pub fn is_dir(tree: &OwnedFd) -> Result<bool, Errno> {
    let stat = rustix::fs::fstat(tree)?;
    Ok(FileType::from_raw_mode(stat.st_mode) == FileType::Directory)
}
