//! Writable directories over layers. Nothing in them is synced: what is written there outlasts the daemon, not the power. After
//! a cut [`Store::make_snapshot`] makes again what is missing.

use std::fs::{self, DirBuilder, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use shoal_node_core_image::{Digest, Error, Result};

use crate::Store;

/// A root file system, ready to be mounted as an overlay.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rootfs {
    /// Unpacked layers, top first.
    pub lower: Vec<PathBuf>,
    pub upper: PathBuf,
    pub work: PathBuf,
}

impl Store {
    /// Makes the directories of a snapshot that is in the state already, or finds them there. Fast: three directories and a
    /// link.
    pub fn make_snapshot(&self, key: &str, top: Option<&Digest>) -> Result<Rootfs> {
        if let Err(error) = make(&self.paths.snapshots.join(key), top) {
            let _ = self.discard_snapshot(key);
            return Err(error);
        }
        self.rootfs(key)
    }

    pub fn rootfs(&self, key: &str) -> Result<Rootfs> {
        let state = self.state.lock();
        let top = state.snapshots.get(key).ok_or_else(|| Error::no_snapshot(key))?;
        Ok(Rootfs {
            lower: state.lower(&self.paths, top.as_ref()),
            upper: self.paths.upper(key),
            work: self.paths.snapshots.join(key).join("work"),
        })
    }

    /// Fails with the reason if a layer below the snapshot has yet to be unpacked again.
    pub fn check_snapshot(&self, key: &str) -> Result<()> {
        let state = self.state.lock();
        state.check_unpacked(&self.paths, state.snapshots.get(key).and_then(Option::as_ref))
    }

    /// Gives a snapshot up, at once; its files are deleted in the background. Fine if there is none.
    pub fn discard_snapshot(&self, key: &str) -> Result<()> {
        self.discard(&self.paths.snapshots.join(key))?;
        let mut state = self.state.lock();
        let top = state.snapshots.remove(key).flatten();
        let was_last_holder = top.is_some_and(|top| {
            state.spared.contains(&top)
                && !state.pins.contains_key(&top)
                && !state.snapshots.values().flatten().any(|other| *other == top)
        });
        drop(state);
        if was_last_holder && let Err(error) = self.collect() {
            tracing::warn!(%error, "could not remove unused layers");
        }
        Ok(())
    }
}

/// A key becomes a file's name.
pub fn checked(key: &str) -> Result<&str> {
    let valid = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.');
    match !key.is_empty() && !key.starts_with('.') && key.len() <= 200 && key.bytes().all(valid) {
        true => Ok(key),
        false => Err(Error::InvalidParameter(format!("invalid key {key:?}"))),
    }
}

fn make(directory: &Path, top: Option<&Digest>) -> Result<()> {
    directory_of(directory, 0o710)?;
    // overlayfs shows the upper directory's attributes as the root's. This is what Docker gives every container,
    // whatever the image's own root directory is like.
    directory_of(&directory.join("diff"), 0o755)?;
    directory_of(&directory.join("work"), 0o700)?;
    let base = directory.join("base");
    match symlink(top.map_or("none", Digest::as_str), &base) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(Error::storage("create", &base, error)),
        _ => Ok(()),
    }
}

/// One that exists is left as it is: the container may have changed it.
fn directory_of(path: &Path, mode: u32) -> Result<()> {
    let made = DirBuilder::new().mode(mode).create(path).and_then(|()| {
        // A change is a journal entry, a look is not: only if the umask took something.
        match fs::symlink_metadata(path)?.permissions().mode() & 0o7777 == mode {
            true => Ok(()),
            false => fs::set_permissions(path, Permissions::from_mode(mode)),
        }
    });
    match made {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => {
            Err(Error::storage("create directory", path, error))
        }
        _ => Ok(()),
    }
}
