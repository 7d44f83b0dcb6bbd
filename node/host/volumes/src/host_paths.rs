//! Examines host paths. A hung mount blocks a system call forever, so each call has a thread, and each path at most one.

use crate::error::{Error, Result, io};
use crate::failed_disks::is_stopped;
use crate::origin::{Origin, inner_mounts};
use crate::version::BACKUPS_ATTRIBUTE;
use parking_lot::Mutex;
use rustix::fs::{AtFlags, CWD, StatxFlags};
use shoal_api_types::transfer::BackupCount;
use shoal_node_core_host::binds;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

/// Includes the threads that hang.
const THREADS_MAX: usize = 256;

/// A path that exists.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct HostPath {
    /// A directory with nothing but `lost+found`, or neither a directory nor a regular file.
    pub empty: bool,
    /// Boot id, device and inode.
    pub identity: String,
    /// Without symbolic links.
    pub real: String,
    pub origin: Origin,
    pub backups: Option<BackupCount>,
    /// Its local file system has stopped working after an error.
    pub has_failed: bool,
}

type Outcome = Result<Option<HostPath>>;

#[derive(Clone, Default)]
pub(crate) struct HostPaths(Arc<Mutex<BTreeMap<String, watch::Receiver<Option<Outcome>>>>>);

impl HostPaths {
    /// `None` only if the path certainly does not exist.
    pub async fn examine(&self, path: &str, deadline: Instant) -> Outcome {
        let mut outcome = self.begin(path)?;
        let done = async { outcome.wait_for(Option::is_some).await.ok()?.clone() };
        if let Ok(Some(outcome)) = tokio::time::timeout_at(deadline, done).await {
            return outcome;
        }
        // A file server that is down must not hide the node's other volumes. Reading the mount table does not wait for it.
        match on_silent_server(path) {
            Ok(Some(seen)) => Ok(Some(seen)),
            _ => Err(Error::unavailable(format!(
                "examine {path}: its file system does not respond"
            ))),
        }
    }

    /// Of a folder that is not created yet, only the disk is known.
    pub async fn examine_or_parent(&self, path: &str, deadline: Instant) -> HostPath {
        let mut nearest = path;
        while let Ok(seen) = self.examine(nearest, deadline).await {
            if let Some(mut seen) = seen {
                if nearest != path {
                    seen.origin.stamp.clear();
                    seen.origin.inner.clear();
                }
                return seen;
            }
            match Path::new(nearest).parent().and_then(Path::to_str) {
                Some(parent) => nearest = parent,
                None => break,
            }
        }
        HostPath::default()
    }

    fn begin(&self, path: &str) -> Result<watch::Receiver<Option<Outcome>>> {
        let mut running = self.0.lock();
        if let Some(outcome) = running.get(path) {
            return Ok(outcome.clone());
        }
        if running.len() >= THREADS_MAX {
            return Err(Error::unavailable(format!(
                "examine {path}: too many other paths do not respond"
            )));
        }
        let (done, outcome) = watch::channel(None);
        let (paths, owned) = (self.clone(), path.to_owned());
        let work = move || {
            let found = read(&owned).map_err(io("examine", &owned));
            paths.0.lock().remove(&owned);
            done.send_replace(Some(found));
        };
        let thread = std::thread::Builder::new().name("host-path".into());
        thread
            .spawn(work)
            .map_err(io("start a thread to examine", path))?;
        running.insert(path.to_owned(), outcome.clone());
        Ok(outcome)
    }
}

