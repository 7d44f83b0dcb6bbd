//! A private directory for restic's cache and temporary files.
//!
//! It is created and deleted on other threads. A busy disk delays either by seconds, and a blocked worker of the runtime can hold
//! up all timers and sockets, Raft's heartbeats among them.

use crate::Result;
use crate::process::local;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// With less free space, restic runs without a cache.
const CACHE_BYTES_MIN: u64 = 32 << 20;

/// Deleted soon after it is dropped.
pub struct Scratch {
    /// Taken by `drop`.
    directory: Option<TempDir>,
    pub(crate) has_room_for_cache: bool,
}

impl Scratch {
    /// Creates it in `parent`, or in `spare` if that disk is full or has failed.
    pub(crate) async fn create(parent: PathBuf, spare: Option<PathBuf>) -> Result<Self> {
        let create = move || {
            let create_in = |parent: &Path, has_room_for_cache| {
                let directory = TempDir::with_prefix_in("restic-", std::path::absolute(parent)?)?;
                Ok(Self {
                    directory: Some(directory),
                    has_room_for_cache,
                })
            };
            let is_short = rustix::fs::statvfs(&parent)
                .is_ok_and(|disk| disk.f_bavail.saturating_mul(disk.f_frsize) < CACHE_BYTES_MIN);
            let usual: std::io::Result<Self> = create_in(&parent, true);
            match spare.filter(|_| is_short || usual.is_err()) {
                Some(spare) => create_in(&spare, false).or(usual),
                None => usual,
            }
        };
        let created = shoal_node_spawn::spawn_blocking(create).await;
        created
            .unwrap_or_else(|error| Err(error.into()))
            .map_err(local("create a temporary directory"))
    }

    pub fn path(&self) -> &Path {
        self.directory.as_ref().map_or(Path::new(""), TempDir::path)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let directory = self.directory.take();
        // If no thread can start, this one drops the closure and so deletes the directory.
        let _ = std::thread::Builder::new().spawn(move || drop(directory));
    }
}
