//! Namespaces without a process. Each is kept alive by a bind mount on a file that has its name in `/proc/PID/ns`.

use crate::error::{Result, doing, on};
use crate::{mounts, sys, sysctl};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{MountAttrFlags, MountPropagationFlags};
use std::collections::HashMap;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// The namespaces that a single thread can create and enter.
const OF_THREAD: [(&str, i32); 3] = [
    ("net", libc::CLONE_NEWNET),
    ("ipc", libc::CLONE_NEWIPC),
    ("uts", libc::CLONE_NEWUTS),
];

/// Creates network, IPC and UTS namespaces in `dir`. The calling thread stays in them, so it must end afterwards.
pub fn create(dir: &Path, names: &[&str], hostname: &str) -> Result<()> {
    let wanted = OF_THREAD.iter().filter(|(name, _)| names.contains(name));
    sys::unshare(wanted.fold(0, |flags, (_, flag)| flags | flag)).map_err(doing("create namespaces"))?;
    if names.contains(&"uts") {
        rustix::system::sethostname(hostname.as_bytes()).map_err(doing("set the host name"))?;
    }
    pin("thread-self", dir, names)
}

/// Binds namespaces of a process, which is named as in `/proc`, to new files in `dir`.
pub fn pin(process: &str, dir: &Path, names: &[&str]) -> Result<()> {
    for name in names {
        bind(Path::new(&format!("/proc/{process}/ns/{name}")), &dir.join(name))?;
    }
    Ok(())
}

/// Binds a pinned namespace to a new file in the directory of `ip netns`. That is made a shared mount first, as `ip` does:
/// mounts from before that would be duplicated, and could not be removed.
pub fn publish(pinned: &Path, path: &Path) -> Result<()> {
    static PREPARING: Mutex<()> = Mutex::new(());
    if let Some(dir) = path.parent() {
        let _turn = PREPARING.lock().unwrap_or_else(PoisonError::into_inner);
        match rustix::fs::mkdir(dir, Mode::from_raw_mode(0o755)) {
            Err(Errno::EXIST) => {}
            made => made.map_err(on("create", dir))?,
        }
        let share =
            || rustix::mount::mount_change(dir, MountPropagationFlags::SHARED | MountPropagationFlags::REC);
        let shared = match share() {
            Err(Errno::INVAL) => rustix::mount::mount_bind_recursive(dir, dir).and_then(|()| share()),
            shared => shared,
        };
        shared.map_err(on("share the mounts of", dir))?;
    }
    bind(pinned, path)
}

fn bind(namespace: &Path, path: &Path) -> Result<()> {
    let flags = OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::RUSR).map_err(on("create", path))?;
    rustix::mount::mount_bind(namespace, path).map_err(on("bind a namespace to", path))
}

pub fn is_pinned(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|stat| stat.f_type == libc::NSFS_MAGIC)
}

/// Writes sysctls of the namespaces in `dir`. The calling thread stays in them, so it must end afterwards.
pub fn set_sysctls(dir: &Path, names: &[&str], settings: &HashMap<String, String>) -> Result<()> {
    for (name, flag) in OF_THREAD.iter().filter(|(name, _)| names.contains(name)) {
        let path = dir.join(name);
        let namespace = rustix::fs::open(&path, OFlags::CLOEXEC, Mode::empty()).map_err(on("open", &path))?;
        sys::setns(namespace.as_fd(), *flag).map_err(on("enter", &path))?;
    }
    // The daemon's own `/proc/sys` is a separate mount in some containers, which `write` refuses to cross.
    let proc = match rustix::fs::open("/proc", OFlags::PATH | OFlags::CLOEXEC, Mode::empty()) {
        Ok(proc) if sysctl::write(proc.as_fd(), settings).is_ok() => return Ok(()),
        _ => mounts::make("proc", "proc", &[], MountAttrFlags::empty()).map_err(doing("mount a procfs"))?,
    };
    sysctl::write(proc.as_fd(), settings)
}
