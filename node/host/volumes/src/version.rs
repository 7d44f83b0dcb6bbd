//! A volume's version. Its parts have files of their own, because 0.4.0 drops unknown fields of `volume.json`.

use crate::error::{Error, Result, failed, io};
use crate::table::VolumeTable;
use rustix::fs::{XattrFlags, fsetxattr, getxattr};
use rustix::io::Errno;
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_api_backend::Class;
use shoal_api_types::transfer::{BackupCount, BackupCounts};
use shoal_node_os::file;
use shoal_raft_objects::standby::{Versions, VolumeVersion};
use std::path::Path;
use std::time::UNIX_EPOCH;

const SEQUENCE: &str = "sequence";
const ORIGINS: &str = "origins";
/// Apart from the sequence, with which the rounds of a standby would let a reverted disk catch up.
const BACKUPS: &str = "backups";
/// A host folder's count. It has to be on the folder's own disk, and a file would disturb the application.
pub(crate) const BACKUPS_ATTRIBUTE: &str = "user.shoal.backups";
const ORIGINS_MAX: usize = 8;
const PART_BYTES_MAX: u64 = 4096;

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
        self.write_part(name, SEQUENCE, &from.next().sequence)
    }

    /// Blocks.
    pub fn backup_count(&self, name: &str) -> Result<BackupCount> {
        // A restore between the reads then gives a new time with an old count, which is behind nothing.
        self.stored(name)?;
        let (count, place) = match self.count_on_own_disk(name) {
            Some(own) => (own.count, format!("/{}", own.created_at)),
            None => (self.read_part(name, BACKUPS)?, String::new()),
        };
        let created_at = self.get(name)?.created_at + &place;
        Ok(BackupCount { created_at, count })
    }

    /// Such a volume counts like a folder, because its other parts may be on another disk.
    fn count_on_own_disk(&self, name: &str) -> Option<BackupCount> {
        self.has_own_disk(name)
            .then(|| folder_count(&self.path(name).to_string_lossy()))?
    }

    /// The count of a volume or host folder, if it has one. Blocks.
    pub fn count_of(&self, name: &str) -> Option<BackupCount> {
        match name.starts_with('/') {
            true => folder_count(name),
            false => self.backup_count(name).ok(),
        }
    }

    /// The first volume or host folder that is from before its newest backup. Blocks.
    pub fn find_reverted(&self, required: &BackupCounts) -> Option<String> {
        let mut all = required.iter();
        let (name, _) =
            all.find(|(name, newest)| self.count_of(name).is_some_and(|own| own.is_behind(newest)))?;
        Some(name.clone())
    }

    /// Durably counts a backup. `None` for a host path that cannot have a count. Blocks.
    pub fn count_backup(&self, name: &str) -> Result<Option<BackupCount>> {
        let count = self.raise_count(name)?;
        self.remember_count(name, count.as_ref());
        Ok(count)
    }

    fn raise_count(&self, name: &str) -> Result<Option<BackupCount>> {
        if name.starts_with('/') {
            return count_folder(name).map_err(io("mark", name));
        }
        let _turn = self.changing.blocking_lock();
        match self.count_on_own_disk(name) {
            Some(_) => drop(count_folder(&self.path(name).to_string_lossy()).map_err(io("mark", name))?),
            None => self.write_part(name, BACKUPS, &self.backup_count(name)?.count.saturating_add(1))?,
        }
        self.backup_count(name).map(Some)
    }

    /// For a new volume in the directory of an old one.
    pub(crate) fn forget_version(&self, name: &str) -> Result<()> {
        [SEQUENCE, ORIGINS, BACKUPS].into_iter().try_for_each(|part| {
            let path = self.directory().join(name).join(part);
            file::remove(&path).map_err(io("remove", path.display()))
        })
    }

    /// The origins of the volume's copy after a move.
    pub(crate) fn next_origins(&self, name: &str) -> Result<Vec<String>> {
        let mut origins: Vec<String> = self.read_part(name, ORIGINS)?;
        // Not `identity`, which may write: a volume must be able to leave a full disk.
        origins.insert(0, self.driver().get(name).map_err(crate::table::error)?.id);
        origins.truncate(ORIGINS_MAX);
        Ok(origins)
    }

    pub(crate) fn set_origins(&self, name: &str, mut origins: Vec<String>) -> Result<()> {
        origins.retain(|id| (1..=64).contains(&id.len()));
        origins.truncate(ORIGINS_MAX);
        match origins.is_empty() {
            true => Ok(()),
            false => self.write_part(name, ORIGINS, &origins),
        }
    }

    fn read_version(&self, name: &str) -> Result<VolumeVersion> {
        Ok(VolumeVersion {
            id: self.identity(name)?.id,
            created_at: self.get(name)?.created_at,
            sequence: self.read_part(name, SEQUENCE)?,
            origins: self.read_part(name, ORIGINS)?,
        })
    }

    pub(crate) fn read_part<T: DeserializeOwned + Default>(&self, name: &str, part: &str) -> Result<T> {
        let path = self.directory().join(name).join(part);
        let text = file::read(&path, PART_BYTES_MAX).map_err(io("read", path.display()))?;
        // A damaged file proves no version.
        Ok(text
            .and_then(|text| serde_json::from_slice(&text).ok())
            .unwrap_or_default())
    }

    pub(crate) fn write_part(&self, name: &str, part: &str, value: &impl Serialize) -> Result<()> {
        let path = self.directory().join(name).join(part);
        let text = serde_json::to_vec(value).map_err(|e| failed("encode a version", e))?;
        file::replace(&path, &text, 0o600).map_err(io("write", path.display()))
    }
}

/// A copy of the folder has another time of birth, and so is behind nothing. Blocks.
pub(crate) fn folder_count(path: &str) -> Option<BackupCount> {
    let born = std::fs::metadata(path)
        .ok()
        .filter(|found| found.is_dir())?
        .created()
        .ok()?;
    let mut text = [0u8; 20];
    let count = match getxattr(path, BACKUPS_ATTRIBUTE, &mut text[..]) {
        Err(Errno::NODATA) => 0,
        length => serde_json::from_slice(&text[..length.ok()?]).ok()?,
    };
    let born = born
        .duration_since(UNIX_EPOCH)
        .ok()
        .filter(|time| !time.is_zero())?;
    Some(BackupCount {
        created_at: born.as_nanos().to_string(),
        count,
    })
}

fn count_folder(path: &str) -> std::io::Result<Option<BackupCount>> {
    let Some(mut own) = folder_count(path) else {
        return Ok(None);
    };
    own.count = own.count.saturating_add(1);
    let top = std::fs::File::open(path)?;
    fsetxattr(
        &top,
        BACKUPS_ATTRIBUTE,
        own.count.to_string().as_bytes(),
        XattrFlags::empty(),
    )?;
    file::sync_directory(Path::new(path)).map(|()| Some(own))
}
