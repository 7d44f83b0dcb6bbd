//! Small files that distinguish removed data from missing data, and data from a substitute.
//!
//! A failure to write one is only logged: `volume rm` has to work on a full disk.

use crate::host_paths::{self, HostPath, Origin, mount_table};
use crate::table::VolumeTable;
use shoal_node_core_host::binds::mounted_at;
use shoal_node_os::file;
use shoal_raft_objects::{VolumeStorage, held_volume};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Of each kind. The oldest is deleted first.
const TRACES_MAX: usize = 1024;

#[derive(Clone, Copy)]
enum Trace {
    /// The daemon has removed the volume.
    Removed,
    /// A task did not find the volume. Any `docker run -v` may create an empty one in its place.
    Missed,
    /// Holds the [`Origin`] of a volume or host folder.
    Origin,
}

impl VolumeTable {
    /// Follows an event of a local volume.
    pub(super) fn trace_event(&self, action: &str, name: &str) {
        let is_anonymous = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        match action {
            _ if is_anonymous => {}
            "create" => {
                self.set_trace(Trace::Removed, name, None);
                if self.origin(name).is_some()
                    && !self.recognize_volume(name, true, &mount_table().unwrap_or_default())
                {
                    self.trace_missed(name);
                }
            }
            "destroy" if self.trace(Trace::Missed, name).is_none() => {
                self.set_trace(Trace::Origin, name, None);
                self.set_trace(Trace::Removed, name, Some(""))
            }
            _ => {}
        }
    }

    pub(super) fn was_removed(&self, name: &str) -> bool {
        self.trace(Trace::Removed, name).is_some()
    }

    pub(super) fn trace_missed(&self, name: &str) {
        if !name.starts_with('/') && !self.was_removed(name) {
            self.set_trace(Trace::Missed, name, Some(""));
        }
    }

    /// False for a volume in the place of the one that had the data. Any other is remembered. `mounts` is the mount table.
    pub(super) fn recognize_volume(&self, name: &str, is_empty: bool, mounts: &str) -> bool {
        let Some(volume) = self
            .driver()
            .get(name)
            .ok()
            .filter(|_| !self.driver().is_mount(name))
        else {
            return true;
        };
        let resolve = |path: &Path| fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let real = resolve(&volume.mountpoint).to_string_lossy().into_owned();
        let data_root = self.driver().root().parent().map(resolve).unwrap_or_default();
        // The traces move with the data root, so its own disk proves nothing.
        let mount = mounted_at(mounts, &real).filter(|mount| !data_root.starts_with(&mount.point));
        let came_with_data = volume.filled || !volume.former_name.is_empty();
        let now = Origin {
            stamp: volume.created_at,
            mount: mount.map(|mount| mount.point).unwrap_or_default(),
            ..Origin::default()
        };
        let is_known = match self.origin(name).filter(|known| !known.stamp.is_empty()) {
            Some(known) if has_returned(&known, &now) => false,
            // A copy from before a move to another disk has the same stamp.
            Some(known) if known.stamp == now.stamp => !is_unmounted(&known, &now, &real),
            Some(_) => came_with_data,
            None => came_with_data || !is_empty || self.trace(Trace::Missed, name).is_none(),
        };
        if is_known {
            self.remember(name, &now);
        }
        is_known
    }

    /// The same for a host path, or a volume that binds one. Other files on the same disk were put there by a user, so they count as the data.
    pub(super) fn recognize_folder(&self, path: &str, seen: &HostPath) -> bool {
        let is_substitute = self.origin(path).is_some_and(|known| {
            let is_same = (!known.stamp.is_empty()).then(|| known.stamp == seen.origin.stamp);
            (seen.empty && is_same == Some(false))
                || (is_same != Some(true) && !known.mount.is_empty() && has_returned(&known, &seen.origin))
                || (is_same != Some(true) && is_unmounted(&known, &seen.origin, &seen.real))
        });
        let is_known = seen.on_network || !is_substitute;
        if is_known {
            self.accept_folder(path, seen);
        }
        is_known
    }

