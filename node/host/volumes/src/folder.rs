//! Opens a host folder, or a single file of the host, to copy it.

use crate::error::{Error, Result, io};
use crate::table::VolumeTable;
use shoal_api_types::backup::KEPT_DIRECTORY;
use shoal_api_types::transfer::VolumeIdentity;
use shoal_node_core_host::data::is_system_path;
use std::fs::{File, Metadata};
use std::io::ErrorKind;
use std::path::PathBuf;

pub struct Folder {
    pub top: File,
    /// Without symbolic links.
    pub real: PathBuf,
    pub metadata: Metadata,
    /// A directory with nothing but kept versions, and the empty `lost+found` of a new file system.
    pub is_empty: bool,
}

impl Folder {
    pub fn identity(&self) -> VolumeIdentity {
        VolumeIdentity {
            id: crate::host_paths::stamp(&self.real),
            filled: !self.is_empty,
        }
    }
}

impl VolumeTable {
    /// None if the path does not exist. Blocks.
    pub fn open_folder(&self, path: &str) -> Result<Option<Folder>> {
        let real = match std::fs::canonicalize(path) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return Ok(None);
            }
            real => real.map_err(io("open", path))?,
        };
        let refused = |why| {
            Err(Error::conflict(format!(
                "host path {path} cannot be copied: {why}"
            )))
        };
        let volumes = self
            .directory()
            .canonicalize()
            .map_err(io("open", "the data root"))?;
        if volumes.starts_with(&real) {
            return refused("it contains the daemon's data root; mount a folder beside that instead");
        }
        if is_system_path(&real.to_string_lossy()) || !(real.is_dir() || real.is_file()) {
            return refused("it is a socket, a device or a part of the system; mount it read-only");
        }
        let top = File::open(&real).map_err(io("open", path))?;
        let is_empty = real.read_dir().is_ok_and(|mut entries| {
            entries.all(|entry| {
                entry.is_ok_and(|entry| {
                    entry.file_name() == KEPT_DIRECTORY
                        || (entry.file_name() == "lost+found"
                            && entry
                                .path()
                                .read_dir()
                                .is_ok_and(|mut found| found.next().is_none()))
                })
            })
        });
        Ok(Some(Folder {
            metadata: top.metadata().map_err(io("examine", path))?,
            top,
            real,
            is_empty,
        }))
    }
}
