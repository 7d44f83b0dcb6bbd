//! A volume's version. Its sequence has a file of its own, because 0.4.0 drops unknown fields of `volume.json`.

use crate::error::{Error, Result, io};
use crate::table::VolumeTable;
use shoal_api_backend::Class;
use shoal_node_os::file;
use shoal_raft_objects::standby::{Versions, VolumeVersion};
use std::path::{Path, PathBuf};

const SEQUENCE_BYTES_MAX: u64 = 4096;

impl VolumeTable {
    /// The directory of all volumes.
    pub fn directory(&self) -> &Path {
        self.driver().root()
    }

    /// Blocks.
    pub fn version(&self, name: &str) -> Result<VolumeVersion> {
        // A restore must not replace the volume between the reads.
        let _turn = self.changing.blocking_lock();
        self.read_version(name)
    }

    /// Leaves out volumes that are missing, or no longer in the data root. Blocks.
    pub fn versions<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Result<Versions> {
        let found = names.into_iter().filter_map(|name| match self.version(name) {
            Err(error) if matches!(error.class, Class::NotFound | Class::InvalidParameter) => None,
            version => Some(version.map(|version| (name.clone(), version))),
        });
        found.collect()
    }

    /// Durably gives the volume the version after `from`. Blocks.
    pub fn advance_version(&self, name: &str, from: &VolumeVersion) -> Result<()> {
        let _turn = self.changing.blocking_lock();
        if self.read_version(name)? != *from {
            return Err(Error::conflict(format!(
                "volume {name} was replaced while it was copied"
            )));
        }
        let path = self.sequence_file(name);
        file::replace(&path, from.next().sequence.to_string().as_bytes(), 0o600)
            .map_err(io("write", path.display()))
    }

    fn read_version(&self, name: &str) -> Result<VolumeVersion> {
        let (id, path) = (self.identity(name)?.id, self.sequence_file(name));
        let text = file::read(&path, SEQUENCE_BYTES_MAX).map_err(io("read", path.display()))?;
        // A damaged file proves no version.
        let sequence = text.and_then(|text| serde_json::from_slice(&text).ok());
        Ok(VolumeVersion {
            id,
            created_at: self.get(name)?.created_at,
            sequence: sequence.unwrap_or(0),
        })
    }

    fn sequence_file(&self, name: &str) -> PathBuf {
        self.directory().join(name).join("sequence")
    }
}
