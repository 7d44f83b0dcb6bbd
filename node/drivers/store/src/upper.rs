//! What overlayfs, a process and its mounts leave in a snapshot's upper directory, taken away: the directory is then what
//! unpacking its archive gives. So a layer has the same files here as on every node that gets it as an archive.

use std::collections::HashSet;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{
    AtFlags, FileType, Gid, Mode, Stat, Timespec, Timestamps, UTIME_OMIT, Uid, XattrFlags, fchmod, fchown,
    fstat, futimens, lgetxattr, llistxattr, lremovexattr, lsetxattr, statat, unlinkat, utimensat,
};
use rustix::io::Errno;
use shoal_node_os::beneath::DEPTH_MAX;
use shoal_node_os::descriptor::{kind, proc_path, subdirectory};
use shoal_node_os::listing::Listing;
use shoal_node_os::overlay;

use crate::unpack::{Seen, look, open};

/// No file system gives a longer list of names: xattr(7).
const NAMES_MAX: usize = 64 << 10;
const NAMES_USUAL: usize = 256;
const CAPABILITY: &[u8] = b"security.capability";

/// Cleans all that is in the directory. Returns the bytes of its files; `None` if data of some lie in the layers below, so that
/// the directory alone is no layer.
pub(crate) fn clean(upper: &Path) -> io::Result<Option<u64>> {
    let root = open(upper)?;
    // An archive does not say how the root is, and a container has its own.
    fchown(&root, Some(Uid::ROOT), Some(Gid::ROOT))?;
    fchmod(&root, Mode::from_raw_mode(0o755))?;
    let mut names = vec![0; NAMES_MAX];
    let mut whole = strip(upper.as_os_str().as_bytes(), &mut names)?;
    let (mut size, mut seen) = (0, HashSet::new());
    let mut levels = vec![Level::open(root)?];
    while let Some(level) = levels.last_mut() {
        let Some(name) = level.listing.next()? else {
            futimens(&level.listing.fd, &seconds(level.mtime))?;
            levels.pop();
            continue;
        };
        let directory = &level.listing.fd;
        let stat = statat(directory, &*name, AtFlags::SYMLINK_NOFOLLOW)?;
        if overlay::is_whiteout(&stat) {
            continue;
        }
        // It means nothing without who listens on it; archives have none.
        if kind(&stat) == FileType::Socket {
            unlinkat(directory, &*name, AtFlags::empty())?;
            continue;
        }
        let place = proc_path(directory);
        whole &= strip(&[place.as_bytes(), b"/", name.to_bytes()].concat(), &mut names)?;
        if kind(&stat) == FileType::Directory {
            let below = subdirectory(directory, name.to_bytes())?;
            if levels.len() >= DEPTH_MAX {
                return Err(Errno::NAMETOOLONG.into());
            }
            levels.push(Level::open(below)?);
            continue;
        }
        let counted = matches!(kind(&stat), FileType::RegularFile | FileType::Symlink);
        if counted && (stat.st_nlink == 1 || seen.insert(stat.st_ino)) {
            size += stat.st_size as u64;
        }
        if stat.st_mtime_nsec != 0 {
            let times = seconds(stat.st_mtime);
            utimensat(directory, &*name, &times, AtFlags::SYMLINK_NOFOLLOW)?;
        }
    }
    Ok(whole.then_some(size))
}

struct Level {
    listing: Listing,
    mtime: i64,
}

impl Level {
    fn open(directory: OwnedFd) -> io::Result<Level> {
        Ok(Level {
            mtime: fstat(&directory)?.st_mtime,
            listing: Listing::open(directory)?,
        })
    }
}

/// Archives of layers have no fractions of seconds.
fn seconds(mtime: i64) -> Timestamps {
    Timestamps {
        last_access: Timespec {
            tv_sec: 0,
            tv_nsec: UTIME_OMIT,
        },
        last_modification: Timespec {
            tv_sec: mtime,
            tv_nsec: 0,
        },
    }
}

