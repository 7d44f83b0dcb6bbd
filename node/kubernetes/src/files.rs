//! The host's files, with the path in every error.

use anyhow::{Context, Result, ensure};
use rustix::mount::{UnmountFlags, unmount};
use shoal_node_core_kubernetes::STATE_DIRECTORY;
use shoal_node_os::file;
use std::fs::{self, File, Permissions, TryLockError};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

pub const ADMIN_KUBECONFIG: &str = "/etc/kubernetes/admin.conf";
pub const KUBELET_KUBECONFIG: &str = "/etc/kubernetes/kubelet.conf";
const BYTES_MAX: u64 = 16 << 20;
/// Kubernetes' packages ship this file in directories that are otherwise empty.
const PLACEHOLDER: &str = ".kubelet-keep";

pub fn read(path: impl AsRef<Path>) -> Result<Option<String>> {
    let path = path.as_ref();
    let context = || format!("could not read {}", path.display());
    let bytes = file::read(path, BYTES_MAX).with_context(context)?;
    bytes
        .map(shoal_api_types::text::decode)
        .transpose()
        .with_context(context)
}

/// Replaces a file durably, following a symbolic link. It keeps its owner and mode; `mode` is for a new file.
pub fn write(path: impl AsRef<Path>, text: &str, mode: u32) -> Result<()> {
    let path = resolve(path.as_ref());
    let replace = || -> Result<()> {
        let old = path.metadata().ok();
        ensure!(
            old.as_ref().is_none_or(fs::Metadata::is_file),
            "it is not a regular file"
        );
        path.parent().map(fs::create_dir_all).transpose()?;
        let mut draft = file::Draft::unique(&path, 0o600)?;
        if let Some(old) = &old {
            // Only root may choose any owner.
            let _ = fchown(draft.file(), Some(old.uid()), Some(old.gid()));
        }
        draft
            .file()
            .set_permissions(old.map_or(Permissions::from_mode(mode), |old| old.permissions()))?;
        draft.write_all(text.as_bytes())?;
        draft.sync()?;
        Ok(draft.commit()?)
    };
    replace().with_context(|| format!("could not write {}", path.display()))
}

/// Removes a file or a tree. Mounts in it are detached first, so a volume's data is never deleted.
pub fn remove(path: impl AsRef<Path>) -> Result<()> {
    let path = path.as_ref();
    if !path.is_symlink() {
        detach_below(path)?;
    }
    file::remove_directory(path).with_context(|| format!("could not remove {}", path.display()))
}

/// Detaches the mounts at and below `path`.
pub fn detach_below(path: &Path) -> Result<()> {
    let real = resolve(path);
    while let Some(mount) = mount_points()?
        .into_iter()
        .rfind(|mount| mount.starts_with(&real))
    {
        detach(&mount)?;
    }
    Ok(())
}

pub fn detach(mount: &Path) -> Result<()> {
    unmount(mount, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW)
        .with_context(|| format!("could not unmount {}", mount.display()))
}

pub fn mount_points() -> Result<Vec<PathBuf>> {
    let table = file::read_text("/proc/self/mounts").context("could not read the mount table")?;
    let unescape = |path: &str| {
        path.replace("\\040", " ")
            .replace("\\011", "\t")
            .replace("\\012", "\n")
            .replace("\\134", "\\")
    };
    Ok(table
        .lines()
        .filter_map(|line| Some(unescape(line.split(' ').nth(1)?).into()))
        .collect())
}

pub fn resolve(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Lists a directory. A missing one is empty.
pub fn entries(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).into_iter().flatten().flatten();
    all.map(|entry| entry.path())
        .filter(|path| !path.ends_with(PLACEHOLDER))
        .collect()
}

/// Returns `None` while another process holds the lock.
pub fn try_lock(path: &Path) -> Result<Option<File>> {
    let context = || format!("could not lock {}", path.display());
    let file = File::options()
        .read(true)
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)
        .with_context(context)?;
    match file.try_lock() {
        // The last holder may have removed the file after it was opened here.
        Ok(()) => Ok((file.metadata()?.nlink() > 0).then_some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error).with_context(context),
    }
}

pub fn state_path(name: &str) -> PathBuf {
    Path::new(STATE_DIRECTORY).join(name)
}
