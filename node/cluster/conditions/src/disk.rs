//! Samples of the disk: free space, a test write, and the load of its device.

use rustix::fs::{StatVfsMountFlags, major, minor, stat, statvfs};
use rustix::io::Errno;
use shoal_node_core_host::conditions::{SAMPLE_INTERVAL, Space, TestWrite};
use std::fs::OpenOptions;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const PROBE_FILE: &str = "disk-probe";

/// Blocks.
pub(crate) fn read_space(path: &Path) -> Option<Space> {
    let found = statvfs(path).ok()?;
    Some(Space {
        path: path.display().to_string(),
        bytes: found.f_blocks.saturating_mul(found.f_frsize),
        free_bytes: found.f_bavail.saturating_mul(found.f_frsize),
        inodes: found.f_files,
        free_inodes: found.f_favail,
        read_only: found.f_flag.contains(StatVfsMountFlags::RDONLY),
    })
}

/// Blocks. Overwrites one byte in place, which needs no journal commit and so does not flush other programs' data.
pub(crate) fn test_write(dir: &Path) -> TestWrite {
    write_byte(&dir.join(PROBE_FILE))
}

/// Blocks. Whether `volumes` has a disk of its own that returns I/O errors. Delays do not count: databases may saturate it.
pub(crate) fn has_failed(volumes: &Path, data_root: &Path) -> bool {
    let device = |dir: &Path| stat(dir).map(|found| found.st_dev);
    // No volume's name begins with a dot.
    device(volumes) != device(data_root)
        && matches!(
            write_byte(&volumes.join(format!(".{PROBE_FILE}"))),
            TestWrite::IoError
        )
}

fn write_byte(path: &Path) -> TestWrite {
    let mut options = OpenOptions::new();
    let file = options
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path);
    let written = file.and_then(|file| file.write_all_at(b"\n", 0).and_then(|()| file.sync_data()));
    match written.err().and_then(|error| Errno::from_io_error(&error)) {
        Some(errno @ (Errno::NOSPC | Errno::DQUOT | Errno::ROFS)) => {
            TestWrite::Refused(errno.kind().to_string())
        }
        Some(Errno::IO) => TestWrite::IoError,
        // Other errors, such as a lack of descriptors, are not the disk's.
        _ => TestWrite::Synced,
    }
}

/// The block device of a directory. A file system without one of its own (btrfs, ZFS, tmpfs) is never busy.
pub(crate) struct Device {
    statistics: PathBuf,
    /// Completed writes, and milliseconds with requests in flight.
    last: Option<(u64, u64)>,
}

impl Device {
    pub fn of(dir: &Path) -> Self {
        let device = stat(dir).map_or(0, |found| found.st_dev);
        Self {
            statistics: format!("/sys/dev/block/{}:{}/stat", major(device), minor(device)).into(),
            last: None,
        }
    }

    /// Whether it completed writes since the last call, and had requests in flight for most of a sample interval.
    pub fn was_busy(&mut self) -> bool {
        let text = std::fs::read_to_string(&self.statistics).unwrap_or_default();
        let field = |index| text.split_whitespace().nth(index)?.parse::<u64>().ok();
        let before = std::mem::replace(&mut self.last, field(4).zip(field(9)));
        before.zip(self.last).is_some_and(|(before, now)| {
            now.0 > before.0
                && u128::from(now.1.saturating_sub(before.1)) * 4 > SAMPLE_INTERVAL.as_millis() * 3
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_of_the_volumes_fails_by_an_io_error() {
        let (volumes, other_disk) = (tempfile::tempdir().unwrap(), Path::new("/proc"));
        assert!(!has_failed(volumes.path(), other_disk));
        let probe = volumes.path().join(".disk-probe");
        std::fs::remove_file(&probe).unwrap();
        // Address 0 is not mapped, so the write gets EIO.
        std::os::unix::fs::symlink("/proc/self/mem", probe).unwrap();
        assert!(has_failed(volumes.path(), other_disk));
    }

    #[test]
    fn a_device_is_busy_only_while_saturated_and_progressing() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut device = Device {
            statistics: file.path().into(),
            last: None,
        };
        let busy = [(0, 0), (50, 1000), (50, 2000), (60, 2010)].map(|(writes, millis)| {
            std::fs::write(file.path(), format!("  1 0 8 1  {writes} 0 0 0 3 {millis} 0\n")).unwrap();
            device.was_busy()
        });
        assert_eq!(busy, [false, true, false, false]);
    }
}
