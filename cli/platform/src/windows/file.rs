//! Files with access lists in place of modes.

use super::ffi::{check, check_handle, wide};
use super::security::OnlyUser;
use crate::file::{Access, Attributes, Special};
use crate::path::is_valid_name;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::os::windows::fs::{OpenOptionsExt, symlink_dir, symlink_file};
use std::os::windows::io::FromRawHandle;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use windows_sys::Win32::Foundation::{ERROR_PIPE_NOT_CONNECTED, ERROR_PRIVILEGE_NOT_HELD, GENERIC_WRITE};
use windows_sys::Win32::Storage::FileSystem::{
    CREATE_NEW, CreateDirectoryW, CreateFileW, FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_OPEN_REPARSE_POINT,
    FILE_SHARE_DELETE, FILE_SHARE_READ, FILE_SHARE_WRITE, FILE_WRITE_ATTRIBUTES,
};

pub fn attributes(found: &Metadata) -> Attributes {
    let time = found
        .modified()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok())
        .unwrap_or_default();
    let modified = (time.as_secs() as i64, time.subsec_nanos().into());
    let mode = match found.file_type() {
        kind if kind.is_symlink() => 0o120777,
        kind if kind.is_dir() => 0o040755,
        _ => 0o100755,
    };
    Attributes {
        mode,
        owner: (0, 0),
        modified,
        changed: modified,
        hard_link: None,
        device: (0, 0),
        is_socket: false,
    }
}

pub fn create_new(path: &Path, access: Access) -> io::Result<File> {
    if access == Access::Default {
        return File::create_new(path);
    }
    let (name, user) = (long_name(path)?, OnlyUser::new()?);
    // A draft is renamed or removed while it is open.
    let sharing = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
    // SAFETY: the name is terminated, the attributes outlive the call, and the new handle has no other owner.
    unsafe {
        let handle = CreateFileW(
            name.as_ptr(),
            GENERIC_WRITE,
            sharing,
            user.attributes(),
            CREATE_NEW,
            FILE_FLAG_OPEN_REPARSE_POINT,
            std::ptr::null_mut(),
        );
        Ok(File::from_raw_handle(check_handle(handle)?))
    }
}

pub fn create_private_directory(path: &Path) -> io::Result<()> {
    let (path, user) = (std::path::absolute(path)?, OnlyUser::new()?);
    let missing: Vec<_> = path.ancestors().take_while(|above| !above.is_dir()).collect();
    for directory in missing.into_iter().rev() {
        let name = long_name(directory)?;
        // SAFETY: the name is terminated, and the attributes outlive the call.
        let created = check(unsafe { CreateDirectoryW(name.as_ptr(), user.attributes()) });
        if !directory.is_dir() {
            created?;
        }
    }
    Ok(())
}

/// Adds the prefix `\\?\`, which lifts the limit of 260 characters. The parent must exist.
fn long_name(path: &Path) -> io::Result<Vec<u16>> {
    let path = std::path::absolute(path)?;
    let long = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    wide(long().as_ref().unwrap_or(&path))
}

pub fn create_special(_: &Path, _: Special, _: u32) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// Fails with `Unsupported` for a link that Windows cannot have or this user cannot create.
pub fn symlink(target: &str, path: &Path) -> io::Result<()> {
    let unsupported = |why: &str| Err(io::Error::new(ErrorKind::Unsupported, why));
    // Following a link to a share would send the user's credentials to that server.
    if target.starts_with("//")
        || !target
            .split('/')
            .all(|name| matches!(name, "." | "..") || is_valid_name(name))
    {
        return unsupported("the link's target is not a valid path on Windows");
    }
    let target = target.replace('/', r"\");
    let created = match path.with_file_name(&target).is_dir() {
        true => symlink_dir(target, path),
        false => symlink_file(target, path),
    };
    match created {
        Err(error) if error.raw_os_error() != Some(ERROR_PRIVILEGE_NOT_HELD as i32) => Err(error),
        _ if path.is_symlink() => Ok(()),
        _ => unsupported("symbolic links need Windows' Developer Mode"),
    }
}

pub fn set_file_mode(_: &File, _: u32) -> io::Result<()> {
    Ok(())
}

pub fn set_mode(_: &Path, _: u32) -> io::Result<()> {
    Ok(())
}

pub fn set_time(path: &Path, seconds: i64) -> io::Result<()> {
    let time = UNIX_EPOCH.checked_add(Duration::from_secs(seconds.try_into().unwrap_or(0)));
    File::options()
        .access_mode(FILE_WRITE_ATTRIBUTES)
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS | FILE_FLAG_OPEN_REPARSE_POINT)
        .open(path)?
        .set_modified(time.unwrap_or(UNIX_EPOCH))
}

/// Only files can be locked here.
pub fn lock_directory(path: &Path) -> io::Result<File> {
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(path.join(".lock"))?;
    file.lock()?;
    Ok(file)
}

/// Windows documents no such call, and NTFS journals a rename.
pub fn sync_directory(_: &Path) -> io::Result<()> {
    Ok(())
}

pub fn path_from_bytes(bytes: &[u8]) -> PathBuf {
    String::from_utf8_lossy(bytes).into_owned().into()
}

pub fn is_broken_pipe(error: &io::Error) -> bool {
    error.kind() == ErrorKind::BrokenPipe || error.raw_os_error() == Some(ERROR_PIPE_NOT_CONNECTED as i32)
}
