//! The part of the disk that copies of volumes must leave to the node and its containers.

use crate::error::{Error, Result, failed};
use crate::table::VolumeTable;
use rustix::fs::StatVfs;
use std::io::{self, Read};
use std::path::Path;

/// The reserve is one part in so many of the file system, up to these limits.
const RESERVE_DIVISOR: u64 = 20;
const RESERVE_BYTES_MAX: u64 = 1 << 30;
const RESERVE_INODES_MAX: u64 = 1 << 16;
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
        check(bytes, self.spare_bytes()?, "beyond the node's reserve")
    }

    /// Fails the stream once writing it to disk would use the reserve.
    pub(crate) fn within_spare<R: Read>(&self, source: R) -> WithinSpare<'_, R> {
        WithinSpare {
            table: self,
            source,
            allowed: 0,
        }
    }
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

/// A directory with a quota reports that as its file system's size.
pub(crate) fn check_quota(directory: &Path, bytes: u64) -> Result<()> {
    let disk = measure(directory)?;
    check(
        bytes,
        disk.f_bavail.saturating_mul(disk.f_frsize),
        "within the volume's size",
    )
}

fn measure(path: &Path) -> Result<StatVfs> {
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
    table: &'a VolumeTable,
    source: R,
    /// Until the next check.
    allowed: usize,
}

impl<R: Read> Read for WithinSpare<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.allowed == 0 {
            self.table
                .check_spare(CHECK_BYTES as u64)
                .map_err(io::Error::other)?;
            self.allowed = CHECK_BYTES;
        }
        let count = self.source.read(buffer)?;
        self.allowed = self.allowed.saturating_sub(count);
        Ok(count)
    }
}
