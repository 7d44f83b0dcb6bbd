//! Finds the dead disks below the host folders of containers. It writes nothing, so that an idle disk can sleep.

use crate::api::Volumes;
use crate::host_paths::mount_table;
use futures_util::{StreamExt, stream};
use shoal_api_types::mount::{MountPoint, MountType};
use shoal_node_core_host::binds;
use shoal_node_core_host::data::is_system_path;
use shoal_node_core_host::task::storage_error;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// Well within the time for a node's report.
const TIMEOUT: Duration = Duration::from_secs(1);
const PATHS_TOGETHER: usize = 16;

impl Volumes {
    /// The mount points, above or inside writable host paths, whose file systems have stopped working after an error.
    pub async fn failed_disks(&self) -> BTreeSet<String> {
        let table = self.table.clone();
        let list = move || {
            let users = table.containers.with_mount(&|point| point.rw);
            let points = users.iter().flat_map(|user| &user.mounts.points);
            let path = |point: &MountPoint| match point.kind {
                MountType::Bind => Some(point.source.clone()),
                MountType::Volume => table.driver().bound_path(&point.name),
                _ => None,
            };
            let paths = points.filter(|point| point.rw).filter_map(path);
            BTreeSet::from_iter(paths.filter(|path| !is_system_path(path)))
        };
        let paths = shoal_node_spawn::spawn_blocking(list).await.unwrap_or_default();
        let deadline = Instant::now() + TIMEOUT;
        let found = stream::iter(paths).map(|path| self.failed_disks_of(path, deadline));
        BTreeSet::from_iter(found.buffer_unordered(PATHS_TOGETHER).concat().await)
    }

    async fn failed_disks_of(&self, path: String, deadline: Instant) -> Vec<String> {
        let (mut failed, mut open) = (Vec::new(), BTreeSet::from([path.clone()]));
        while let Some(next) = open.pop_first() {
            match self.host_paths.examine(&next, deadline).await {
                Ok(Some(seen)) => {
                    failed.extend(seen.has_failed.then_some(seen.origin.mount));
                    if next == path {
                        open = seen.origin.inner;
                    }
                }
                Err(error) if storage_error::is_failure(&error.message) => {
                    let mounts = shoal_node_spawn::spawn_blocking(|| mount_table().unwrap_or_default()).await;
                    let mount = binds::mounted_at(&mounts.unwrap_or_default(), &next);
                    failed.push(mount.map_or(next, |mount| mount.point));
                }
                _ => {}
            }
        }
        failed
    }
}

/// Whether the kernel has stopped the file system at `point`. A disk that a user has mounted read-only has no writable mount.
pub(crate) fn is_stopped(mount_table: &str, point: &str) -> bool {
    let is_own = |line: &&str| binds::mounts(line).any(|mount| mount.point == point);
    let Some((mount, disk)) = mount_table
        .lines()
        .rfind(is_own)
        .and_then(|line| line.split_once(" - "))
    else {
        return false;
    };
    let is_writable = mount
        .split(' ')
        .nth(5)
        .is_some_and(|options| options.starts_with("rw"));
    let (kind, options) = (
        disk.split(' ').next(),
        disk.rsplit(' ').next().unwrap_or_default(),
    );
    is_writable
        && matches!(kind, Some("ext2" | "ext3" | "ext4" | "xfs" | "btrfs" | "f2fs"))
        && options
            .split(',')
            .any(|option| matches!(option, "ro" | "emergency_ro" | "shutdown"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_disk_that_the_kernel_has_stopped_counts() {
        for (mount, disk, expected) in [
            ("rw,relatime", "ext4 /dev/b rw,errors=remount-ro", false),
            ("rw,relatime", "ext4 /dev/b ro,errors=remount-ro", true),
            ("rw", "ext4 /dev/b rw,emergency_ro", true),
            ("rw", "btrfs /dev/b ro", true),
            ("ro", "ext4 /dev/b ro", false),
            ("rw", "squashfs /dev/b ro", false),
        ] {
            let table = format!("1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 8:2 / /srv {mount} - {disk}\n");
            assert_eq!(is_stopped(&table, "/srv"), expected, "{mount} {disk}");
            assert!(!is_stopped(&table, "/"));
        }
    }
}
