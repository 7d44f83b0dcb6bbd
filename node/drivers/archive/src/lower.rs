//! The layers below a container's own, mounted as one read-only directory that nobody else sees.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags};

use shoal_node_os::descriptor::proc_path;

use crate::error::{Error, Result};

/// Layers as one read-only directory, top first; mounted nowhere that anybody sees.
pub fn lower(layers: &[PathBuf]) -> Result<OwnedFd> {
    let what = || format!("mount {} layers read-only", layers.len());
    if let [only] = layers {
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
        return rustix::fs::open(only, flags, Mode::empty()).map_err(|e| Error::os(what(), e));
    }
    let failed = |e| Error::os(what(), e);
    if takes_single_layers() {
        match mounted(|context, kept| {
            layers.iter().try_for_each(|layer| {
                rustix::mount::fsconfig_set_string(context, "lowerdir+", short(layer, kept)?)
            })
        }) {
            Err(Errno::INVAL) => {}
            other => return other.map_err(failed),
        }
    }
    mounted(|context, kept| {
        let names = layers
            .iter()
            .map(|layer| Ok(short(layer, kept)?.display().to_string()));
        let names = names.collect::<Result<Vec<_>, Errno>>()?;
        rustix::mount::fsconfig_set_string(context, "lowerdir", names.join(":"))
    })
    .map_err(failed)
}

/// Kernels before 6.7 take one string, which must be short; they refuse anything else with a line in the kernel's log.
fn takes_single_layers() -> bool {
    let uname = rustix::system::uname();
    let release = uname.release().to_string_lossy();
    let mut numbers = release
        .split(|c: char| !c.is_ascii_digit())
        .map(|number| number.parse::<u32>().unwrap_or(0));
    (numbers.next(), numbers.next()) >= (Some(6), Some(7))
}

fn mounted(layers: impl FnOnce(&OwnedFd, &mut Vec<OwnedFd>) -> Result<(), Errno>) -> Result<OwnedFd, Errno> {
    let context = rustix::mount::fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    // Descriptors that stand in for long paths live until the file system is made.
    let mut kept = Vec::new();
    rustix::mount::fsconfig_set_string(&context, "source", "overlay")?;
    layers(&context, &mut kept)?;
    if shoal_node_os::overlay::uses_userxattr() {
        rustix::mount::fsconfig_set_flag(&context, "userxattr")?;
    }
    rustix::mount::fsconfig_create(&context)?;
    rustix::mount::fsmount(
        &context,
        FsMountFlags::FSMOUNT_CLOEXEC,
        MountAttrFlags::MOUNT_ATTR_RDONLY,
    )
}

/// A name that is short and has no character that means something to overlayfs.
fn short(path: &Path, kept: &mut Vec<OwnedFd>) -> Result<PathBuf, Errno> {
    let fd = rustix::fs::openat(CWD, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    let name = proc_path(&fd).into();
    kept.push(fd);
    Ok(name)
}