/// Removes the attributes that archives of layers do not have. False if one of them says that data lie in a layer below.
fn strip(path: &[u8], names: &mut [u8]) -> io::Result<bool> {
    // The kernel allocates as much as it is offered.
    let listed = match llistxattr(path, &mut names[..NAMES_USUAL]) {
        Err(Errno::RANGE) => llistxattr(path, &mut *names),
        listed => listed,
    };
    let length = match listed {
        Err(Errno::OPNOTSUPP) => 0,
        length => length?,
    };
    let mut whole = true;
    for name in names[..length].split(|&byte| byte == 0) {
        let mark = name.strip_prefix(overlay::xattr_prefix().as_bytes());
        match (name, mark) {
            (b"", _) | (_, Some(b"opaque")) => {}
            (_, Some(b"metacopy" | b"redirect")) => whole = false,
            (CAPABILITY, _) => without_namespace(path)?,
            (name, None) if name.starts_with(b"user.overlay.") => whole = false,
            // Labels of a security module are the host's own affair.
            (name, None) if name.starts_with(b"user.") || name.starts_with(b"security.") => {}
            (name, _) => match lremovexattr(path, name) {
                Ok(()) | Err(Errno::NODATA) => {}
                Err(error) => return Err(error.into()),
            },
        }
    }
    Ok(whole)
}

/// Capabilities of version 3 name the root user of a namespace, which means nothing elsewhere: version 2 is the same without.
fn without_namespace(path: &[u8]) -> io::Result<()> {
    let mut value = [0; 24];
    if lgetxattr(path, CAPABILITY, &mut value[..]) == Ok(24) && value[3] == 3 {
        value[3] = 2;
        lsetxattr(path, CAPABILITY, &value[..20], XattrFlags::empty())?;
    }
    Ok(())
}

/// Removes files and directories that were made only to mount something on: they are empty, and the layers below (`lower`, the
/// top one first) do not have them. Directories above that are empty then go too, if they are as in the layers below.
pub(crate) fn remove_mount_points(
    upper: &Path,
    lower: &[PathBuf],
    mount_points: &[PathBuf],
) -> io::Result<()> {
    if mount_points.is_empty() {
        return Ok(());
    }
    let root = open(upper)?;
    for path in mount_points {
        let parts = path.as_os_str().as_bytes().split(|&byte| byte == b'/');
        let parts: Vec<&[u8]> = parts.filter(|part| !matches!(*part, b"" | b".")).collect();
        if parts.contains(&&b".."[..]) {
            continue;
        }
        for end in (1..=parts.len()).rev() {
            if !remove_empty(&root, lower, &parts[..end])? {
                break;
            }
        }
    }
    Ok(())
}

fn remove_empty(root: &OwnedFd, lower: &[PathBuf], parts: &[&[u8]]) -> io::Result<bool> {
    let Some((&name, above)) = parts.split_last() else {
        return Ok(false);
    };
    let Seen::Directory(parent) = look(root, above)? else {
        return Ok(false);
    };
    let stat = match statat(&parent, name, AtFlags::SYMLINK_NOFOLLOW) {
        Err(Errno::NOENT) => return Ok(false),
        stat => stat?,
    };
    let below = in_lower(lower, parts)?;
    let removed = match (kind(&stat), below) {
        (FileType::RegularFile, Below::Nothing) if stat.st_size == 0 => {
            unlinkat(&parent, name, AtFlags::empty())
        }
        (FileType::Directory, Below::Nothing) => unlinkat(&parent, name, AtFlags::REMOVEDIR),
        (FileType::Directory, Below::Directory(below)) => {
            let attributes = |stat: &Stat| (stat.st_mode, stat.st_uid, stat.st_gid);
            let own = subdirectory(&parent, name)?;
            if attributes(&stat) != attributes(&below) || overlay::is_opaque(&own) {
                return Ok(false);
            }
            unlinkat(&parent, name, AtFlags::REMOVEDIR)
        }
        _ => return Ok(false),
    };
    match removed {
        Ok(()) => Ok(true),
        Err(Errno::NOTEMPTY | Errno::EXIST) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

enum Below {
    Nothing,
    Directory(Stat),
    Other,
}

/// What the lower layers show at a path.
fn in_lower(lower: &[PathBuf], parts: &[&[u8]]) -> io::Result<Below> {
    for layer in lower {
        match look(&open(layer)?, parts)? {
            Seen::Directory(found) => return Ok(Below::Directory(fstat(&found)?)),
            Seen::Other => return Ok(Below::Other),
            Seen::Removed => return Ok(Below::Nothing),
            Seen::Nothing => {}
        }
    }
    Ok(Below::Nothing)
}
