//! Small files that distinguish removed data from missing data, and data from a substitute.
//!
//! A failure to write one is only logged: `volume rm` has to work on a full disk.

use crate::host_paths::{self, HostPath, mount_table};
use crate::origin::Origin;
use crate::table::VolumeTable;
use shoal_api_types::mount::MountPoint;
use shoal_api_types::transfer::{BackupCount, BackupCounts};
use shoal_node_core_host::binds::mounted_at;
use shoal_node_os::file;
use shoal_raft_objects::{VolumeStorage, held_volume};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Of each kind. The oldest is deleted first.
const TRACES_MAX: usize = 1024;
const MOVED: &str = "moved";

#[derive(Clone, Copy)]
enum Trace {
    /// The daemon has removed the volume.
    Removed,
    /// A task did not find the volume, or it has [`MOVED`]. Any `docker run -v` may create an empty one in its place.
    Missed,
    /// Holds the [`Origin`] of a volume or host folder.
    Origin,
    /// Holds the [`BackupCount`] of its newest backup, for a start without the managers.
    Count,
    /// Holds the [`Origin`] of a host path at the last start of a container with a restart policy.
    Started,
    /// Named by a move whose target may have been used.
    Committed,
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
        if !name.starts_with('/') && !self.was_removed(name) && !self.was_moved(name) {
            self.set_trace(Trace::Missed, name, Some(""));
        }
    }

    /// A move or a promotion is no removal: managers that forget it must not conclude that the data was given up.
    pub(super) fn trace_moved(&self, name: &str) {
        self.set_trace(Trace::Removed, name, None);
        self.set_trace(Trace::Origin, name, None);
        self.set_trace(Trace::Missed, name, Some(MOVED));
    }

    pub(super) fn was_moved(&self, name: &str) -> bool {
        self.trace(Trace::Missed, name).is_some_and(|text| text == MOVED)
    }

    pub(super) fn trace_commit(&self, move_id: &str) {
        self.set_trace(Trace::Committed, move_id, Some(""));
    }

    pub(super) fn was_committed(&self, move_id: &str) -> bool {
        self.trace(Trace::Committed, move_id).is_some()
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
        let real = resolve(&volume.mountpoint).to_string_lossy().into_owned();
        let data_root = self.data_root();
        // The traces move with the data root, so its own disk proves nothing.
        let mount = mounted_at(mounts, &real).filter(|mount| !data_root.starts_with(&mount.point));
        let came_with_data = volume.filled || !volume.former_name.is_empty();
        let now = Origin {
            stamp: volume.created_at,
            mount: mount.map(|mount| mount.point).unwrap_or_default(),
            ..Origin::default()
        };
        let is_known = match self.origin(name).filter(|known| !known.stamp.is_empty()) {
            Some(known) if known.has_returned(&now) => false,
            // A copy from before a move to another disk has the same stamp.
            Some(known) if known.stamp == now.stamp => !known.is_unmounted(&now, &real),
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
        let (known, now) = (self.origin(path).unwrap_or_default(), &seen.origin);
        let is_other = !now.on_network && !known.stamp.is_empty() && known.stamp != now.stamp;
        let is_known = self.changed_mount(path, seen).is_none() && !(is_other && seen.empty);
        if is_known {
            let mut seen = seen.clone();
            seen.origin.is_recreated = known.is_recreated || is_other;
            self.remember_folder(path, &seen);
        }
        is_known
    }

    /// Whether the folder has taken the place of another without a restore, a move or a command that accepts it. Blocks.
    pub fn is_recreated(&self, path: &str) -> bool {
        self.origin(path).is_some_and(|origin| origin.is_recreated)
    }

    /// The mount point that has lost its disk since the host path was last examined, or has got it back.
    pub(super) fn changed_mount(&self, path: &str, seen: &HostPath) -> Option<String> {
        let (known, now) = (self.origin(path)?, self.of_host(&seen.origin));
        self.of_host(&known).changed_mount(&now, &seen.real).cloned()
    }

    /// Remembers the disk of a container's host path. With `checks`, returns the mount point instead if it has lost its disk.
    /// The path's own origin stays, because only a user can decide that other files may supersede its backups.
    pub(super) fn trace_start(&self, path: &str, seen: &HostPath, checks: bool) -> Option<String> {
        let now = self.of_host(&seen.origin);
        if now.mount.is_empty() {
            return None;
        }
        let started = self.trace(Trace::Started, path);
        let known = started.and_then(|text| serde_json::from_str::<Origin>(&text).ok());
        if let Some(known) = known.or_else(|| self.origin(path)).filter(|_| checks)
            && (known.stamp.is_empty() || known.stamp != now.stamp)
            && !now.on_network
            // The mount point itself may be gone.
            && (known.is_unmounted(&now, &seen.real) || known.is_unmounted(&now, path))
        {
            return Some(known.mount);
        }
        self.set_trace(Trace::Started, path, serde_json::to_string(&now).ok().as_deref());
        None
    }

    /// Without the mounts that the daemon or a container makes: a task that waited for its own mount would never start.
    fn of_host(&self, origin: &Origin) -> Origin {
        let is_shared = |point: &str| {
            let shares = |own: &MountPoint| {
                own.propagation.ends_with("shared")
                    && own.source != "/"
                    && Path::new(point).starts_with(&own.source)
            };
            !self.containers.with_mount(&shares).is_empty()
        };
        if origin.on_network && is_shared(&origin.mount) {
            return Origin {
                on_network: true,
                ..Origin::default()
            };
        }
        let mut origin = origin.clone();
        origin
            .inner
            .retain(|point| !Path::new(point).starts_with(self.data_root()) && !is_shared(point));
        origin
    }

    /// Without symbolic links.
    fn data_root(&self) -> PathBuf {
        self.driver().root().parent().map(resolve).unwrap_or_default()
    }

    /// Takes whatever has this name or host path now for the data. Blocks.
    pub fn accept(&self, name: &str) {
        self.remember_count(name, None);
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
        if !seen.origin.on_network
            && let Err(error) = self.take_back(path)
        {
            tracing::warn!(volume = path, %error, "could not unmark a moved host path");
        }
        self.remember_folder(path, seen);
    }

    fn remember_folder(&self, path: &str, seen: &HostPath) {
        let now = self.of_host(&seen.origin);
        match now.on_network && now.mount.is_empty() {
            true => self.set_trace(Trace::Origin, path, None),
            false => self.remember(path, &now),
        }
    }

    /// The counts that this node's backups have given these volumes and host folders. Blocks.
    pub fn remembered_counts(&self, names: &[String]) -> BackupCounts {
        let read = |name: &String| serde_json::from_str(&self.trace(Trace::Count, name)?).ok();
        let all = names.iter().filter_map(|name| Some((name.clone(), read(name)?)));
        all.collect()
    }

    /// `None` accepts older data. Blocks.
    pub(super) fn remember_count(&self, name: &str, count: Option<&BackupCount>) {
        let text = count.and_then(|count| serde_json::to_string(count).ok());
        self.set_trace(Trace::Count, name, text.as_deref());
    }

    pub(super) fn origin(&self, name: &str) -> Option<Origin> {
        serde_json::from_str(&self.trace(Trace::Origin, name)?).ok()
    }

    fn remember(&self, name: &str, origin: &Origin) {
        let earlier = self.of_host(&self.origin(name).unwrap_or_default());
        let origin = &earlier.succeeded_by(origin);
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
            Trace::Count => volumes.with_file_name("backup-counts"),
            Trace::Committed => volumes.with_file_name("committed-moves"),
            Trace::Started => volumes.with_file_name("start-origins"),
        }
    }
}

/// A hash, because a path may be longer than a file's name.
fn file_name(name: &str) -> String {
    format!("{:016x}", held_volume(name, VolumeStorage::Local))
}

fn resolve(path: &Path) -> PathBuf {
    fs::canonicalize(path).unwrap_or_else(|_| path.to_owned())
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
