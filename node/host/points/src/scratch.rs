//! One point's temporary directory on the volumes' file system, and the limit on the space that it takes.

use crate::error::{Error, Result};
use rustix::fs::{AtFlags, Mode, OFlags, fchmod, fstat, ioctl_ficlone, mkdirat, openat, unlinkat};
use shoal_api_backend as backend;
use shoal_node_drivers_volumes::Staged;
use shoal_node_volumes::VolumeTable;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub struct Scratch {
    pub top: File,
    staged: Staged,
    table: VolumeTable,
}

impl Scratch {
    pub fn new(table: &VolumeTable) -> Result<Self> {
        check_space(table, 0)?;
        let attempt = "could not create a directory for a consistent point";
        let staged = table.driver().stage("point", Default::default());
        let staged = staged.map_err(|e| backend::Error::internal(e).context(attempt))?;
        let top = File::open(staged.path()).map_err(|e| Error::io(attempt, e))?;
        fchmod(&top, Mode::RWXU).map_err(|e| Error::io(attempt, e))?;
        Ok(Self {
            top,
            staged,
            table: table.clone(),
        })
    }

    pub fn path(&self) -> PathBuf {
        self.staged.path()
    }

    pub fn create_directory(&self, path: &str) -> Result<()> {
        mkdirat(&self.top, path, Mode::RWXU)
            .map_err(|e| Error::io(format!("could not create {path} for a consistent point"), e))
    }

    /// A file without a name. Not every file system has `O_TMPFILE`.
    pub fn file(&self) -> Result<File> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        openat(&self.top, "spool", flags, Mode::RUSR | Mode::WUSR)
            .and_then(|fd| unlinkat(&self.top, "spool", AtFlags::empty()).map(|()| fd.into()))
            .map_err(|e| Error::io("could not create a spool file", e))
    }

    pub fn can_clone_from(&self, directory: &File) -> Result<bool> {
        let device = |file| fstat(file).map(|stat| stat.st_dev);
        Ok(device(directory) == device(&self.top)
            && shoal_node_drivers_archive::tracks_mapped_writes(directory)
            && ioctl_ficlone(self.file()?, self.file()?).is_ok())
    }

    /// Whether all of a host folder is on this directory's mount. Before Linux 5.18 no clone crosses one.
    pub fn shares_mount_with(&self, folder: &Path) -> bool {
        let (Ok(table), Ok(own)) = (
            std::fs::read_to_string("/proc/self/mountinfo"),
            self.path().canonicalize(),
        ) else {
            return false;
        };
        let points = table.lines().filter_map(|line| line.split(' ').nth(4));
        points
            .map(|point| PathBuf::from(point.replace("\\040", " ")))
            .all(|point| !point.starts_with(folder) && folder.starts_with(&point) == own.starts_with(&point))
    }

    /// Fails unless the reserve remains after so many more bytes.
    pub fn check_space(&self, bytes: u64) -> Result<()> {
        check_space(&self.table, bytes)
    }

    /// Clones take space only as their originals are overwritten, so a check in advance is not enough.
    pub async fn disk_full(&self) -> Error {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.check_space(0) {
                return error;
            }
        }
    }
}

fn check_space(table: &VolumeTable, bytes: u64) -> Result<()> {
    let (needed, free) = (bytes.max(1), table.spare_bytes()?);
    match free < needed {
        true => Err(Error::NoSpace { needed, free }),
        false => Ok(()),
    }
}
