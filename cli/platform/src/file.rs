//! Private files, atomic replacement, and files' attributes in the form that Linux expects.

use crate::system::file::sync_directory;
pub use crate::system::file::{
    attributes, create_new, create_private_directory, create_special, is_broken_pipe, lock_directory,
    set_file_mode, set_mode, set_time, symlink,
};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

/// The readers of a new file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Mode 600, or an access list with only this user.
    Private,
    /// Set by the umask, or inherited from the folder.
    Default,
}

/// Windows has no modes or numeric owners, so its files have mode 755 and belong to root.
pub struct Attributes {
    /// `st_mode`: type and permissions.
    pub mode: u32,
    pub owner: (u32, u32),
    /// Seconds and nanoseconds of Unix time.
    pub modified: (i64, i64),
    /// The last change of content or attributes.
    pub changed: (i64, i64),
    /// Device and inode of a file with several names.
    pub hard_link: Option<(u64, u64)>,
    /// Major and minor number.
    pub device: (u32, u32),
    pub is_socket: bool,
}

/// Devices have a major and a minor number.
#[derive(Clone, Copy)]
pub enum Special {
    Fifo,
    Character((u32, u32)),
    Block((u32, u32)),
}

/// Replaces a file atomically and durably with a private one.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut draft = Draft::new(path)?;
    draft.write_all(bytes)?;
    draft.commit()
}

/// Returns `None` for a missing file, and refuses one that is larger than `bytes_max`.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes)) {
        Ok(count) if count as u64 <= bytes_max => Ok(Some(bytes)),
        Ok(_) => Err(io::Error::other(format!(
            "{} has more than {bytes_max} bytes",
            path.display()
        ))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// The next version of a file, under a unique name in the same directory. Dropping it removes it.
#[derive(Debug)]
#[must_use = "the file is unchanged until the draft is committed"]
pub struct Draft {
    file: File,
    path: PathBuf,
    target: PathBuf,
    is_renamed: bool,
}

impl Draft {
    /// Starts a private file.
    pub fn new(target: &Path) -> io::Result<Draft> {
        Draft::with_access(target, Access::Private)
    }

    pub fn with_access(target: &Path, access: Access) -> io::Result<Draft> {
        let target = std::path::absolute(target)?;
        for number in 0..u16::MAX {
            let mut name = OsString::from(".");
            name.push(target.file_name().ok_or(ErrorKind::IsADirectory)?);
            name.push(format!(".{}-{number}.tmp", std::process::id()));
            let path = target.with_file_name(name);
            match create_new(&path, access) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                file => {
                    return Ok(Draft {
                        file: file?,
                        path,
                        target,
                        is_renamed: false,
                    });
                }
            }
        }
        Err(ErrorKind::AlreadyExists.into())
    }

    /// Replaces the file durably.
    pub fn commit(mut self) -> io::Result<()> {
        self.file.sync_data()?;
        fs::rename(&self.path, &self.target)?;
        self.is_renamed = true;
        self.target.parent().map_or(Ok(()), sync_directory)
    }
}

impl Write for Draft {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.is_renamed {
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_committed_draft_changes_the_file() {
        let top = tempfile::tempdir().unwrap();
        let directory = top.path().join("a/b");
        create_private_directory(&directory).unwrap();
        create_private_directory(&directory).unwrap();
        let path = directory.join("key");
        assert_eq!(read(&path, 3).unwrap(), None);
        replace(&path, b"old").unwrap();
        let mut dropped = Draft::new(&path).unwrap();
        dropped.write_all(b"lost").unwrap();
        replace(&path, b"new").unwrap();
        drop(dropped);
        assert_eq!(read(&path, 3).unwrap().unwrap(), b"new");
        assert!(read(&path, 2).is_err());
        assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
        let mode = attributes(&path.metadata().unwrap()).mode;
        assert_eq!(mode, if cfg!(windows) { 0o100755 } else { 0o100600 });
    }
}