/// Blocks.
pub(crate) fn read(path: &str) -> std::io::Result<Option<HostPath>> {
    let real = match std::fs::canonicalize(path) {
        Ok(real) => real,
        // No file can have such a name either.
        Err(e)
            if matches!(
                e.kind(),
                ErrorKind::NotFound
                    | ErrorKind::NotADirectory
                    | ErrorKind::InvalidFilename
                    | ErrorKind::InvalidInput
            ) =>
        {
            return Ok(None);
        }
        Err(e) if e.raw_os_error() == Some(rustix::io::Errno::LOOP.raw_os_error()) => return Ok(None),
        Err(e) => return on_silent_server(path)?.map(Some).ok_or(e),
    };
    let metadata = std::fs::metadata(&real)?;
    // Opening it mounts what autofs has there, so the mount table is read afterwards. An unreadable directory may have files.
    let empty = match metadata.is_dir() {
        true => std::fs::read_dir(&real).is_ok_and(|mut entries| {
            entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == "lost+found"))
        }),
        false => !metadata.is_file(),
    };
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let real = real.to_string_lossy().into_owned();
    let mounts = mount_table()?;
    let mount = binds::mounted_at(&mounts, &real);
    let mut origin = Origin {
        on_network: mount.as_ref().is_some_and(|mount| mount.is_network()),
        mount: mount.map(|mount| mount.point).unwrap_or_default(),
        ..Origin::default()
    };
    // Editors replace files, servers their sockets, and file servers need not keep their inodes.
    if metadata.is_dir() && !origin.on_network {
        (origin.stamp, origin.inner) = (stamp(&real), inner_mounts(&mounts, &real));
    }
    // Some kernels show a stopped ext4 only in this way.
    let is_unreadable =
        || rustix::fs::getxattr(&real, BACKUPS_ATTRIBUTE, &mut [0u8; 20][..]) == Err(rustix::io::Errno::IO);
    Ok(Some(HostPath {
        has_failed: !origin.on_network && (is_stopped(&mounts, &origin.mount) || is_unreadable()),
        origin,
        backups: crate::version::folder_count(&real),
        real,
        empty,
        identity: format!("{}:{}:{}", boot.trim(), metadata.dev(), metadata.ino()),
    }))
}

/// The inode and its time of birth: inodes are reused, and the roots of all ext4 disks have the same.
pub(crate) fn stamp(path: impl rustix::path::Arg) -> String {
    let found = rustix::fs::statx(CWD, path, AtFlags::empty(), StatxFlags::INO | StatxFlags::BTIME);
    found
        .map(|own| {
            format!(
                "{}:{}.{}",
                own.stx_ino, own.stx_btime.tv_sec, own.stx_btime.tv_nsec
            )
        })
        .unwrap_or_default()
}

pub(crate) fn mount_table() -> std::io::Result<String> {
    shoal_node_os::file::read_text("/proc/self/mountinfo")
}

/// What the mount table shows of a path that cannot be read. `None` unless it is on a network file system.
fn on_silent_server(path: &str) -> std::io::Result<Option<HostPath>> {
    let mount = binds::mounted_at(&mount_table()?, path).filter(|mount| mount.is_network());
    Ok(mount.map(|mount| HostPath {
        origin: Origin {
            mount: mount.point,
            on_network: true,
            ..Origin::default()
        },
        ..HostPath::default()
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[tokio::test]
    async fn a_path_is_absent_empty_or_has_data() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name).display().to_string();
        std::fs::create_dir_all(at("full/empty")).unwrap();
        std::fs::write(at("file"), "").unwrap();
        std::os::unix::fs::symlink("full", at("link")).unwrap();
        std::os::unix::fs::symlink("loop", at("loop")).unwrap();
        let paths = HostPaths::default();
        let examine = async |name: &str| {
            let deadline = Instant::now() + Duration::from_secs(30);
            paths.examine(&at(name), deadline).await.unwrap()
        };
        for absent in ["none", "file/below", "loop", "a\0b", &"x".repeat(300)] {
            assert_eq!(examine(absent).await, None, "{absent}");
        }
        let (full, empty) = (
            examine("full").await.unwrap(),
            examine("full/empty").await.unwrap(),
        );
        assert!(!full.empty && empty.empty && !examine("file").await.unwrap().empty);
        assert_ne!(full.identity, empty.identity);
        assert_eq!(examine("link").await.unwrap(), full);
    }

    #[tokio::test]
    async fn a_hung_path_is_an_error_and_gets_no_second_thread() {
        let dir = tempfile::tempdir().unwrap();
        let (path, paths) = (dir.path().display().to_string(), HostPaths::default());
        let (_hung, outcome) = watch::channel(None);
        paths.0.lock().insert(path.clone(), outcome);
        let error = paths
            .examine(&path, Instant::now() + Duration::from_millis(50))
            .await;
        assert!(error.unwrap_err().message.contains("does not respond"));
    }
}
