//! `exec-root/rootless`, by which a daemon finds the namespaces and the holder of the previous one.

use anyhow::{Context, Result, bail};
use std::fs::{DirBuilder, File, TryLockError};
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// Locked while it is open.
pub struct RunDir {
    path: PathBuf,
    dir: File,
}

impl RunDir {
    pub fn lock(exec_root: &Path) -> Result<RunDir> {
        let path = create_private(&exec_root.join("rootless"))?;
        let dir = File::open(&path).with_context(|| format!("could not open {}", path.display()))?;
        match dir.try_lock() {
            Err(TryLockError::WouldBlock) => bail!(
                "another shoald is running with the exec root {}: stop it first",
                exec_root.display()
            ),
            locked => locked.with_context(|| format!("could not lock {}", path.display()))?,
        }
        Ok(RunDir { path, dir })
    }

    /// Contains the inode number of the mount namespace.
    pub fn mount_namespace(&self) -> PathBuf {
        self.path.join("mount-namespace")
    }

    /// A symbolic link to the file on which the engine's network namespace is mounted.
    pub fn netns_link(&self) -> PathBuf {
        self.path.join("netns")
    }

    pub fn holder_log(&self) -> PathBuf {
        self.path.join("holder.log")
    }

    /// By descriptor, because the path of a socket is limited to 107 bytes.
    pub fn holder_socket(&self) -> PathBuf {
        format!("/proc/self/fd/{}/holder.sock", self.dir.as_raw_fd()).into()
    }
}

/// Creates a directory and its parents for this user only, and returns its canonical path.
pub fn create_private(path: &Path) -> Result<PathBuf> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    created
        .and_then(|()| path.canonicalize())
        .with_context(|| format!("could not create {}", path.display()))
}

/// A name that is the same for a directory in every release.
pub fn name_for(canonical: &Path) -> String {
    format!(
        "shoal-{:016x}",
        xxhash_rust::xxh3::xxh3_64(canonical.as_os_str().as_encoded_bytes())
    )
}
