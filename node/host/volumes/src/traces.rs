//! Small files that distinguish removed data from missing data, and data from an empty substitute.
//!
//! A failure to write one is only logged: `volume rm` has to work on a full disk.

use crate::table::VolumeTable;
use shoal_node_os::file;
use shoal_raft_objects::{FoundVolume, VolumeStorage, held_volume};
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
    /// Holds the inode of a host folder. Without its disk, a mount point is another, empty directory.
    Folder,
}

impl VolumeTable {
    /// Follows an event of a local volume.
    pub(super) fn trace_event(&self, action: &str, name: &str) {
        let is_anonymous = name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
        match action {
            _ if is_anonymous => {}
            "create" => self.set_trace(Trace::Removed, name, None),
            "destroy" if self.trace(Trace::Missed, name).is_none() => {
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

    /// False for an empty volume or folder in the place of the one that had the data. Anything else is remembered.
    pub(super) fn recognize(&self, found: &FoundVolume) -> bool {
        let (name, is_empty) = (&found.name, found.empty && !found.external);
        let is_substitute = match name.starts_with('/') {
            true => self
                .trace(Trace::Folder, name)
                .is_some_and(|known| known != inode(&found.identity)),
            false => {
                self.trace(Trace::Missed, name).is_some()
                    && !self.driver().get(name).is_ok_and(|volume| volume.filled)
            }
        };
        let is_known = !(is_empty && is_substitute);
        if is_known {
            self.accept(name, Some(found.identity.as_str()).filter(|_| !found.external));
        }
        is_known
    }

    /// Takes the present volume, or the folder with this identity, for the data.
    pub(super) fn accept(&self, name: &str, identity: Option<&str>) {
        match name.starts_with('/') {
            true => self.set_trace(Trace::Folder, name, identity.map(inode)),
            false => self.set_trace(Trace::Missed, name, None),
        }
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
            // The volumes may be on the same disk as the folder.
            Trace::Folder => volumes.with_file_name("host-folders"),
        }
    }
}

/// A hash, because a path may be longer than a file's name.
fn file_name(name: &str) -> String {
    format!("{:016x}", held_volume(name, VolumeStorage::Local))
}

/// The other parts of an identity can change with a reboot.
fn inode(identity: &str) -> &str {
    identity.rsplit(':').next().unwrap_or_default()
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
