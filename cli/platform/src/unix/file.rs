//! Files with modes and owners.

use crate::file::{Access, Attributes, Special};
use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, major, minor};
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub fn attributes(found: &Metadata) -> Attributes {
    Attributes {
        mode: found.mode(),
        owner: (found.uid(), found.gid()),
        modified: (found.mtime(), found.mtime_nsec()),
        changed: (found.ctime(), found.ctime_nsec()),
        hard_link: (found.nlink() > 1 && !found.is_dir()).then(|| (found.dev(), found.ino())),
        device: (major(found.rdev() as _), minor(found.rdev() as _)),
        is_socket: found.file_type().is_socket(),
    }
}

/// Fails if the name exists, even as a dangling link.
pub fn create_new(path: &Path, access: Access) -> io::Result<File> {
    let mode = if access == Access::Private { 0o600 } else { 0o666 };
    File::options().write(true).create_new(true).mode(mode).open(path)
}

/// Creates missing parents too. Existing directories keep their permissions.
pub fn create_private_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Fails with `Unsupported` except on Linux.
#[cfg(target_os = "linux")]
pub fn create_special(path: &Path, kind: Special, mode: u32) -> io::Result<()> {
    use rustix::fs::{FileType, Mode, makedev, mknodat};
    let (kind, device) = match kind {
        Special::Fifo => (FileType::Fifo, 0),
        Special::Character((major, minor)) => (FileType::CharacterDevice, makedev(major, minor)),
        Special::Block((major, minor)) => (FileType::BlockDevice, makedev(major, minor)),
    };
    Ok(mknodat(CWD, path, kind, Mode::from_raw_mode(mode), device)?)
}

#[cfg(not(target_os = "linux"))]
pub fn create_special(_: &Path, _: Special, _: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn symlink(target: &str, path: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(target, path)
}

pub fn set_file_mode(file: &File, mode: u32) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(mode))
}

pub fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Sets the modification time without following a link.
pub fn set_time(path: &Path, seconds: i64) -> io::Result<()> {
    let time = Timespec {
        tv_sec: seconds,
        tv_nsec: 0,
    };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    Ok(rustix::fs::utimensat(
        CWD,
        path,
        &times,
        AtFlags::SYMLINK_NOFOLLOW,
    )?)
}

/// Waits for an exclusive lock, which lasts until the result is dropped.
pub fn lock_directory(path: &Path) -> io::Result<File> {
    let directory = File::open(path)?;
    directory.lock()?;
    Ok(directory)
}

pub fn sync_directory(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::fsync(File::open(path)?)?)
}

pub fn path_from_bytes(bytes: &[u8]) -> PathBuf {
    OsStr::from_bytes(bytes).into()
}

pub fn is_broken_pipe(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::BrokenPipe
}
