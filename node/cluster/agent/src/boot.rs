//! The id by which managers tell this machine from a copy of its disk.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Hosts that are containers share a kernel, so the id also has the device and inode of `state_dir`.
pub(crate) fn id(state_dir: &Path) -> String {
    let kernel = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let (device, inode) = state_dir.metadata().map_or((0, 0), |dir| (dir.dev(), dir.ino()));
    format!("{}/{device}/{inode}", kernel.trim())
}
