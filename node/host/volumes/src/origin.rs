//! The properties of data by which it is recognised after a reboot, and the changes of mounts that they reveal.

use serde::{Deserialize, Serialize};
use shoal_node_core_host::binds;
use shoal_node_core_host::data::is_system_path;
use std::collections::BTreeSet;
use std::path::Path;

/// For one folder.
const INNER_MAX: usize = 256;

/// An empty one is unknown.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Origin {
    /// It differs for a new directory or volume of the same name.
    pub stamp: String,
    /// The mount point of its file system.
    pub mount: String,
    /// That is a network file system.
    pub on_network: bool,
    /// The mount point that had lost its disk when this data was accepted.
    pub lost_mount: String,
    /// The mount points of the disks inside a folder.
    pub inner: BTreeSet<String>,
    /// Those that had lost their disks when this data was accepted.
    pub lost_inner: BTreeSet<String>,
    /// The folder has taken the place of another, and no restore, move or command has accepted it.
    pub is_recreated: bool,
}

impl Origin {
    /// Whether the path `real` leads through the mount point of the known disk, and shows what that disk had covered.
    pub fn is_unmounted(&self, now: &Self, real: &str) -> bool {
        // An automount that fails leaves its own file system at the same point.
        let is_gone = now.mount.len() < self.mount.len() || (self.on_network && !now.on_network);
        is_gone && Path::new(real).starts_with(&self.mount)
    }

    /// Whether a disk that the user has done without is back, and so covers all that was written since.
    pub fn has_returned(&self, now: &Self) -> bool {
        !self.lost_mount.is_empty() && self.lost_mount == now.mount
    }

    /// The mount point that makes the folder at `real` show other files than the known ones.
    pub fn changed_mount<'a>(&'a self, now: &'a Self, real: &str) -> Option<&'a String> {
        let is_same = !self.stamp.is_empty() && self.stamp == now.stamp;
        if !is_same && !self.mount.is_empty() && self.has_returned(now) {
            return Some(&self.lost_mount);
        } else if now.on_network {
            // No network file system is mounted by accident.
            return None;
        } else if !is_same && self.is_unmounted(now, real) {
            return Some(&self.mount);
        }
        let lost = self.inner.difference(&now.inner);
        let mut changed = lost.chain(self.lost_inner.intersection(&now.inner));
        changed.find(|point| is_inside(point, real))
    }

    /// `now`, with the mounts that this origin had and that it lacks.
    pub fn succeeded_by(self, now: &Self) -> Self {
        let inner = self.inner.into_iter().chain(self.lost_inner);
        Self {
            lost_mount: [self.lost_mount, self.mount]
                .into_iter()
                .find(|mount| mount.len() > now.mount.len())
                .unwrap_or_default(),
            lost_inner: inner
                .filter(|point| !now.inner.contains(point))
                .take(INNER_MAX)
                .collect(),
            ..now.clone()
        }
    }
}

fn is_inside(point: &str, top: &str) -> bool {
    point != top && Path::new(point).starts_with(top)
}

/// The mount points inside the folder `real`, without those that hold no lasting data or that come and go by themselves.
pub(crate) fn inner_mounts(mount_table: &str, real: &str) -> BTreeSet<String> {
    const TRANSIENT: &str = "bpf cgroup cgroup2 devpts devtmpfs erofs fuse.fuse-overlayfs fuse.gvfsd-fuse fuse.portal hugetlbfs \
                             iso9660 mqueue nsfs overlay proc ramfs squashfs sysfs tmpfs udf";
    let all = Vec::from_iter(binds::mounts(mount_table));
    let automatic = Vec::from_iter(all.iter().filter(|mount| mount.file_system == "autofs"));
    let lasting = all.iter().filter(|mount| {
        is_inside(&mount.point, real)
            && !TRANSIENT.split(' ').any(|name| name == mount.file_system)
            && !is_system_path(&mount.point)
            && !mount.point.contains("/.zfs/")
            && !automatic
                .iter()
                .any(|top| is_inside(&mount.point, &top.point) && Path::new(&top.point).starts_with(real))
    });
    lasting.map(|mount| mount.point.clone()).take(INNER_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of /srv/app, with these mounts as `POINT:TYPE`.
    fn origin(mounts: &str) -> Origin {
        let line = |mount: &str| {
            let (point, kind) = mount.split_once(':').unwrap();
            format!("1 0 8:1 / {point} rw - {kind} source rw\n")
        };
        let table: String = format!("/:ext4 {mounts}").split_whitespace().map(line).collect();
        let mount = binds::mounted_at(&table, "/srv/app").unwrap();
        Origin {
            stamp: mount.file_system.clone(),
            on_network: mount.is_network(),
            mount: mount.point,
            inner: inner_mounts(&table, "/srv/app"),
            ..Origin::default()
        }
    }

    fn changed(known: &Origin, now: &str) -> String {
        let now = origin(now);
        known.changed_mount(&now, "/srv/app").cloned().unwrap_or_default()
    }

    #[test]
    fn a_lost_disk_is_found_above_or_inside_a_folder() {
        for (before, now, expected) in [
            ("/srv:xfs", "", "/srv"),
            ("/srv:nfs4", "", "/srv"),
            ("/srv:autofs /srv:nfs4", "/srv:autofs", "/srv"),
            ("/srv/app/up:xfs", "", "/srv/app/up"),
            ("/srv/app/up:cifs /srv/app/b:xfs", "/srv/app/b:xfs", "/srv/app/up"),
            ("", "/srv:nfs4", ""),
            ("", "/srv/app/up:xfs", ""),
            (
                "/srv/app2:xfs /srv/app/t:tmpfs /srv/app/.zfs/snapshot/a:zfs",
                "",
                "",
            ),
            ("/srv/app/a:autofs /srv/app/a/b:nfs", "/srv/app/a:autofs", ""),
        ] {
            assert_eq!(changed(&origin(before), now), expected, "{before}, then {now}");
        }
    }

    #[test]
    fn a_disk_that_returns_covers_what_was_accepted_without_it() {
        for mount in ["/srv:nfs4", "/srv/app/up:xfs"] {
            let without = origin(mount).succeeded_by(&origin("")).succeeded_by(&origin(""));
            assert_eq!(changed(&without, ""), "");
            assert!(mount.starts_with(&format!("{}:", changed(&without, mount))));
            assert_eq!(changed(&without.succeeded_by(&origin(mount)), mount), "");
        }
    }
}
