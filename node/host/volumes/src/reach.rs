//! Which mounts lead to a volume or host path. Freezes, restores and moves must agree on that.

use crate::containers::Container;
use crate::host_paths::mount_table;
use crate::table::VolumeTable;
use shoal_api_types::mount::{MountPoint, MountType};
use shoal_node_core_host::binds::{MountedAt, mounted_at};
use shoal_node_core_host::data::is_system_path;
use shoal_node_core_host::docker_paths;
use std::path::{Component, Path, PathBuf};

/// The kernel's limit for one path.
const LINKS_MAX: u32 = 40;

/// Some volumes and host paths, under all their names.
#[derive(Clone)]
pub struct Reach {
    table: VolumeTable,
    volumes: Vec<String>,
    /// As given, and without symbolic links.
    folders: Vec<PathBuf>,
    remote: String,
}

impl VolumeTable {
    pub fn reach(&self, names: &[String]) -> Reach {
        let (paths, volumes): (Vec<String>, _) =
            names.iter().cloned().partition(|name| name.starts_with('/'));
        let remote = match paths.is_empty() {
            true => String::new(),
            false => remote_mounts(&mount_table().unwrap_or_default()),
        };
        Reach {
            table: self.clone(),
            volumes,
            folders: paths.iter().flat_map(|path| spellings(path, &remote)).collect(),
            remote,
        }
    }

    /// The containers, also stopped ones, that mount a host folder or a part of it.
    pub(crate) fn containers_inside(&self, path: &str) -> Vec<Container> {
        let reach = self.reach(&[path.to_owned()]);
        let mut users = self.containers.with_mount(&|_| true);
        // Only a writable mount counts from above.
        let is_inside = |point: &MountPoint| {
            reach.includes(&MountPoint {
                rw: false,
                ..point.clone()
            })
        };
        users.retain(|user| user.mounts.points.iter().any(is_inside));
        users
    }

    /// The running containers that reach the data through one of the mounts that `counts`.
    pub(crate) fn running_with(&self, name: &str, counts: fn(&MountPoint) -> bool) -> Vec<Container> {
        let reach = self.reach(&[name.to_owned()]);
        let mut users = self.containers.with_mount(&counts);
        users.retain(|user| {
            self.is_running(user)
                && user
                    .mounts
                    .points
                    .iter()
                    .any(|point| counts(point) && reach.includes(point))
        });
        users
    }
}

impl Reach {
    /// Whether the mount has the data or a part of it, or can write to it from above. A bind of all volumes or of the host's root,
    /// as agents have, does not count.
    pub fn includes(&self, point: &MountPoint) -> bool {
        let source = match point.kind {
            MountType::Volume if self.volumes.contains(&point.name) => return true,
            MountType::Volume => self.table.driver().bound_path(&point.name),
            MountType::Bind => Some(point.source.clone()),
            _ => None,
        };
        source.is_some_and(|source| {
            (point.rw && self.has_volume_at(source.as_ref())) || self.has_folder_at(&source, point.rw)
        })
    }

    fn has_volume_at(&self, source: &Path) -> bool {
        self.volumes.iter().any(|name| {
            self.table
                .path(name)
                .parent()
                .is_some_and(|own| source.starts_with(own))
                || source.starts_with(Path::new(docker_paths::ROOT).join("volumes").join(name))
        })
    }

    fn has_folder_at(&self, source: &str, writes: bool) -> bool {
        let overlaps = |source: &PathBuf| {
            let writes_below = writes && !is_system_path(&source.to_string_lossy());
            self.folders
                .iter()
                .any(|folder| source.starts_with(folder) || (writes_below && folder.starts_with(source)))
        };
        !self.folders.is_empty() && spellings(source, &self.remote).iter().any(overlaps)
    }
}

/// The lines of a mount table whose file systems may hang.
fn remote_mounts(table: &str) -> String {
    let is_remote = |line: &&str| {
        let file_system = line
            .split(" - ")
            .nth(1)
            .and_then(|rest| rest.split(' ').next())
            .unwrap_or_default();
        let mount = MountedAt {
            point: String::new(),
            shared: false,
            slave: false,
            file_system: file_system.to_owned(),
        };
        mount.is_network() || file_system.starts_with("fuse") || file_system == "autofs"
    };
    table.split_inclusive('\n').filter(is_remote).collect()
}

/// The path, and where its links lead. A file server that is down must not block this, so the links on `remote` mounts stay.
fn spellings(path: &str, remote: &str) -> [PathBuf; 2] {
    let mut real = PathBuf::new();
    follow(&mut real, path.as_ref(), remote, &mut 0);
    [path.into(), real]
}

fn follow(real: &mut PathBuf, path: &Path, remote: &str, links: &mut u32) {
    for part in path.components() {
        if part == Component::ParentDir {
            real.pop();
            continue;
        }
        real.push(part);
        if *links < LINKS_MAX
            && mounted_at(remote, &real.to_string_lossy()).is_none()
            && let Ok(target) = real.read_link()
        {
            *links += 1;
            real.pop();
            follow(real, &target, remote, links);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_are_followed_on_local_disks() {
        let dir = tempfile::tempdir().unwrap();
        let top = dir.path().canonicalize().unwrap();
        let at = |name: &str| top.join(name).display().to_string();
        std::fs::create_dir(at("nas")).unwrap();
        for (link, target) in [
            ("a", at("nas/b")),
            ("nas/b", "./../data".into()),
            ("loop", "loop".into()),
        ] {
            std::os::unix::fs::symlink(target, at(link)).unwrap();
        }
        assert_eq!(spellings(&at("a/absent"), "")[1], top.join("data/absent"));
        assert_eq!(spellings(&at("loop"), "")[1], top.join("loop"));
        let table = format!(
            "1 0 8:1 / / rw - ext4 /dev/a rw\n2 1 0:9 / {} rw - nfs4 nas:/ rw\n",
            at("nas")
        );
        assert_eq!(spellings(&at("a"), &remote_mounts(&table))[1], top.join("nas/b"));
    }
}
