//! `docker diff`.

use super::open::{OpenRoot, Show};
use crate::containers::Containers;
use crate::error::{Result, system};
use crate::launch;
use rustix::fs::{Mode, OFlags};
use shoal_api_types::container::{ChangeKind, FilesystemChange};
use shoal_node_drivers_archive as driver;
use shoal_node_drivers_shim::Rootfs;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

impl Containers {
    pub async fn changes(&self, reference: &str) -> Result<Vec<FilesystemChange>> {
        let handle = self.registry.get(reference)?;
        let roots = self.files.roots.clone();
        let record = handle.view().record.clone();
        let whole = match record.whole_layer {
            true => None,
            false => Some(self.files.open(&handle, Show::RootOnly).await?),
        };
        launch::blocking(move || {
            let rootfs = roots.with_mount_points(roots.of(&record)?)?;
            let (upper, lower) = layers(rootfs)?;
            let fail = |e: driver::Error| system(e.to_string());
            let lower = driver::lower(&lower).map_err(fail)?;
            let changes = driver::changes(upper.as_fd(), lower.as_fd(), whole.as_ref().map(OpenRoot::root))
                .map_err(fail)?;
            let told = |change: driver::Change| FilesystemChange {
                kind: match change.kind {
                    driver::Kind::Modified => ChangeKind::Modified,
                    driver::Kind::Added => ChangeKind::Added,
                    driver::Kind::Deleted => ChangeKind::Deleted,
                },
                path: change.path,
            };
            Ok(changes.into_iter().map(told).collect())
        })
        .await
    }
}

/// The container's own layer, and those below it.
pub fn layers(rootfs: Rootfs) -> Result<(OwnedFd, Vec<PathBuf>)> {
    match rootfs {
        Rootfs::Overlay { lower, upper, .. } => Ok((open(&upper)?, lower)),
        Rootfs::Directory(_) => Err(system("the container has no layer of its own")),
    }
}

pub fn open(path: &Path) -> Result<OwnedFd> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    rustix::fs::open(path, flags, Mode::empty()).map_err(|e| system(format!("open {}: {e}", path.display())))
}
