//! A socket of the host's that a running container has mounted, after whoever listens on it has come again.
//!
//! A server that restarts makes a new file of the old name. The container's mount still shows the old one, on which nobody
//! will ever listen again.

use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use rustix::fs::{FileType, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::UnmountFlags;
use shoal_node_os::root::open as open_in_root;

use crate::attributes::{self, Change};
use crate::error::{Error, Result, doing};
use crate::{mount_tree, sys};

/// Mounts the socket at `source` in place of a deleted one at `destination` in the container of `process` (a pidfd).
/// Answers whether there was one. Works on a thread of its own, since it enters the container's mount namespace.
pub fn socket(process: BorrowedFd<'_>, source: &Path, destination: &Path, read_only: bool) -> Result<bool> {
    let work = || remount(process, source, destination, read_only);
    let done = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .name("remount".into())
            .spawn_scoped(scope, work);
        thread.map(|thread| thread.join().unwrap_or(Err(Errno::IO)))
    });
    done.map_err(|e| Error::new(format!("start a thread: {e}")))?
        .map_err(doing(format_args!("remount {}", destination.display())))
}

fn remount(
    process: BorrowedFd<'_>,
    source: &Path,
    destination: &Path,
    read_only: bool,
) -> Result<bool, Errno> {
    let (tree, _) = mount_tree::tree_of(source, false)?;
    sys::unshare(libc::CLONE_FS)?;
    sys::setns(process, libc::CLONE_NEWNS)?;
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let root = rustix::fs::open("/", flags, Mode::empty())?;
    let stale = {
        let old = rustix::fs::fstat(open_in_root(root.as_fd(), destination, OFlags::PATH)?)?;
        FileType::from_raw_mode(old.st_mode) == FileType::Socket && old.st_nlink == 0
    };
    if !stale {
        return Ok(false);
    }
    rustix::mount::unmount(destination, UnmountFlags::DETACH)?;
    let mount_point = open_in_root(root.as_fd(), destination, OFlags::PATH)?;
    let access = if read_only { libc::MOUNT_ATTR_RDONLY } else { 0 };
    let changes = [
        Change::propagation(libc::MS_PRIVATE, false),
        Change::attributes(access, 0, false),
    ];
    attributes::attach_as(tree.as_fd(), mount_point.as_fd(), destination, &changes)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::{Pid, PidfdFlags, pidfd_open};
    use std::io::Read;
    use std::os::unix::net::{UnixListener, UnixStream};
    use std::process::{Command, Stdio};

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn a_process_reaches_the_new_socket_at_the_old_place() {
        let dir = tempfile::tempdir().unwrap();
        let (source, mount_point) = (dir.path().join("s"), dir.path().join("mount_point"));
        std::fs::write(&mount_point, "").unwrap();
        let first = UnixListener::bind(&source).unwrap();
        let script = format!(
            "mount --bind {} {} && echo ready && exec sleep 100",
            source.display(),
            mount_point.display()
        );
        let mut child = Command::new("unshare")
            .args(["-m", "--propagation", "private", "sh", "-c", &script])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut ready = [0; 6];
        child.stdout.take().unwrap().read_exact(&mut ready).unwrap();
        let pid = Pid::from_raw(i32::try_from(child.id()).unwrap()).unwrap();
        let process = pidfd_open(pid, PidfdFlags::empty()).unwrap();
        // As the process sees it; a path below a socket's limit of 108 bytes.
        let inside = format!("/proc/{}/root{}", child.id(), mount_point.display());
        let remount = || socket(process.as_fd(), &source, &mount_point, true);
        let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            UnixStream::connect(&inside).unwrap();
            assert!(!remount().unwrap(), "nothing is stale yet");
            drop(first);
            std::fs::remove_file(&source).unwrap();
            let _second = UnixListener::bind(&source).unwrap();
            UnixStream::connect(&inside).unwrap_err();
            assert!(remount().unwrap());
            UnixStream::connect(&inside).unwrap();
            let table = std::fs::read_to_string(format!("/proc/{}/mountinfo", child.id())).unwrap();
            let mount_point = mount_point.display().to_string();
            let mounted: Vec<&str> = table.lines().filter(|l| l.contains(&mount_point)).collect();
            assert!(mounted.len() == 1 && mounted[0].contains(" ro,"), "{mounted:?}");
        }));
        child.kill().unwrap();
        child.wait().unwrap();
        checked.unwrap();
    }
}
