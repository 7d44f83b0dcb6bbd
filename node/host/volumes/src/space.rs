//! The part of the disk that copies of volumes must leave to the node and its containers.

use crate::error::{Error, Result, failed};
use crate::table::VolumeTable;
use rustix::fs::{Mode, OFlags, StatVfs};
use shoal_node_core_host::task::storage_error;
use std::io::{self, Read};
use std::path::Path;

/// The reserve is one part in so many of the file system, up to these limits.
const RESERVE_DIVISOR: u64 = 20;
const RESERVE_BYTES_MAX: u64 = 1 << 30;
const RESERVE_INODES_MAX: u64 = 1 << 16;
const SWITCH_INODES: u64 = 16;
const SWITCH_BYTES: u64 = 128 << 10;
const CHECK_BYTES: usize = 1 << 20;

/// Whether a request was refused for lack of space, by our checks or by the kernel.
pub fn is_full(error: &Error) -> bool {
    let message = error.message.to_ascii_lowercase();
    message.contains("no space left") || message.contains("quota exceeded")
}

impl VolumeTable {
    /// The free space of the volumes' file system beyond the reserve; 0 if it is short of inodes. Blocks.
    pub fn spare_bytes(&self) -> Result<u64> {
        spare_at(self.driver().root())
    }

    pub(crate) fn check_spare(&self, bytes: u64) -> Result<()> {
        check_spare_at(self.driver().root(), bytes)
    }

    /// Fails the stream once writing it to disk would use the reserve.
    pub(crate) fn within_spare<R: Read>(&self, source: R) -> WithinSpare<'_, R> {
        within_spare_at(self.driver().root(), source)
    }
}

/// As [`VolumeTable::within_spare`], for the file system of `place`.
pub(crate) fn within_spare_at<R: Read>(place: &Path, source: R) -> WithinSpare<'_, R> {
    WithinSpare {
        place,
        source,
        allowed: 0,
    }
}

pub(crate) fn check_spare_at(place: &Path, bytes: u64) -> Result<()> {
    check(bytes, spare_at(place)?, "beyond the node's reserve")
}

/// As [`VolumeTable::spare_bytes`], for the file system of `path`.
pub(crate) fn spare_at(path: &Path) -> Result<u64> {
    let disk = measure(path)?;
    if disk.f_favail < (disk.f_files / RESERVE_DIVISOR).min(RESERVE_INODES_MAX) {
        return Ok(0);
    }
    let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / RESERVE_DIVISOR).min(RESERVE_BYTES_MAX);
    Ok(disk
        .f_bavail
        .saturating_mul(disk.f_frsize)
        .saturating_sub(reserve))
}

/// Checks for the few records that a restore writes while it switches `items` volumes or folders. They may use the reserve.
pub(crate) fn check_for_switch(place: &Path, items: usize) -> Result<()> {
    let (disk, items) = (measure(place)?, items as u64);
    // btrfs reports no inodes.
    let free = match disk.f_files > 0 && disk.f_ffree < items * SWITCH_INODES {
        true => 0,
        false => disk.f_bfree.saturating_mul(disk.f_frsize),
    };
    check(items * SWITCH_BYTES, free, "for the records of the restored data")
}

/// A directory with a quota reports that as its file system's size.
pub(crate) fn check_quota(directory: &Path, bytes: u64) -> Result<()> {
    let disk = measure(directory)?;
    check(
        bytes,
        disk.f_bavail.saturating_mul(disk.f_frsize),
        "within the volume's size",
    )
}

/// Fails if the disk of `directory` is read-only or returns I/O errors. The test file has no name.
pub(crate) fn check_working(directory: &Path) -> Result<()> {
    let write = || {
        let file = rustix::fs::open(
            directory,
            OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC,
            Mode::RUSR,
        )?;
        rustix::io::write(&file, b"\n")?;
        rustix::fs::fdatasync(&file)
    };
    match write().map_err(io::Error::from) {
        Err(error) if storage_error::is_failure(&error.to_string()) => {
            Err(crate::error::io("write to", directory.display())(error))
        }
        _ => Ok(()),
    }
}

pub(crate) fn measure(path: &Path) -> Result<StatVfs> {
    rustix::fs::statvfs(path).map_err(|e| failed("measure the free space", e))
}

fn check(needed: u64, free: u64, scope: &str) -> Result<()> {
    match needed > free {
        true => Err(Error::conflict(format!(
            "no space left: at least {} MiB more are needed, and {} MiB are free {scope}",
            needed.div_ceil(1 << 20),
            free >> 20
        ))),
        false => Ok(()),
    }
}

pub(crate) struct WithinSpare<'a, R> {
    place: &'a Path,
    source: R,
    /// Until the next check.
    allowed: usize,
}

impl<R: Read> Read for WithinSpare<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.allowed == 0 {
            check_spare_at(self.place, CHECK_BYTES as u64).map_err(io::Error::other)?;
            self.allowed = CHECK_BYTES;
        }
        let count = self.source.read(buffer)?;
        self.allowed = self.allowed.saturating_sub(count);
        Ok(count)
    }
}
