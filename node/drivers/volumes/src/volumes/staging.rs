//! Volumes that are filled before they get their name, and the marks of volumes that move between nodes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};
use shoal_node_os::file;

use super::{Record, Sent, UNFINISHED, Volumes, delete_later};
use crate::error::{Error, Result};
use crate::name;

/// A volume's part in the move with this id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mark {
    /// The copy, which may be incomplete.
    Incoming(String),
    /// The copy after it was unlocked.
    Arrived(String),
    /// The original, which may be outdated.
    Outgoing(String),
}

impl Mark {
    /// No container may start with the volume.
    pub fn locks(&self) -> bool {
        !matches!(self, Mark::Arrived(_))
    }
}

/// A volume without a name yet. It is deleted when dropped, or at the daemon's next start.
pub struct Staged {
    name: String,
    directory: PathBuf,
    options: BTreeMap<String, String>,
}

impl Staged {
    pub fn path(&self) -> PathBuf {
        self.directory.join("_data")
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if self.directory.exists() {
            delete_later(self.directory.clone());
        }
    }
}

impl Volumes {
    pub fn stage(&self, name: &str, options: BTreeMap<String, String>) -> Result<Staged> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        name::check(name)?;
        crate::options::check(name, &options, self.quota.is_some())?;
        // The previous daemon's directories may still be in deletion.
        let now = time::OffsetDateTime::now_utc().unix_timestamp_nanos();
        let unique = format!(
            "{UNFINISHED}staged-{now}-{}",
            COUNT.fetch_add(1, Ordering::Relaxed)
        );
        let staged = Staged {
            name: name.to_owned(),
            directory: self.root.join(unique),
            options,
        };
        self.make(
            &staged.directory,
            &Record::new(BTreeMap::new(), staged.options.clone(), Sent::default()),
        )?;
        Ok(staged)
    }

    /// Gives the volume its name, atomically and durably. A volume that has this name is deleted.
    pub fn publish(
        &self,
        staged: Staged,
        labels: BTreeMap<String, String>,
        mark: Option<Mark>,
    ) -> Result<()> {
        let record = Record {
            mark,
            ..Record::new(labels, staged.options.clone(), Sent::default())
        };
        save(&staged.directory, &record)?;
        let path = self.root.join(&staged.name);
        let mut known = self.known.lock();
        let flags = match known.contains_key(&staged.name) {
            true => RenameFlags::EXCHANGE,
            false => RenameFlags::empty(),
        };
        renameat_with(CWD, &staged.directory, CWD, &path, flags)
            .map_err(|e| Error::storage("create volume", &path, e))?;
        known.insert(staged.name.clone(), self.volume(&staged.name, record));
        file::sync_directory(&self.root).map_err(|e| Error::storage("sync", &self.root, e))
    }

    /// Durable when it returns.
    pub fn set_mark(&self, name: &str, mark: Option<Mark>) -> Result<()> {
        let mut known = self.known.lock();
        let volume = known
            .get_mut(name)
            .ok_or_else(|| Error::NotFound(name.to_owned()))?;
        let record = Record {
            mark,
            ..Record::from(volume.clone())
        };
        save(&self.root.join(name), &record)?;
        volume.mark = record.mark;
        Ok(())
    }
}

pub(super) fn save(directory: &Path, record: &Record) -> Result<()> {
    let path = directory.join("volume.json");
    let text = serde_json::to_vec_pretty(record).map_err(|e| Error::storage("write", &path, e))?;
    let saved = match file::replace(&path, &text, 0o644) {
        // A full disk is a common reason to move a volume away.
        Err(error) if error.kind() == std::io::ErrorKind::StorageFull => {
            file::rewrite_in_place(&path, text, b' ')
        }
        saved => saved,
    };
    saved.map_err(|e| Error::storage("write", &path, e))
}