    /// Whether a host path shows other files than when it was last examined, as without its disk. Blocks.
    pub fn is_substitute(&self, path: &str) -> bool {
        matches!(host_paths::read(path), Ok(Some(seen)) if !self.recognize_folder(path, &seen))
    }

    /// Takes whatever has this name or host path now for the data. Blocks.
    pub fn accept(&self, name: &str) {
        if name.starts_with('/') {
            self.accept_folder(name, &host_paths::read(name).ok().flatten().unwrap_or_default());
            return;
        }
        let mounts = mount_table().unwrap_or_default();
        // The origin of a new volume is completed when it is created.
        if self.driver().get(name).is_err() || !self.recognize_volume(name, false, &mounts) {
            self.remember(name, &Origin::default());
            self.recognize_volume(name, false, &mounts);
        }
    }

    pub(super) fn accept_folder(&self, path: &str, seen: &HostPath) {
        match seen.on_network {
            true => self.set_trace(Trace::Origin, path, None),
            false => self.remember(path, &seen.origin),
        }
    }

    pub(super) fn origin(&self, name: &str) -> Option<Origin> {
        serde_json::from_str(&self.trace(Trace::Origin, name)?).ok()
    }

    fn remember(&self, name: &str, origin: &Origin) {
        let mut earlier = self
            .origin(name)
            .into_iter()
            .flat_map(|old| [old.lost_mount, old.mount]);
        let origin = &Origin {
            lost_mount: earlier
                .find(|mount| mount.len() > origin.mount.len())
                .unwrap_or_default(),
            ..origin.clone()
        };
        self.set_trace(Trace::Missed, name, None);
        self.set_trace(Trace::Origin, name, serde_json::to_string(origin).ok().as_deref());
    }

    fn trace(&self, kind: Trace, name: &str) -> Option<String> {
        fs::read_to_string(self.trace_directory(kind).join(file_name(name))).ok()
    }

    fn set_trace(&self, kind: Trace, name: &str, text: Option<&str>) {
        if self.trace(kind, name).as_deref() == text {
            return;
        }
        let directory = self.trace_directory(kind);
        let path = directory.join(file_name(name));
        let saved = match text {
            Some(text) => make_room(&directory).and_then(|()| file::replace(&path, text.as_bytes(), 0o600)),
            None => file::remove(&path),
        };
        if let Err(error) = saved {
            tracing::warn!(volume = name, %error, "could not save whether the volume exists");
        }
    }

    fn trace_directory(&self, kind: Trace) -> PathBuf {
        let volumes = self.driver().root();
        match kind {
            Trace::Removed => volumes.join(".removed"),
            Trace::Missed => volumes.join(".missed"),
            // It has to outlast the disk of the volumes.
            Trace::Origin => volumes.with_file_name("data-origins"),
        }
    }
}

/// A hash, because a path may be longer than a file's name.
fn file_name(name: &str) -> String {
    format!("{:016x}", held_volume(name, VolumeStorage::Local))
}

/// Whether the path `real` leads through the mount point of the known disk, and shows what that disk had covered.
fn is_unmounted(known: &Origin, now: &Origin, real: &str) -> bool {
    now.mount.len() < known.mount.len() && Path::new(real).starts_with(&known.mount)
}

/// Whether a disk that the user has done without is back, and so covers all that was written since.
fn has_returned(known: &Origin, now: &Origin) -> bool {
    !known.lost_mount.is_empty() && known.lost_mount == now.mount
}

fn make_room(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory)?;
    let mut entries: Vec<_> = fs::read_dir(directory)?.flatten().collect();
    if entries.len() < TRACES_MAX {
        return Ok(());
    }
    entries.sort_by_cached_key(|entry| entry.metadata().and_then(|metadata| metadata.modified()).ok());
    entries[..=entries.len() - TRACES_MAX]
        .iter()
        .try_for_each(|entry| file::remove(&entry.path()))
}
