//! Which files a later pass may skip unread.
//!
//! Timestamps alone miss writes through `mmap` and writes within one clock tick. A file is quiet if its ctime was already old
//! when its dirty pages were written back, before it was read. Writeback write-protects mapped pages, so any later write sets
//! the ctime.

use std::fs::File;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::fstatfs;
use rustix::ioctl::{Opcode, Updater, ioctl, opcode};

/// Covers the timestamps' granularity, and writes that had set the ctime and were still in progress.
pub const QUIET: Duration = Duration::from_secs(30);
/// ext4, XFS and Btrfs.
const TRACK_MAPPED_WRITES: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];
const FS_IOC_FIEMAP: Opcode = opcode::read_write::<Fiemap>(b'f', 11);
const FIEMAP_FLAG_SYNC: u32 = 1;

#[repr(C)]
#[derive(Default)]
struct Fiemap {
    start: u64,
    length: u64,
    flags: u32,
    mapped_extents: u32,
    extent_count: u32,
    reserved: u32,
}

pub(super) fn is_old(ctime: i128, now: SystemTime) -> bool {
    now.duration_since(UNIX_EPOCH + QUIET)
        .is_ok_and(|before| ctime < before.as_nanos() as i128)
}

/// Whether the file system sets the ctime at the first write to a clean mapped page.
pub fn tracks_mapped_writes(file: &File) -> bool {
    fstatfs(file).is_ok_and(|found| TRACK_MAPPED_WRITES.contains(&(found.f_type as u32)))
}

/// Writes the file's dirty pages. Returns whether the next write through any mapping will set its ctime.
///
/// `syncfs` would write those of all containers and delay Raft's log. `fdatasync` would flush the device for each file, and
/// could consume a write error that is meant for the database.
pub(super) fn write_back(file: &File) -> bool {
    let mut request = Fiemap {
        length: 1,
        flags: FIEMAP_FLAG_SYNC,
        ..Fiemap::default()
    };
    // SAFETY: this is the kernel's `struct fiemap`, and with an extent count of 0 nothing is written after it.
    tracks_mapped_writes(file)
        && unsafe { ioctl(file, Updater::<FS_IOC_FIEMAP, _>::new(&mut request)) }.is_ok()
}
