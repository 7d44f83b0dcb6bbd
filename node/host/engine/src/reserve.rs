//! Disk space that is held back, so that containers can start on a full disk.
//!
//! A workload may fill freed space at once. So the reserve is released in small steps, each just before a start needs it, and
//! half of it is always kept for the next start of the daemon. It consists of many files, so it holds inodes too.

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, StatVfs, fallocate, statvfs};
use shoal_node_core_host::conditions::bytes_to_recover;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

const PIECE_BYTES: u64 = 256 << 10;
/// The reserve takes 1/32 of the file system, and at most 64 MiB.
const DIVISOR: u64 = 32;
const PIECES_MAX: u64 = 256;
/// A start needs some kilobytes. The rest is for the container's first writes.
const START_BYTES: u64 = 1 << 20;
const START_INODES: u64 = 16;
const REFILL_INTERVAL: Duration = Duration::from_secs(10);

/// Cheap to clone.
#[derive(Clone)]
pub struct Reserve(Arc<Mutex<Pieces>>);

/// The files `0` to `count - 1` in `dir`.
struct Pieces {
    dir: PathBuf,
    count: u64,
    /// The number that this daemon does not release.
    kept: u64,
}

impl Reserve {
    /// Blocks.
    pub fn open(data_root: &Path) -> Self {
        Self(Arc::new(Mutex::new(Pieces::open(data_root.join("reserve")))))
    }

    /// Releases the space for one start, if the disk is full.
    pub async fn make_room(&self) {
        let pieces = self.0.clone();
        let release = move || {
            let mut pieces = pieces.lock();
            if let Ok(space) = statvfs(&pieces.dir) {
                pieces.release(&space);
            }
        };
        let _ = shoal_node_spawn::spawn_blocking(release).await;
    }

    /// Fills the reserve whenever the disk has space, until the last handle is dropped.
    pub fn keep_filled(&self) {
        shoal_node_spawn::spawn(refill_periodically(Arc::downgrade(&self.0)));
    }
}

async fn refill_periodically(pieces: Weak<Mutex<Pieces>>) {
    let mut has_warned = false;
    while let Some(pieces) = pieces.upgrade() {
        let refill = move || {
            // The lock is free between two pieces, so that no start waits for all of them.
            while pieces.lock().add()? {}
            io::Result::Ok(())
        };
        if let Ok(Err(error)) = shoal_node_spawn::spawn_blocking(refill).await
            && !std::mem::replace(&mut has_warned, true)
        {
            tracing::warn!(%error, "could not reserve space for starts on a full disk");
        }
        tokio::time::sleep(REFILL_INTERVAL).await;
    }
}

impl Pieces {
    fn open(dir: PathBuf) -> Self {
        // A power cut may leave a file without its blocks.
        let is_whole = |number: &u64| {
            let file = dir.join(number.to_string()).metadata();
            file.is_ok_and(|file| file.blocks() * 512 >= PIECE_BYTES)
        };
        let count = (0..PIECES_MAX).take_while(is_whole).count() as u64;
        let kept = count / 2;
        Self { dir, count, kept }
    }

    fn release(&mut self, space: &StatVfs) {
        let wanted = if space.f_files > 0 && space.f_favail < START_INODES {
            START_INODES
        } else if free_bytes(space) < START_BYTES {
            START_BYTES / PIECE_BYTES
        } else {
            return;
        };
        for number in (self.count.saturating_sub(wanted).max(self.kept)..self.count).rev() {
            if let Err(error) = crate::files::remove_file(&self.dir.join(number.to_string())) {
                return tracing::warn!(%error, "could not release reserved disk space");
            }
            self.count = number;
        }
    }

    /// Returns whether it has added a piece.
    fn add(&mut self) -> io::Result<bool> {
        if self.count == PIECES_MAX {
            return Ok(false);
        }
        let space = statvfs(self.dir.parent().unwrap_or(&self.dir))?;
        if !self.has_room_to_grow(&space) {
            return Ok(false);
        }
        crate::files::make_dir(&self.dir, 0o700)?;
        let file = File::create(self.dir.join(self.count.to_string()))?;
        fallocate(file, FallocateFlags::empty(), 0, PIECE_BYTES)?;
        self.count += 1;
        self.kept = self.count / 2;
        Ok(true)
    }

    /// The reserve never causes or prolongs the condition `disk-full`.
    fn has_room_to_grow(&self, space: &StatVfs) -> bool {
        let total = space.f_blocks.saturating_mul(space.f_frsize);
        self.count < total / DIVISOR / PIECE_BYTES
            && free_bytes(space) > 2 * bytes_to_recover(total)
            && (space.f_files == 0 || space.f_favail > space.f_files / 8)
    }
}

fn free_bytes(space: &StatVfs) -> u64 {
    space.f_bavail.saturating_mul(space.f_frsize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_daemon_leaves_half_of_the_reserve_to_the_next() {
        let root = tempfile::tempdir().unwrap();
        for number in 0..32 {
            let zeros = vec![0; usize::try_from(PIECE_BYTES).unwrap()];
            std::fs::write(root.path().join(number.to_string()), zeros).unwrap();
        }
        let files = || std::fs::read_dir(root.path()).unwrap().count();
        let mut space = statvfs(root.path()).unwrap();
        let mut pieces = Pieces::open(root.path().into());
        pieces.release(&space);
        assert_eq!(files(), 32, "the disk has space");

        space.f_bavail = 0;
        assert!(!Pieces::open(root.path().into()).has_room_to_grow(&space));
        pieces.release(&space);
        assert_eq!(files(), 28);
        (0..100).for_each(|_| pieces.release(&space));
        assert_eq!(files(), 16);
        let mut next = Pieces::open(root.path().into());
        (0..100).for_each(|_| next.release(&space));
        assert_eq!(files(), 8);
    }
}
